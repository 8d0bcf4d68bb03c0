//! Version metadata without the value, for diagnostics. Its size is independent of the value's.

use kvorum_vclock::Dot;

use crate::{ActorId, Version};

/// A version without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The timestamp and actor of the write.
    pub dot: Dot<ActorId>,
    /// The size of the value; `None` for a tombstone.
    pub bytes: Option<u64>,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

impl Outline {
    /// Whether the version has expired; see [`Version::is_expired`].
    #[must_use]
    pub fn is_expired(&self, unix_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|at| at <= unix_ms)
    }
}

impl From<Version> for Outline {
    fn from(version: Version) -> Self {
        let Version { dot, value, expires_at_ms } = version;
        Self { dot, bytes: value.map(|value| value.len() as u64), expires_at_ms }
    }
}
