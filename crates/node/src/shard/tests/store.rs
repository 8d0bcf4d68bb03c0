//! Tests of full, corrupt and failing storage.

mod disk_low;
mod failure;
mod lost_log;
mod overwrites;
mod versions;
