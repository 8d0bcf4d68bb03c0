//! What an evaluator sees.

use bytes::Bytes;

use crate::table::{Rows, weight};
use crate::{Cursor, Page, Row};

/// A row has to be loaded or expired first. The evaluator returns this, and is called again.
#[derive(Debug, thiserror::Error)]
#[error("a row is not loaded yet")]
pub struct Miss(pub(crate) Bytes);

/// The state after all earlier transactions, and this one's writes.
#[derive(Debug)]
pub struct Transaction<'a> {
    /// Newest first.
    pub(crate) layers: [&'a Rows; 4],
    pub(crate) expired_ms: Option<u64>,
    pub(crate) version: u64,
    pub(crate) page: Page,
    pub(crate) writes: Rows,
    pub(crate) output: Option<Bytes>,
    pub(crate) read_bytes: usize,
}

impl<'a> Transaction<'a> {
    /// The row of a key.
    ///
    /// # Errors
    /// It is not loaded.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<&Row>, Miss> {
        let row = match self.writes.get(key) {
            Some(written) => written.as_ref(),
            None => self.before(key)?,
        };
        self.read_bytes += weight(key, row);
        Ok(row)
    }

    /// Stores a row. It gets the transaction's version, unless it has one, as a copy does.
    pub fn put(&mut self, key: Bytes, mut row: Row) {
        if row.version == 0 {
            row.version = self.version;
        }
        self.writes.insert(key, Some(row));
    }

    /// Deletes a row, if there is one.
    pub fn delete(&mut self, key: Bytes) {
        self.writes.insert(key, None);
    }

    /// The version of this transaction's writes. It is above all earlier ones.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Where a watch must start to see this transaction and all later ones.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.page.cursor
    }

    /// The start of the request's range, without this transaction's writes.
    #[must_use]
    pub fn page(&self) -> &Page {
        &self.page
    }

    /// Sets what later attempts get instead of running.
    pub fn set_output(&mut self, output: Bytes) {
        self.output = Some(output);
    }

    /// Counts work towards the size of the batch, like this many bytes.
    pub fn charge(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }

    /// Discards the writes and the output. Unless an output is set again, a retry can still run.
    pub fn roll_back(&mut self) {
        self.writes.clear();
        self.output = None;
    }

    pub(crate) fn before(&self, key: &[u8]) -> Result<Option<&'a Row>, Miss> {
        let found = lookup(self.layers, key)
            .filter(|row| !row.is_some_and(|row| row.is_expired(self.expired_ms)));
        found.ok_or_else(|| Miss(Bytes::copy_from_slice(key)))
    }
}

/// `None` if the key is not loaded.
pub(crate) fn lookup<'a>(layers: [&'a Rows; 4], key: &[u8]) -> Option<Option<&'a Row>> {
    layers.into_iter().find_map(|rows| rows.get(key)).map(Option::as_ref)
}
