//! Commands that show the nodes' own statistics, or save them.

pub(crate) mod args;
pub(crate) mod bundle;
pub(crate) mod causes;
pub(crate) mod events;
pub(crate) mod hot_keys;
pub(crate) mod top;
