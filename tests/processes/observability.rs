//! Observability: health, metrics, traces and the state of a key's replicas.

pub(crate) mod bundle;
pub(crate) mod causes;
#[cfg(feature = "slow")]
mod diagnosis;
pub(crate) mod health;
mod metrics;
mod prometheus;
pub(crate) mod requests;
mod stats;
mod top;
mod trace;
mod why;
