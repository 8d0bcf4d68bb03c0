//! Sorted runs of keys: writing them into packs, reading them, and merging them.

pub(crate) mod merged;
pub(crate) mod packs;
mod reader;
pub(crate) mod sorter;
pub(crate) mod spill;
pub(crate) mod writer;
