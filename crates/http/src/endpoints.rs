//! What each route does.

pub(crate) mod batch;
pub(crate) mod call;
mod json;
pub(crate) mod keys;
pub(crate) mod pages;
pub(crate) mod transaction;
pub(crate) mod watch;
