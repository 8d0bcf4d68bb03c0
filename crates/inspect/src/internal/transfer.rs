//! The output of `kvctl import` and `kvctl export`.

pub mod export;
pub mod import;
pub mod redis;
pub mod summary;
