//! Operator calls and their results, one file per subject. `calls`, `change` and `members` send the
//! requests: to any node, to the first that accepts a change, or to every member.

pub(crate) mod calls;
pub(crate) mod change;
pub(crate) mod cluster_state;
pub(crate) mod compact;
pub(crate) mod gc;
pub(crate) mod health;
pub(crate) mod hints;
pub(crate) mod keyspace;
pub(crate) mod layout;
pub(crate) mod members;
pub(crate) mod outline;
pub(crate) mod redis;
pub(crate) mod repair;
pub(crate) mod security;
pub(crate) mod status;
pub(crate) mod trace;
pub(crate) mod tracker;
pub(crate) mod verify;
pub(crate) mod watch;
pub(crate) mod why;
