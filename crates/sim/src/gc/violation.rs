//! The violations that only runs with garbage collection can have.

use core::fmt;
use core::time::Duration;

use kvorum_record::{ActorId, StoredKey};
use kvorum_vclock::Dot;

/// A version on a replica that violates a rule of garbage collection.
#[derive(Clone, Debug)]
pub struct GcViolation {
    /// The rule.
    pub kind: GcViolationKind,
    /// The virtual time of the observation.
    pub at: Duration,
    /// The replica.
    pub node: usize,
    /// The key.
    pub key: StoredKey,
    /// The version.
    pub version: Dot<ActorId>,
}

/// The ways in which garbage collection can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GcViolationKind {
    /// A complete replica stored a value that a purged version had superseded.
    Resurrected,
    /// A complete replica is missing a value at or below a floor, which another one has.
    DiffersBelowFloor,
    /// A complete replica purged a live value, or garbage younger than the grace period.
    PurgedEarly,
    /// A complete replica purged a retry id younger than ten minutes.
    RetryIdPurged,
    /// Garbage was still stored long after the faults had ended.
    NotPurged,
}

impl GcViolationKind {
    /// The name of the checker that reports it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Resurrected => "resurrection",
            Self::DiffersBelowFloor => "floor",
            Self::PurgedEarly | Self::RetryIdPurged => "purge",
            Self::NotPurged => "collection",
        }
    }
}

impl fmt::Display for GcViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, at, node, key, version } = self;
        let what = match kind {
            GcViolationKind::Resurrected => "stored a value that a purged version had superseded",
            GcViolationKind::DiffersBelowFloor => "is missing a value below the floor",
            GcViolationKind::PurgedEarly => "purged a version too early",
            GcViolationKind::RetryIdPurged => "purged a retry id younger than ten minutes",
            GcViolationKind::NotPurged => "still stores garbage, long after the faults had ended",
        };
        let at = at.as_secs_f64();
        write!(f, "{}: at {at:.6} s, n{node} {what}: {version:?} of {key:?}", kind.name())
    }
}
