//! Placement `range`: keyspaces whose transactions cross journals.

mod acceptance;
mod admin;
mod backup;
mod boundaries;
mod bystanders;
mod contention;
#[cfg(feature = "slow")]
mod large;
mod load;
mod merges;
mod moves;
mod reads;
mod redis;
mod rollbacks;
mod watch;
