//! The violations of repair with cursors.

use core::fmt;
use core::time::Duration;

use kvorum_record::StoredKey;

use crate::environment::event::HostIndex;

/// A repair cursor that has passed a missing record, a divergence that no fault explains, or a
/// wrong Merkle tree.
#[derive(Clone, Debug)]
pub struct RepairViolation {
    pub(crate) kind: Kind,
    pub(crate) at: Duration,
    pub(crate) node: HostIndex,
    pub(crate) peer: HostIndex,
    pub(crate) key: StoredKey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Cursor,
    Divergence,
    Tree,
}

impl Kind {
    /// The name of the checker.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Cursor => "cursor",
            Self::Divergence => "verification",
            Self::Tree => "trees",
        }
    }
}

impl RepairViolation {
    /// Keeps only the first of each kind, since later checks find it again.
    pub(crate) fn add_to(self, found: &mut Vec<Self>) {
        if found.iter().all(|known| known.kind != self.kind) {
            found.push(self);
        }
    }
}

impl fmt::Display for RepairViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, at, node, peer, key } = self;
        let what = match kind {
            Kind::Cursor => "is missing a record below its cursor on",
            Kind::Divergence => "reported an unexplained divergence from",
            Kind::Tree => "has a Merkle tree that differs from the store of",
        };
        write!(f, "{}: at {:.6} s, n{node} {what} n{peer}: {key:?}", kind.name(), at.as_secs_f64())
    }
}
