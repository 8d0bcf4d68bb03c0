//! Whole clusters in virtual time: their guarantees, and that each mechanism is needed for them.

mod forgetting;
mod lifecycle;
mod network;
mod partitions;
mod scale;
#[cfg(feature = "serde")]
mod serialization;
mod suspicion;
