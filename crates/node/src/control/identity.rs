//! Whether this process may act as its node, and whether its data directory can be trusted.

pub(super) mod ceiling;
pub(super) mod data_loss;
pub(super) mod duplicate_name;
pub(super) mod incarnation;
pub(super) mod split_brain;
