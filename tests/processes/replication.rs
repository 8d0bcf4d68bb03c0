//! Consistency between replicas: consistency levels, ordering of writes, hinted handoff and repair.

mod causality;
#[cfg(feature = "slow")]
mod clock;
#[cfg(feature = "slow")]
mod data_centres;
pub(crate) mod gc;
mod hints;
mod late_writes;
mod levels;
#[cfg(feature = "slow")]
mod network_partition;
#[cfg(feature = "slow")]
mod pools;
mod repair;
#[cfg(feature = "slow")]
mod retries;
#[cfg(feature = "slow")]
mod stalls;
