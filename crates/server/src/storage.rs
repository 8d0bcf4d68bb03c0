//! The data directory and the health of the store: corruption, failures, free space and data loss.

pub(crate) mod bounded_file;
pub(crate) mod compaction;
pub(crate) mod corruption;
pub mod data_dir;
pub(crate) mod data_loss;
pub(crate) mod disk_parts;
pub(crate) mod disk_space;
pub(crate) mod dropped_data;
pub(crate) mod key_counts;
pub(crate) mod lost_keys;
pub(crate) mod lost_writes;
pub(crate) mod saved_trees;
pub(crate) mod scrub;
pub(crate) mod sizes;
pub(crate) mod split_brain;
pub(crate) mod store_failure;
pub(crate) mod write_budget;
