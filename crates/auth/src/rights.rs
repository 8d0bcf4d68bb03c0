//! What a user may do: grants on keyspaces, and the cluster-wide rights `monitor` and `admin`.

use core::fmt;

use crate::Pattern;

/// A kind of access to a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Access {
    /// Get and scan keys.
    Read,
    /// Put and delete keys. Includes [`Self::Read`].
    Write,
    /// Create, alter, truncate and drop the keyspace. Gives no access to its keys.
    Manage,
}

impl Access {
    fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Write, Self::Read)
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Manage => "manage",
        })
    }
}

/// One kind of access to the keyspaces that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Grant {
    /// What is allowed.
    pub access: Access,
    /// Where it is allowed.
    pub keyspaces: Pattern,
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.access, self.keyspaces)
    }
}

/// A set of rights. The default is empty. Rights only allow: there are no exceptions to a grant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// Sorted and distinct.
    grants: Vec<Grant>,
    monitor: bool,
    admin: bool,
}

impl Rights {
    /// The right `admin`, which includes all others.
    #[must_use]
    pub fn all() -> Self {
        Self::default().with_admin()
    }

    /// Adds a grant.
    #[must_use]
    pub fn with_grant(mut self, access: Access, keyspaces: Pattern) -> Self {
        let grant = Grant { access, keyspaces };
        if let Err(place) = self.grants.binary_search(&grant) {
            self.grants.insert(place, grant);
        }
        self
    }

    /// Adds the right to see the state of the cluster.
    #[must_use]
    pub fn with_monitor(self) -> Self {
        Self { monitor: true, ..self }
    }

    /// Adds the right to do everything.
    #[must_use]
    pub fn with_admin(self) -> Self {
        Self { admin: true, ..self }
    }

    /// Whether this access to the keyspace is allowed. Linear in the number of grants.
    #[must_use]
    pub fn allows(&self, access: Access, keyspace: &str) -> bool {
        self.admin
            || self
                .grants
                .iter()
                .any(|it| it.access.includes(access) && it.keyspaces.matches(keyspace))
    }

    /// Whether any access to the keyspace is allowed.
    #[must_use]
    pub fn sees(&self, keyspace: &str) -> bool {
        self.admin || self.grants.iter().any(|grant| grant.keyspaces.matches(keyspace))
    }

    /// Whether the state of the cluster may be seen, through `monitor` or `admin`.
    #[must_use]
    pub fn can_monitor(&self) -> bool {
        self.monitor || self.admin
    }

    /// Whether `monitor` was granted by name. To authorise a request, use [`Self::can_monitor`].
    #[must_use]
    pub fn has_monitor(&self) -> bool {
        self.monitor
    }

    /// Whether everything is allowed.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.admin
    }

    /// Whether nothing is allowed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The grants on keyspaces, sorted by access and pattern.
    #[must_use]
    pub fn grants(&self) -> &[Grant] {
        &self.grants
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.grants.extend_from_slice(&other.grants);
        self.grants.sort_unstable();
        self.grants.dedup();
        self.monitor |= other.monitor;
        self.admin |= other.admin;
    }

    /// Removes the rights in `other`, and the grants of the same access on narrower patterns.
    pub(crate) fn remove(&mut self, other: &Self) {
        self.grants.retain(|held| {
            let covers =
                |it: &Grant| it.access == held.access && it.keyspaces.covers(&held.keyspaces);
            !other.grants.iter().any(covers)
        });
        self.monitor &= !other.monitor;
        self.admin &= !other.admin;
    }

    /// A right in `other` that these rights still give somewhere, and the right that gives it.
    pub(crate) fn overlap(&self, other: &Self) -> Option<(String, String)> {
        if self.admin && other.monitor {
            return Some(("monitor".to_owned(), "admin".to_owned()));
        }
        other.grants.iter().find_map(|wanted| {
            let gives = |held: &&Grant| {
                held.access.includes(wanted.access)
                    && (held.keyspaces.covers(&wanted.keyspaces)
                        || wanted.keyspaces.covers(&held.keyspaces))
            };
            let source = match self.admin {
                true => "admin".to_owned(),
                false => self.grants.iter().find(gives)?.to_string(),
            };
            Some((wanted.to_string(), source))
        })
    }
}

impl fmt::Display for Rights {
    /// For example `write app-*, monitor`, or `none`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts: Vec<String> = self.grants.iter().map(Grant::to_string).collect();
        parts.extend(self.monitor.then(|| "monitor".to_owned()));
        parts.extend(self.admin.then(|| "admin".to_owned()));
        if parts.is_empty() { f.write_str("none") } else { f.write_str(&parts.join(", ")) }
    }
}

#[cfg(test)]
mod tests {
    use super::Access::{Manage, Read, Write};
    use super::*;

    #[test]
    fn write_includes_read_and_only_admin_includes_anything_else() {
        let allowed = |rights: &Rights, keyspace| {
            [Read, Write, Manage].map(|access| rights.allows(access, keyspace))
        };
        let granted = |access| Rights::default().with_grant(access, "app-*".parse().unwrap());
        assert_eq!(allowed(&granted(Read), "app-1"), [true, false, false]);
        assert_eq!(allowed(&granted(Write), "app-1"), [true, true, false]);
        assert_eq!(allowed(&granted(Manage), "app-1"), [false, false, true]);
        assert_eq!(allowed(&granted(Write), "other"), [false; 3]);
        assert_eq!(allowed(&Rights::default().with_monitor(), "app-1"), [false; 3]);
        assert_eq!(allowed(&Rights::all(), "other"), [true; 3]);
        assert!(Rights::all().can_monitor() && !granted(Manage).can_monitor());
        assert!(granted(Manage).sees("app-1") && !granted(Manage).sees("other"));
    }
}
