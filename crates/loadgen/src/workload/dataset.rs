//! The records that a load writes and a run accesses.

use super::keys::MAX_RECORDS;
use super::{Compressibility, KeyPrefix, ValueSize};
use crate::Error;

/// Records with the keys `user000000000000`, `user000000000001` and so on.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Dataset {
    /// Number of records, from 1 to [`Dataset::MAX_RECORDS`].
    pub records: u64,
    /// Size of the values.
    pub value_size: ValueSize,
    /// How well the values compress.
    pub compressibility: Compressibility,
    /// Text in front of every key.
    pub key_prefix: KeyPrefix,
    /// Seed for the choice of keys and the content of values. Generators with the same seed send
    /// the same keys.
    pub seed: u64,
}

impl Dataset {
    /// Keys have twelve digits.
    pub const MAX_RECORDS: u64 = MAX_RECORDS;

    /// `records` records with incompressible values of 100 bytes, and a random seed.
    pub fn new(records: u64) -> Dataset {
        Dataset {
            records,
            value_size: ValueSize::range(100, 100),
            compressibility: Compressibility::default(),
            key_prefix: KeyPrefix::default(),
            seed: getrandom::u32().expect("the operating system has random numbers").into(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if !(1..=MAX_RECORDS).contains(&self.records) {
            return Err(Error::Invalid(format!("--records must be from 1 to {MAX_RECORDS}")));
        }
        Ok(())
    }
}
