//! The records that a load writes and a run accesses.

use super::ValueSize;
use super::keys::MAX_RECORDS;
use crate::Error;

/// Records with the keys `user000000000000`, `user000000000001` and so on.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Dataset {
    /// Number of records, from 1 to [`Dataset::MAX_RECORDS`].
    pub records: u64,
    /// Size of the values.
    pub value_size: ValueSize,
    /// Seed for the choice of keys and the content of values.
    pub seed: u64,
}

impl Dataset {
    /// Keys have twelve digits.
    pub const MAX_RECORDS: u64 = MAX_RECORDS;

    /// `records` records with values of 100 bytes, and seed 1.
    pub fn new(records: u64) -> Dataset {
        Dataset { records, value_size: ValueSize { shortest: 100, longest: 100 }, seed: 1 }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if !(1..=MAX_RECORDS).contains(&self.records) {
            return Err(Error::Invalid(format!("--records must be from 1 to {MAX_RECORDS}")));
        }
        Ok(())
    }
}
