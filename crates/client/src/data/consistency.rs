//! The choice between sloppy and strict quorums, and its wire encoding. The node applies it.

use core::fmt;

use kvorum_wire::v1;

/// A kind of quorum that a request or its keyspace can name. If neither does, only replicas count,
/// and a read of a majority returns only values that are durable on a majority. For the consistency
/// level, see [`Level`](crate::Level).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// Sloppy quorum (DeCandia et al., "Dynamo", 2007, section 4.6): if too few replicas are
    /// reachable, fallback nodes accept writes as hints, and serve reads from them. Writes stay
    /// available during failures, but the guarantee of R + W > N does not hold meanwhile.
    /// [`Replicas::sloppy`](crate::Replicas::sloppy) reports when a fallback was used.
    Sloppy,
    /// Strict quorum: only replicas count, and a read at any level returns only values that are
    /// durable on a write quorum. The call fails if too few replicas are reachable.
    Strict,
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Consistency::Sloppy => "sloppy",
            Consistency::Strict => "strict",
        })
    }
}

/// `None` selects the keyspace's setting.
pub(crate) fn to_wire(consistency: Option<Consistency>) -> i32 {
    let consistency = match consistency {
        None => v1::Consistency::Unspecified,
        Some(Consistency::Sloppy) => v1::Consistency::Sloppy,
        Some(Consistency::Strict) => v1::Consistency::Strict,
    };
    consistency.into()
}

/// The kind of quorum that a user has chosen for a keyspace.
pub(crate) fn of_keyspace(keyspace: &v1::Keyspace) -> Option<Consistency> {
    match keyspace.consistency() {
        v1::Consistency::Strict => Some(Consistency::Strict),
        v1::Consistency::Sloppy if keyspace.is_sloppy_chosen => Some(Consistency::Sloppy),
        v1::Consistency::Sloppy | v1::Consistency::Unspecified => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_has_only_the_kind_that_a_user_has_chosen() {
        let decoded = |kind, is_sloppy_chosen| {
            let consistency = to_wire(kind);
            of_keyspace(&v1::Keyspace { consistency, is_sloppy_chosen, ..Default::default() })
        };
        assert_eq!(decoded(None, false), None);
        assert_eq!(decoded(Some(Consistency::Strict), false), Some(Consistency::Strict));
        assert_eq!(decoded(Some(Consistency::Sloppy), true), Some(Consistency::Sloppy));
        assert_eq!(decoded(Some(Consistency::Sloppy), false), None);
        assert_eq!(format!("{:>7}{}", Consistency::Strict, Consistency::Sloppy), " strictsloppy");
    }
}
