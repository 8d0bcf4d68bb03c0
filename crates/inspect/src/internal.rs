//! How `kvctl` shows a cluster's statistics. Not a stable interface.

mod figures;
pub mod health;
pub mod hot_keys;
pub mod top;
