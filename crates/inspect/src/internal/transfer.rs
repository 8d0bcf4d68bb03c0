//! The output of `kvctl import` and `kvctl export`.

pub mod compare;
pub mod export;
pub mod follow;
pub mod import;
pub mod rdb;
pub mod redis;
pub mod redis_export;
pub mod summary;
