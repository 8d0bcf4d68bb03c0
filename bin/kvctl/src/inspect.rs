//! Commands that report on the cluster, its nodes, or one key.

pub(crate) mod health;
pub(crate) mod key;
pub(crate) mod members;
pub(crate) mod watch;
