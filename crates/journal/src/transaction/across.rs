//! The methods of [`Transaction`] for keys that may be in several journals, and the division of its
//! writes among those. In a journal that does not share its key space, none of these methods ever
//! has to wait.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode, Span};
use prost::encoding::message;

use super::foreign::{Access, Location};
use super::{Miss, Need, Transaction};
use crate::capacity::Weighed;
use crate::extent::unowned_key;
use crate::format::Change;
use crate::format::peer::{Resolved, Wanted};
use crate::table::weight;
use crate::writes::Writes;
use crate::{Cursor, Mutant, Page, Range, Row};

/// A transaction's writes to other journals.
#[derive(Debug, Default)]
pub(crate) struct ForeignWrites {
    pub(crate) by_journal: BTreeMap<u32, Share>,
    pub(crate) bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Share {
    /// An encoded [`Resolved`] that has only its changes. Its other fields can be appended.
    pub(crate) encoded: Vec<u8>,
    /// By how many bytes the changes increase that journal's size; negative if they shrink it.
    pub(crate) growth_bytes: i64,
}

impl ForeignWrites {
    /// Takes the rows of other journals out of `writes`, with their pages. All must be locked.
    pub(crate) fn take(writes: &mut Writes, access: Access<'_>, scale: fn(&Row) -> u64) -> Self {
        let mut foreign = Self::default();
        if access.own.is_none() {
            return foreign;
        }
        for key in writes.keys() {
            let journal = access.site.ranges.owner(&key);
            if journal == access.site.number {
                continue;
            }
            let register = Row::register(&key);
            let Ok(Location::Foreign(old)) = access.locate_metadata(&register) else {
                unreachable!("a transaction writes only the keys that it has locked")
            };
            let is_always_logged = writes.is_always_logged(&register);
            let row = writes.remove(&register);
            if let Some(extent) = row.as_deref().and_then(|row| row.extent) {
                for (register, page) in writes.remove_pages(extent.id()) {
                    foreign.add(journal, register, page);
                }
                // The root adopts a copy, whose hidden row is in the same journal.
                let hidden = unowned_key(extent.id());
                if writes.get(&hidden).is_some() {
                    let delete = writes.remove(&hidden);
                    foreign.add(journal, hidden, delete);
                }
            }
            if old.is_some() || row.is_some() || is_always_logged {
                let size = |row: &Row| Weighed::of(&key, row, scale).bytes.cast_signed();
                let described = access.foreign.described.get(&register);
                let unfetched_bytes = described.map_or(0, |old| old.value_bytes.cast_signed());
                let old_bytes = old.map_or(0, size) + unfetched_bytes;
                let growth_bytes = row.as_deref().map_or(0, size) - old_bytes;
                foreign.add(journal, register, row).growth_bytes += growth_bytes;
            }
        }
        foreign
    }

    fn add(&mut self, journal: u32, key: Bytes, row: Option<Box<Row>>) -> &mut Share {
        self.bytes += weight(&key, row.as_deref());
        let share = self.by_journal.entry(journal).or_default();
        let change = Change { key, row, ..Change::default() };
        message::encode(Resolved::CHANGES_TAG, &change, &mut share.encoded);
        share
    }
}

impl Transaction<'_> {
    /// Whether this request still holds locks in other journals from an earlier evaluation, or is
    /// itself another journal's lock request. The evaluator should then use the same time and
    /// random numbers as before. Otherwise a transaction that derives keys from those may ask for
    /// new locks without end.
    #[must_use]
    pub fn is_continued(&self) -> bool {
        self.earlier.access.is_some_and(|access| access.own.is_some())
    }

    /// Whether this journal owns a key.
    #[must_use]
    pub fn owns(&self, key: &[u8]) -> bool {
        self.earlier.access.is_none_or(|access| access.site.ranges.owner(key) == access.site.number)
    }

    /// Whether a move of this key only waits for uploads to end. The evaluator should then refuse
    /// to [stage](Self::stage) the first pages of another value, and have the client try again.
    /// That state lasts for two seconds at most.
    #[must_use]
    pub fn is_about_to_move(&self, key: &[u8]) -> bool {
        let draining = self.earlier.access.and_then(|access| access.site.draining.as_ref());
        draining.is_some_and(|range| range.contains(key))
    }

