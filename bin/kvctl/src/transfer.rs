//! `kvctl import` and `kvctl export`, with their progress line and signal handling.

pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod interrupt;
pub(crate) mod progress;
mod redis_login;
