//! Nodes that are killed, paused, stopped and restarted.

#[cfg(feature = "slow")]
mod combined;
#[cfg(feature = "slow")]
mod degraded;
mod failures;
mod killing;
#[cfg(feature = "slow")]
mod outside;
#[cfg(feature = "slow")]
mod pausing;
#[cfg(feature = "slow")]
mod restarting;
#[cfg(feature = "slow")]
mod rolling;
mod stopping;
#[cfg(feature = "slow")]
mod unreachable;