    /// Makes sure that these keys can be read: no other transaction may be writing them, and those
    /// of other journals are locked, all in one round.
    ///
    /// # Errors
    ///
    /// The transaction has to wait for a lock, or for another journal.
    pub fn require<'k>(&mut self, keys: impl IntoIterator<Item = &'k Bytes>) -> Result<(), Miss> {
        let Some(access) = self.earlier.access else { return Ok(()) };
        let misses = keys.into_iter().filter_map(|key| access.locate(&Row::register(key)).err());
        misses.reduce(Miss::and).map_or(Ok(()), Err)
    }

    /// Like [`require`](Self::require), for keys of which the transaction may need only the
    /// [metadata](crate::Detail::Metadata).
    ///
    /// # Errors
    ///
    /// The transaction has to wait for a lock, or for another journal.
    pub fn require_metadata<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k Bytes>,
    ) -> Result<(), Miss> {
        let Some(access) = self.earlier.access else { return Ok(()) };
        let misses =
            keys.into_iter().filter_map(|key| access.locate_metadata(&Row::register(key)).err());
        misses.reduce(Miss::and).map_or(Ok(()), Err)
    }

    /// Checks that the transaction may write a key. The journal checks that anyway after the
    /// evaluation; this lets an evaluator find out which of its commands has to wait.
    ///
    /// # Errors
    /// Another transaction has locked the key, or its journal has yet to lock it for this one.
    pub fn require_writable(&mut self, key: &Bytes) -> Result<(), Miss> {
        let Some(access) = self.earlier.access else { return Ok(()) };
        if !self.owns(key) {
            return access.locate_metadata(&Row::register(key)).map(drop);
        }
        // A write waits even for a shared lock. The reader that holds it needs these rows to stay
        // unchanged until it has read those of all other journals.
        if access.site.locks.is_locked(key, Mode::Exclusive, access.own)
            && !access.omits(Mutant::WritePastLock)
        {
            return Err(Miss::locked(Claim::of_key(Mode::Exclusive, key.clone())));
        }
        Ok(())
    }

    /// The [last version](Self::last_version) of the journal that owns a key. The transaction must
    /// have read the key.
    #[must_use]
    pub fn last_version_for(&self, key: &[u8]) -> u64 {
        let summary = self
            .earlier
            .access
            .and_then(|access| access.foreign.summaries.get(&access.site.ranges.owner(key)));
        summary.map_or(self.last_version(), |summary| summary.last_version)
    }

    /// Whether a key of any journal was [deleted since](Self::deleted_since) a version. This is
    /// also true if that journal has [forgotten](Self::forgotten_version) some deletes since then.
    ///
    /// # Errors
    ///
    /// The key's journal has yet to be asked.
    pub fn is_deleted_since(&self, key: &Bytes, version: u64) -> Result<bool, Miss> {
        let Some(access) = self.earlier.access.filter(|_| !self.owns(key)) else {
            return Ok(self.forgotten_version() > version
                || self.deleted_since(version).any(|(deleted, _)| key == deleted));
        };
        if let Some(last) = access.foreign.deletes.get(key).filter(|last| last.since <= version) {
            return Ok(last.version > version);
        }
        let wanted =
            Wanted { keys: vec![key.clone()], deleted_since: Some(version), ..Wanted::default() };
        Err(Miss::wanting(access.site.ranges.owner(key), wanted))
    }

    /// The number of rows in all journals before this transaction. This locks all keys of the other
    /// journals.
    ///
    /// # Errors
    ///
    /// The keys are not locked yet.
    pub fn count_keys(&mut self) -> Result<u64, Miss> {
        let Some(access) = self.earlier.access else { return Ok(self.state.keys) };
        self.require_whole(access)?;
        Ok(self.state.keys + access.foreign.wholes.values().map(|whole| whole.keys).sum::<u64>())
    }

    /// A *cut*: the feed positions of all journals at this instant, by journal number, as for a
    /// consistent backup. Every transaction is before the cut in all journals, or after it in all,
    /// and no write follows the cut within a commit. A journal without ranges has the number 0.
    ///
    /// # Errors
    ///
    /// The other journals have not locked their keys yet.
    pub fn cut(&mut self) -> Result<BTreeMap<u32, Cursor>, Miss> {
        // End the batch here. A commit keeps only the last image of each page, so a later write in
        // the same commit would replace an image from before the cut. In the other journals, the
        // lock on all keys prevents such writes.
        self.closes_batch = true;
        let Some(access) = self.earlier.access else { return Ok([(0, self.cursor())].into()) };
        self.require_whole(access)?;
        let others = access.foreign.wholes.iter().map(|(journal, whole)| (*journal, whole.cursor));
        Ok(others.chain([(access.site.number, self.cursor())]).collect())
    }

    fn require_whole(&mut self, access: Access<'_>) -> Result<(), Miss> {
        access.check_span(Range::default())?;
        self.earlier.read_here.add_span(Span::default());
        let mut journals = access.site.ranges.journals();
        journals.retain(|journal| {
            *journal != access.site.number && !access.foreign.wholes.contains_key(journal)
        });
        if journals.is_empty() {
            return Ok(());
        }
        let whole = Wanted { is_whole: true, ..Wanted::default() };
        Err(Miss(Need::Foreign(journals.into_iter().map(|id| (id, whole.clone())).collect())))
    }

    /// Like [`scan`](Self::scan), for an evaluator that needs only the keys and tags. Another
    /// journal then sends nothing else.
    ///
    /// # Errors
    /// The page is not read yet.
    pub fn list(&self, range: &Range) -> Result<Page, Miss> {
        if let Some(access) = self.earlier.access.filter(|_| !range.of_pages) {
            let journal = access.site.ranges.first_portion(range).journal;
            if journal != access.site.number {
                let wanted =
                    Wanted { range: Some(range.clone()), lists_keys: true, ..Wanted::default() };
                return access.foreign.listing(range).ok_or_else(|| Miss::wanting(journal, wanted));
            }
        }
        let mut page =
            self.scan(&Range { omits_values: !range.of_pages, ..range.clone() })?.clone();
        page.keep_only_tags();
        Ok(page)
    }

    /// The first page of a range, if another journal owns that part; `None` if this journal does.
    pub(super) fn foreign_page(&self, range: &Range) -> Result<Option<&Page>, Miss> {
        let Some(access) = self.earlier.access.filter(|_| !range.of_pages) else { return Ok(None) };
        let journal = access.site.ranges.first_portion(range).journal;
        if journal == access.site.number {
            return Ok(None);
        }
        if let Some((_, page)) = access.foreign.pages.iter().rfind(|(read, _)| read == range) {
            return Ok(Some(page));
        }
        Err(Miss::wanting(journal, Wanted { range: Some(range.clone()), ..Wanted::default() }))
    }

    /// Checks that no written key is locked against the transaction. Then removes the writes that
    /// belong to other journals, and returns them.
    pub(crate) fn take_foreign_writes(&mut self) -> Result<ForeignWrites, Miss> {
        let Some(access) = self.earlier.access else { return Ok(ForeignWrites::default()) };
        let keys = self.writes.keys();
        let misses = keys.iter().filter_map(|key| self.require_writable(key).err());
        if let Some(miss) = misses.reduce(Miss::and) {
            return Err(miss);
        }
        self.relocate_pages(access)?;
        if !self.messages.is_empty() {
            self.require_notices_delivered()?;
        }
        Ok(ForeignWrites::take(&mut self.writes, access, self.paged_bytes))
    }

    /// For a transaction with messages. The coordinator announces them all, and a participant's
    /// earlier notices may concern the same keys. So wait until those are delivered.
    pub(crate) fn require_notices_delivered(&self) -> Result<(), Miss> {
        let Some(access) = self.earlier.access else { return Ok(()) };
        let busy = access.foreign.summaries.iter().filter(|(_, summary)| summary.has_notices);
        let journals: Vec<_> = busy.map(|(journal, _)| *journal).collect();
        if journals.is_empty() || access.omits(Mutant::NoticesOvertake) {
            return Ok(());
        }
        Err(Miss(Need::Notices(journals)))
    }
}
