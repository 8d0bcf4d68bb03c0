//! Lets one evaluation find many of the keys that a transaction needs from other journals.
//!
//! A script names its keys only as it runs. If it stopped at each missing one, it would need a
//! round trip and another evaluation for each. Instead it goes on with a *guess* of the row. Its
//! results are then discarded, and all missing keys are fetched together.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::foreign::{Access, Wants};
use super::{Miss, Need, Transaction, note_expiry};
use crate::Row;

/// An evaluation may guess this many rows for each that its transaction has fetched. So the rounds
/// grow with the logarithm of the keys, and wrong guesses lock only a bounded share of useless
/// ones.
const GUESSES_PER_ROW: usize = 3;

/// How much of a row a transaction needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Detail {
    /// All but the value, as to delete the key. The value may be empty, unless it is a root, so the
    /// row must not be written back.
    Metadata,
    /// The whole row.
    Value,
}

/// The keys of other journals that one evaluation has missed. If there are any, the evaluation has
/// seen wrong rows, and the evaluator must return [`into_miss`](Self::into_miss) whatever its
/// result.
#[derive(Debug, Default)]
pub struct Guesses {
    /// Each key with its journal.
    missing: BTreeMap<Bytes, (u32, Detail)>,
    reads: usize,
}

impl Guesses {
    /// Whether the evaluation has seen only true rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    /// The miss that fetches all the keys; `None` if there are none.
    #[must_use]
    pub fn into_miss(self) -> Option<Miss> {
        if self.is_empty() {
            return None;
        }
        let mut wants = Wants::new();
        for (key, (journal, detail)) in self.missing {
            let wanted = wants.entry(journal).or_default();
            match detail {
                Detail::Metadata => wanted.described.push(key),
                Detail::Value => wanted.keys.push(key),
            }
        }
        Some(Miss(Need::Foreign(wants)))
    }

    pub(crate) fn add(&mut self, access: Access<'_>, key: &Bytes, detail: Detail) {
        let journal = access.site.ranges.owner(key);
        let (_, needed) = self.missing.entry(key.clone()).or_insert((journal, detail));
        *needed = detail.max(*needed);
    }

    /// Turns the miss of a key into a guess, if another journal has the key and guesses are left.
    pub(crate) fn replace(
        &mut self,
        miss: Miss,
        access: Access<'_>,
        key: &Bytes,
        detail: Detail,
    ) -> Result<Option<Row>, Miss> {
        if !matches!(miss.0, Need::Foreign(_)) {
            return Err(miss);
        }
        self.add(access, key, detail);
        self.reads += 1;
        if self.reads > GUESSES_PER_ROW * access.foreign.len() {
            return Err(miss);
        }
        Ok(access.foreign.similar_row(&Row::register(key)).cloned())
    }
}

impl Transaction<'_> {
    /// Like [`get`](Self::get), but a row that has yet to come from another journal may be guessed,
    /// and is noted in `guesses`.
    ///
    /// # Errors
    /// As for `get`.
    pub fn get_or_guess(
        &mut self,
        key: &Bytes,
        detail: Detail,
        guesses: &mut Guesses,
    ) -> Result<Option<Row>, Miss> {
        let register = Row::register(key);
        let Some(access) = self.earlier.access else {
            return Ok(self.read_with(register, detail)?.cloned());
        };
        if detail == Detail::Metadata
            && self.writes.get(&register).is_none()
            && let Some(described) = access.foreign.described.get(&register)
        {
            note_expiry(&mut self.earliest_expiry_ms, &described.row);
            return Ok(Some(described.row.clone()));
        }
        match self.read_with(register, detail) {
            Ok(row) => Ok(row.cloned()),
            Err(miss) => guesses.replace(miss, access, key, detail),
        }
    }

    /// How many evaluations of this request have asked other journals for more, since it got its
    /// first locks there. An evaluator can tell from this that the request is slow.
    #[must_use]
    pub fn rounds(&self) -> usize {
        self.earlier.access.map_or(0, |access| access.foreign.rounds)
    }
}
