//! Commands that report on the cluster, its nodes, or one key.

pub(crate) mod health;
pub(crate) mod hints;
pub(crate) mod ring;
pub(crate) mod states;
pub(crate) mod status;
pub(crate) mod trace;
pub(crate) mod verify;
pub(crate) mod version;
pub(crate) mod watch;
pub(crate) mod why;
