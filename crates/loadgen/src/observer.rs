//! How the library reports progress and warnings. It prints nothing itself.

/// Receives progress and warnings. The methods run on the threads that generate load or write
/// reports, so they should return quickly. `()` ignores everything.
pub trait Observer: Send + Sync {
    /// A message for the user, such as a failed operation, a node that went down, or a violation.
    fn warn(&self, _message: &str) {}

    /// A load, a run or a verification starts. `total` is its number of steps, if known.
    fn start(&self, _total: Option<u64>) {}

    /// `done` of the `total` steps are complete.
    fn advance(&self, _done: u64) {}

    /// A one-line status that replaces the previous one.
    fn status(&self, _line: &str) {}

    /// The phase announced by [`Observer::start`] has ended.
    fn finish(&self) {}
}

impl Observer for () {}
