//! Runs one request to completion: which failures are retried, how soon, and within which budget.

mod anchor;
pub(crate) mod backoff;
pub(crate) mod budget;
pub(crate) mod failures;
pub(crate) mod opening;
pub(crate) mod perform;
pub(crate) mod rate_limit;
