//! The rows of other journals that a transaction has locked, and what it has yet to ask for.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode, Participant, TransactionId};

use super::{Miss, Need};
use crate::extent::id_of_page;
use crate::format::Kind;
use crate::format::peer::{Locked, Summary, Wanted};
use crate::table::weight;
use crate::{Mutant, Page, Portion, Range, RangeMap, Row};

/// What an evaluation needs of other journals, by their numbers.
pub(crate) type Wants = BTreeMap<u32, Wanted>;

/// One of the journals that share a key space.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) number: u32,
    pub(crate) ranges: Arc<RangeMap>,
    pub(crate) locks: Participant,
    pub(crate) mutant: Option<Mutant>,
}

/// What one run of a transaction has read in other journals. Its locks keep that valid.
#[derive(Clone, Debug, Default)]
pub(crate) struct Foreign {
    /// Rows and pages, by register.
    rows: BTreeMap<Bytes, Option<Row>>,
    /// The keys that were asked for, and the ranges whose rows are all here, with their journals.
    keys: Vec<(Bytes, u32)>,
    covered: Vec<(Range, u32)>,
    /// The first page of each range that was asked for.
    pub(super) pages: Vec<(Range, Page)>,
    pub(crate) extents: BTreeMap<u128, ForeignExtent>,
    pub(super) deletes: BTreeMap<Bytes, LastDelete>,
    /// The latest summary of each journal, and the first since all of it was locked.
    pub(crate) summaries: BTreeMap<u32, Summary>,
    pub(super) wholes: BTreeMap<u32, Summary>,
    pub(crate) bytes: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ForeignExtent {
    pub(super) journal: u32,
    pub(crate) count: u32,
}

/// The version of a key's last delete, if that is above `since`; otherwise 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastDelete {
    pub(super) since: u64,
    pub(super) version: u64,
}

/// How one evaluation sees the locks, and the other journals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access<'a> {
    pub(crate) site: &'a Site,
    /// Its run, once it has asked another journal.
    pub(crate) own: Option<TransactionId>,
    pub(crate) foreign: &'a Arc<Foreign>,
}

pub(crate) enum Location<'a> {
    Here,
    /// The transaction has locked the row here, so it does not expire.
    Held,
    Foreign(Option<&'a Row>),
}

impl Foreign {
    /// Takes a journal's response. It was asked only for a `portion` of the wanted range.
    pub(crate) fn add(
        &mut self,
        journal: u32,
        wanted: Wanted,
        portion: Option<Portion>,
        locked: Locked,
    ) {
        self.keys.extend(wanted.keys.iter().map(|key| (key.clone(), journal)));
        if let Some(since) = wanted.deleted_since {
            for key in &wanted.keys {
                self.deletes.insert(key.clone(), LastDelete { since, version: 0 });
            }
            for delete in locked.deletes {
                if let Some(last) = self.deletes.get_mut(&delete.key) {
                    last.version = last.version.max(delete.version);
                }
            }
        }
        for register in wanted.keys.iter().map(|key| Row::register(key)).chain(wanted.pages) {
            self.bytes += weight(&register, None);
            self.rows.entry(register).or_default();
        }
        for found in locked.found {
            self.insert(journal, found.key, found.row);
        }
        if let (Some(range), Some(portion), Some(mut page)) = (wanted.range, portion, locked.page) {
            for found in &page.rows {
                self.insert(journal, Row::register(&found.key), found.row.clone());
            }
            let boundary = portion.resume_after.clone();
            self.covered.push((portion.covered_by(&page), journal));
            page.resume_after = page.resume_after.or(boundary);
            self.pages.push((range, page));
        }
        if wanted.is_whole {
            self.wholes.entry(journal).or_insert(locked.summary);
        }
        self.summaries.insert(journal, locked.summary);
    }

    fn insert(&mut self, journal: u32, register: Bytes, row: Row) {
        self.bytes += row.value.len();
        if let Some(extent) = row.extent {
            self.extents.insert(extent.id(), ForeignExtent { journal, count: extent.count });
        }
        self.rows.insert(register, Some(row));
    }

    /// Whether a map has all that was read in the journals that have locked it.
    pub(crate) fn fits(&self, ranges: &RangeMap) -> bool {
        self.keys.iter().all(|(key, journal)| ranges.owner(key) == *journal)
            && self.covered.iter().all(|(range, journal)| ranges.owns_all(*journal, range))
    }

    /// The lowest version that the transaction may get. Each key's versions then rise.
    pub(crate) fn min_version(&self) -> u64 {
        self.summaries.values().map(|summary| summary.next_version).max().unwrap_or(0)
    }

    pub(crate) fn has_register(&self, register: &[u8]) -> bool {
        self.rows.contains_key(register)
    }
}

impl<'a> Access<'a> {
    /// Finds a row or a page for reading.
    pub(crate) fn locate(self, register: &Bytes) -> Result<Location<'a>, Miss> {
        if Kind::Page.holds(register) {
            return self.locate_page(register);
        }
        if !Kind::Row.holds(register) {
            return Ok(Location::Here);
        }
        let key = register.slice(1..);
        let owner = self.site.ranges.owner(&key);
        if owner != self.site.number {
            if let Some(row) = self.foreign.rows.get(register) {
                return Ok(Location::Foreign(row.as_ref()));
            }
            if self.foreign.covered.iter().any(|(range, _)| range.contains(&key)) {
                return Ok(Location::Foreign(None));
            }
            return Err(Miss::wanting(owner, Wanted { keys: vec![key], ..Wanted::default() }));
        }
        // The holder of a lock may be acknowledged already, with its write still on the way here.
        if self.site.locks.is_locked(&key, Mode::Shared, self.own)
            && !self.omits(Mutant::ReadPastLock)
        {
            return Err(Miss::locked(Claim::of_key(Mode::Shared, key)));
        }
        Ok(if self.holds(&key) { Location::Held } else { Location::Here })
    }

    /// Whether the transaction has locked a key of this journal.
    pub(crate) fn holds(self, key: &[u8]) -> bool {
        self.own.is_some_and(|own| self.site.locks.holds(own, key))
    }

    fn locate_page(self, register: &Bytes) -> Result<Location<'a>, Miss> {
        let Some(extent) = id_of_page(register).and_then(|id| self.foreign.extents.get(&id)) else {
            return Ok(Location::Here);
        };
        match self.foreign.rows.get(register) {
            Some(page) => Ok(Location::Foreign(page.as_ref())),
            None => {
                let wanted = Wanted { pages: vec![register.clone()], ..Wanted::default() };
                Err(Miss::wanting(extent.journal, wanted))
            }
        }
    }

    /// Checks that no other transaction may be writing within a range of this journal.
    pub(crate) fn check_span(self, range: Range) -> Result<(), Miss> {
        let claim = Claim::of_span(Mode::Shared, range.span());
        if self.site.locks.conflicts(&claim, self.own) && !self.omits(Mutant::ScanPastLock) {
            return Err(Miss::locked(claim));
        }
        Ok(())
    }

    pub(super) fn omits(self, rule: Mutant) -> bool {
        cfg!(feature = "mutants") && self.site.mutant == Some(rule)
    }
}

impl Miss {
    pub(crate) fn wanting(journal: u32, wanted: Wanted) -> Self {
        Self(Need::Foreign([(journal, wanted)].into()))
    }

    pub(crate) fn locked(claim: Claim) -> Self {
        Self(Need::Unlocked(Box::new(claim)))
    }
}
