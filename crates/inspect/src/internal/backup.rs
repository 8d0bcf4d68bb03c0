//! The output of `kvctl backup` and `kvctl restore`.

pub mod create;
pub mod describe;
pub mod export;
pub mod failure;
pub mod list;
pub mod progress;
pub mod prune;
pub mod restore;
pub mod time;
pub mod verify;
