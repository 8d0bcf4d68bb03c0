//! How `kvctl` shows a cluster's statistics. Not a stable interface.

pub mod big_keys;
pub mod clients;
pub mod disk;
mod figures;
pub mod health;
pub mod hot_keys;
pub mod top;
