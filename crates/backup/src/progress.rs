//! The progress that long operations report.

/// How far an operation has come.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[non_exhaustive]
pub struct Progress {
    /// The share of the work that is done, from 0 to 1.
    pub done: f64,
    /// The number of keys processed.
    pub keys: u64,
    /// The number of bytes processed.
    pub bytes: u64,
}

impl Progress {
    /// `done` of `total` units of work are done.
    pub(crate) fn new(done: u64, total: u64, keys: u64, bytes: u64) -> Progress {
        let done = if total == 0 { 1.0 } else { (done as f64 / total as f64).min(1.0) };
        Progress { done, keys, bytes }
    }
}
