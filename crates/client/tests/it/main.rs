//! The client against scripted nodes in the same process, over real sockets.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod attempts;
mod budget;
mod bulk;
mod clock;
mod cluster;
mod data;
mod fake;
mod hints;
mod keyspaces;
mod late_nodes;
mod retries;
mod routing;
mod scans;
mod security;
mod sessions;
mod slow_accept;
mod strong;
mod typed;
mod upgrade;
