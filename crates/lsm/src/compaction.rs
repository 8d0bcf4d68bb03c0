//! Compaction merges tables into lower levels, to limit read amplification and reclaim the space of
//! obsolete versions. `pick` chooses the inputs, `busy` prevents conflicts between concurrent
//! compactions, `survivors` decides which entries are kept, and `outputs` writes the new tables.
//! `values` chooses the value tables to rewrite. The `db` module schedules compactions and installs
//! the new version.

pub(crate) mod busy;
pub(crate) mod filter;
pub(crate) mod outputs;
pub(crate) mod pick;
pub(crate) mod reclaim;
mod survivors;
#[cfg(test)]
mod tests;
pub(crate) mod values;

pub(crate) use survivors::{Discarded, Rules, survivors};
