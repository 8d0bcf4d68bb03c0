//! Calls: updates whose meaning the embedding program defines, such as Redis commands.

use bytes::Bytes;
use kvorum_record::Entry;

/// The maximum size of a call.
pub const MAX_CALL_BYTES: usize = (2 << 20) + (64 << 10);
/// The maximum size of a call's output.
pub const MAX_OUTPUT_BYTES: usize = MAX_CALL_BYTES;

/// Evaluates an [`Update::Call`](super::Update::Call) on the leader's shard. It must be quick, and
/// have no side effects: a call can be evaluated several times, and at most one result counts.
pub type Evaluator = fn(&Bytes, CallInput<'_>) -> Evaluation;

/// Everything that the result of a call may depend on.
#[derive(Clone, Copy, Debug)]
pub struct CallInput<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Its value, unless it is absent or has expired.
    pub current: Option<&'a Entry>,
    /// The version of that value; 0 for an absent key.
    pub version: u64,
    /// The leader's time, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// A seed for random choices.
    pub seed: u64,
    /// The keyspace's default TTL.
    pub default_ttl_ms: Option<u64>,
    /// The size beyond which the value may not grow.
    pub max_value_bytes: usize,
}

/// The result of a call. Its `output` has 1 to [`MAX_OUTPUT_BYTES`] bytes. The caller receives an
/// empty one if the call was retried, and its first output was too large to be kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evaluation {
    /// The key stays as it is.
    Keep {
        /// The result for the caller.
        output: Bytes,
        /// The work that it took, in steps of about 10 ns. A round ends after a million.
        steps: u64,
    },
    /// The key changes.
    Change {
        /// The new value; `None` deletes the key.
        next: Option<Entry>,
        /// The result for the caller.
        output: Bytes,
        /// The work that it took, in steps of about 10 ns. A round ends after a million.
        steps: u64,
    },
}

impl CallInput<'_> {
    /// Checks that an evaluation is within the limits.
    pub(crate) fn allows(&self, evaluation: &Evaluation) -> bool {
        let size = |entry: Option<&Entry>| entry.map_or(0, |entry| entry.value.len());
        let (next, output) = match evaluation {
            Evaluation::Keep { output, .. } => (None, output),
            Evaluation::Change { next, output, .. } => (next.as_ref(), output),
        };
        output.len() <= MAX_OUTPUT_BYTES
            && size(next) <= self.max_value_bytes.max(size(self.current))
    }
}
