//! The choice between sloppy and strict quorums, and its wire encoding. The node applies it.

use core::fmt;

use kvorum_wire::internal::v1;

/// Whether fallback nodes count towards R and W. For the consistency level, see
/// [`Level`](crate::Level).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Consistency {
    /// Sloppy quorum (DeCandia et al., "Dynamo", 2007, section 4.6): if too few replicas are
    /// reachable, fallback nodes accept writes as hints, and serve reads from them. Writes stay
    /// available during failures, but the guarantee of R + W > N does not hold meanwhile.
    /// [`Replicas::sloppy`](crate::Replicas::sloppy) reports when a fallback was used.
    #[default]
    Sloppy,
    /// Strict quorum: only replicas count, and a read returns only values that are durable on a
    /// write quorum. The call fails if too few replicas are reachable.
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

/// Decodes a keyspace's setting. Unspecified and unknown values map to the weakest guarantee.
pub(crate) fn from_wire(consistency: i32) -> Consistency {
    match v1::Consistency::try_from(consistency) {
        Ok(v1::Consistency::Strict) => Consistency::Strict,
        Ok(v1::Consistency::Sloppy | v1::Consistency::Unspecified) | Err(_) => Consistency::Sloppy,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_round_trip_and_unknown_values_are_sloppy() {
        for consistency in [Consistency::Sloppy, Consistency::Strict] {
            assert_eq!(from_wire(to_wire(Some(consistency))), consistency);
        }
        assert_eq!(to_wire(None), 0);
        assert_eq!((from_wire(0), from_wire(99)), (Consistency::Sloppy, Consistency::Sloppy));
        assert_eq!(format!("{:>7}{}", Consistency::Strict, Consistency::Sloppy), " strictsloppy");
    }
}
