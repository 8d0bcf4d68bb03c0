//! Consistency between replicas: consistency levels, ordering of writes, hinted handoff and repair.

mod causality;
mod clock;
mod data_centres;
pub(crate) mod gc;
mod hints;
mod late_writes;
mod levels;
mod network_partition;
mod repair;
mod retries;
mod stalls;
