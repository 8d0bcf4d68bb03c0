//! What a protocol tells the node about the keys of its commands. The node cannot see them in a
//! procedure.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Outcome;

/// One access in this many is sampled for the statistics of hot keys.
pub const SAMPLE_ONE_IN: u64 = 16;

/// Chooses the accesses to sample at random. Taking every 16th instead would always hit or always
/// miss a key of a periodic workload.
#[derive(Debug)]
pub struct KeyDraw {
    /// The state of a linear congruential generator. One task uses it at a time.
    state: AtomicU64,
}

impl KeyDraw {
    pub fn new(seed: u64) -> Self {
        Self { state: AtomicU64::new(seed) }
    }

    /// Whether to sample the next access.
    #[inline]
    pub fn draws(&self) -> bool {
        // Knuth's constants for MMIX. Only the high bits are good.
        let state = (self.state.load(Ordering::Relaxed))
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.state.store(state, Ordering::Relaxed);
        state <= u64::MAX / SAMPLE_ONE_IN
    }
}

/// An access to a key that a [`KeyDraw`] has chosen.
#[derive(Clone, Copy, Debug)]
pub struct KeySample<'a> {
    pub keyspace: &'a str,
    pub key: &'a [u8],
    pub is_write: bool,
    /// The key's part of the request and of the reply.
    pub bytes: usize,
}

/// A command that may have changed a key, for the audit log.
#[derive(Clone, Copy, Debug)]
pub struct KeyWrite<'a> {
    pub keyspace: &'a str,
    pub command: &'static str,
    /// `None` if the command names no key.
    pub key: Option<&'a [u8]>,
    pub outcome: Outcome,
}
