//! Commands that change the cluster: keyspaces, nodes, the layout, repair, compaction and
//! autoscaling.

pub(crate) mod autoscale;
pub(crate) mod centres;
pub(crate) mod compact;
pub(crate) mod history;
pub(crate) mod keyspace;
pub(crate) mod layout;
pub(crate) mod metadata;
pub(crate) mod node;
pub(crate) mod repair;
mod upgrade;
