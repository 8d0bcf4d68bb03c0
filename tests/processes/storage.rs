//! Data on disk: engines, corruption, data loss, full disks and data of released versions.

mod corruption;
mod data_loss;
mod disk;
mod engines;
#[cfg(feature = "slow")]
mod lost_partitions;
#[cfg(feature = "slow")]
mod lost_writes;
mod reclaim;
mod released;
