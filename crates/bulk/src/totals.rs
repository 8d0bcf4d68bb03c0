//! The progress counters of imports and exports.

/// The amount of data imported or exported.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// The number of records.
    pub records: u64,
    /// The size of their keys and values.
    pub bytes: u64,
}

impl Totals {
    pub(crate) fn count(&mut self, record_size: usize) {
        self.records += 1;
        self.bytes += record_size as u64;
    }
}
