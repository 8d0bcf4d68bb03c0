//! `kvctl` and `kvnode` on the command line: commands, messages, exit codes, import and export.

#[cfg(feature = "slow")]
mod advice;
mod autoscale;
mod backup;
#[cfg(feature = "slow")]
mod contexts;
mod conventions;
mod dev;
mod files;
mod first_steps;
mod messages;
pub(crate) mod mistakes;
#[cfg(feature = "slow")]
mod one_address;
#[cfg(feature = "slow")]
mod readme;
mod reference;
mod restoring;
mod slips;
