//! Starts a node, connects its components and stops them. The only layer that depends on all
//! others.

mod audit;
pub(crate) mod bootstrap_settings;
pub(crate) mod built_in;
pub(crate) mod checkup;
mod client_tls;
mod components;
pub(crate) mod identity;
pub(crate) mod listener_thread;
pub(crate) mod monitor_thread;
mod peer_tls;
pub(crate) mod ports;
pub(crate) mod process;
mod protection;
pub(crate) mod running;
pub(crate) mod server;
pub(crate) mod shard_thread;
mod standby;
pub(crate) mod store;
