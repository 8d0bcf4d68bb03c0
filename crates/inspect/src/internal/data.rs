//! The output of the commands that read and write keys.

pub mod collection;
pub mod delete_prefix;
pub mod escape;
pub mod get;
pub mod lock;
pub mod scan;
pub mod txn;
mod value;
pub mod watch;
pub mod write;
