//! The text of the commands that read and write keys.

pub mod delete_prefix;
pub mod escape;
pub mod get;
pub mod lock;
pub mod write;
