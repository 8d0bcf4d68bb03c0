//! The output of `kvctl import` and `kvctl export`.

pub mod export;
pub mod import;
pub mod rdb;
pub mod redis;
pub mod redis_export;
pub mod summary;
