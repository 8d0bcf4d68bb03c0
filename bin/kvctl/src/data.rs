//! Commands that read and write keys.

pub(crate) mod atomic;
pub(crate) mod count;
pub(crate) mod del;
pub(crate) mod get;
pub(crate) mod lock;
pub(crate) mod put;
pub(crate) mod scan;
pub(crate) mod several;
pub(crate) mod token;
pub(crate) mod txn;
pub(crate) mod watch;
