//! Observability: health, metrics, traces and the state of a key's replicas.

pub(crate) mod health;
mod metrics;
mod prometheus;
mod trace;
mod why;
