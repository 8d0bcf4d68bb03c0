//! Starts a node, connects its parts and stops them again. The only layer that knows all others.

pub(crate) mod bootstrap_settings;
pub(crate) mod checkup;
pub(crate) mod identity;
pub(crate) mod listener_thread;
pub(crate) mod ports;
pub(crate) mod process;
pub(crate) mod running;
pub(crate) mod server;
pub(crate) mod shard_thread;
pub(crate) mod store;
