//! Nodes that are killed, paused, stopped and restarted.

mod combined;
mod degraded;
mod failures;
mod killing;
mod pausing;
mod restarting;
mod stopping;
