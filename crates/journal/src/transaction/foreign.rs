//! The *foreign* rows of a transaction, which other journals have locked and sent, and the checks
//! that tell an evaluation where to find a row.

use core::ops::Bound;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode, Participant, TransactionId};

use super::relocation::Original;
use super::{Miss, Need};
use crate::extent::id_of_page;
use crate::format::peer::{Described, Locked, Summary, Wanted};
use crate::format::{Kind, decode, encode};
use crate::range::successor;
use crate::table::weight;
use crate::{Extent, Mutant, Page, Portion, Range, RangeMap, Row};

/// The data that an evaluation needs from other journals, by journal number.
pub(crate) type Wants = BTreeMap<u32, Wanted>;

/// This journal as one of several that share a key space: its number, range map and lock table.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) number: u32,
    pub(crate) ranges: Arc<RangeMap>,
    pub(crate) locks: Participant,
    /// The ids of the complete copies that this leader has made of large values.
    pub(crate) copies: BTreeMap<Original, u128>,
    /// [`Conditions::peers_are_current`](crate::Conditions::peers_are_current).
    pub(crate) peers_are_current: bool,
    pub(crate) mutant: Option<Mutant>,
    /// A range whose handover waits for the running uploads, so that no new one should begin.
    pub(crate) draining: Option<Range>,
}

/// The data that one run of a transaction has read from other journals. The run's locks there keep
/// it valid.
#[derive(Clone, Debug, Default)]
pub(crate) struct Foreign {
    /// Rows and pages, by register.
    rows: BTreeMap<Bytes, Option<Row>>,
    /// The rows that have come without their values, by register.
    pub(crate) described: BTreeMap<Bytes, Described>,
    /// The keys that were asked for, each with the journal that has locked it.
    keys: Vec<(Bytes, u32)>,
    /// The scanned ranges, each with its journal. A key in one of them is in `rows`, or is absent.
    covered: Vec<(Range, u32)>,
    /// The first page of each range that was asked for.
    pub(super) pages: Vec<(Range, Page)>,
    /// The first keys of each range that was listed, by the encoded range.
    listings: BTreeMap<Bytes, Listing>,
    pub(crate) extents: BTreeMap<u128, ForeignExtent>,
    pub(super) deletes: BTreeMap<Bytes, LastDelete>,
    /// The latest summary from each journal.
    pub(crate) summaries: BTreeMap<u32, Summary>,
    /// For each journal that has locked all its keys, the summary from that moment.
    pub(super) wholes: BTreeMap<u32, Summary>,
    pub(crate) bytes: usize,
    /// What has yet to be asked for before the next evaluation.
    pub(crate) rest: Wants,
    /// How many evaluations have asked for more, after the one that began the run.
    pub(crate) rounds: usize,
}

#[derive(Clone, Debug)]
struct Listing {
    journal: u32,
    covered: Range,
    /// The [`Page`]. It stays encoded, because decoded rows take several times the memory.
    encoded: Bytes,
}

#[derive(Clone, Debug)]
pub(crate) struct ForeignExtent {
    pub(super) journal: u32,
    /// The key that owns the extent.
    pub(super) key: Bytes,
    pub(crate) count: u32,
}

/// The version of a key's last delete, if that is above `since`; otherwise 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastDelete {
    pub(super) since: u64,
    pub(super) version: u64,
}

/// An evaluation's view of this journal's locks, and of the rows from other journals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access<'a> {
    pub(crate) site: &'a Site,
    /// The transaction that the evaluation belongs to, whose locks do not block it. `None` for a
    /// client's request that holds no locks in other journals.
    pub(crate) own: Option<TransactionId>,
    pub(crate) foreign: &'a Arc<Foreign>,
    /// Whether the job may still ask for optional locks.
    pub(crate) may_try_optional: bool,
}

pub(crate) enum Location<'a> {
    Here,
    /// The row is in this journal, and the transaction has locked it, so it does not expire.
    Held,
    Foreign(Option<&'a Row>),
}

impl Foreign {
    /// Adds a journal's response to a lock request. If `wanted` has a range, that journal was asked
    /// only for the `portion` of it.
    pub(crate) fn add(
        &mut self,
        journal: u32,
        mut wanted: Wanted,
        portion: Option<Portion>,
        locked: Locked,
    ) {
        if let Some(served) = locked.served {
            self.postpone(journal, wanted.keep_first(served as usize));
        }
        self.keys.extend(wanted.all_keys().map(|key| (key.clone(), journal)));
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
        for described in locked.described {
            self.bytes += size_of::<Described>();
            self.described.insert(described.register.clone(), described);
        }
        for register in wanted.registers() {
            self.bytes += weight(&register, None);
            // The response lists only the rows that exist, with or without their values.
            if !self.described.contains_key(&register) {
                self.rows.entry(register).or_default();
            }
        }
        for found in locked.found {
            self.insert(journal, found.key, found.row);
        }
        if let (Some(range), Some(portion), Some(page)) = (wanted.range, portion, locked.page) {
            if wanted.lists_keys {
                self.add_listing(journal, &range, portion, page);
            } else {
                self.add_page(journal, range, portion, page);
            }
        }
        if wanted.is_whole {
            self.wholes.entry(journal).or_insert(locked.summary);
        }
        self.summaries.insert(journal, locked.summary);
    }

    fn add_page(&mut self, journal: u32, range: Range, portion: Portion, mut page: Page) {
        for found in &page.rows {
            self.insert(journal, Row::register(&found.key), found.row.clone());
        }
        let boundary = portion.resume_after.clone();
        self.covered.push((portion.covered_by(&page), journal));
        page.resume_after = page.resume_after.or(boundary);
        self.pages.push((range, page));
    }

    fn add_listing(&mut self, journal: u32, range: &Range, portion: Portion, mut page: Page) {
        // Each evaluation lists from the start again. So read ahead until the pages have doubled.
        if let Some(start) = page.resume_after.as_deref().map(successor)
            && portion.range.contains(&start)
            && !range.reverse
            && !(self.listings.len() + 1).is_power_of_two()
        {
            let range = Some(Range { start, ..range.clone() });
            self.postpone(journal, Wanted { range, lists_keys: true, ..Wanted::default() });
        }
        let boundary = portion.resume_after.clone();
        let covered = portion.covered_by(&page);
        page.resume_after = page.resume_after.or(boundary);
        page.keep_only_tags();
        let encoded = encode(&page);
        self.bytes += weight(&encoded, None);
        self.listings.insert(encode(range), Listing { journal, covered, encoded });
    }

    /// Notes what has to be asked of a journal before the next evaluation.
    pub(crate) fn postpone(&mut self, journal: u32, wanted: Wanted) {
        if wanted.is_empty() {
            return;
        }
        match self.rest.get_mut(&journal) {
            Some(rest) => rest.merge(wanted),
            None => drop(self.rest.insert(journal, wanted)),
        }
    }

    fn insert(&mut self, journal: u32, register: Bytes, row: Row) {
        self.bytes += row.value.len();
        if let Some(extent) = row.extent.filter(|_| Kind::Row.holds(&register)) {
            let key = register.slice(1..);
            self.extents.insert(extent.id(), ForeignExtent { journal, key, count: extent.count });
        }
        self.rows.insert(register, Some(row));
    }

    /// Whether, under the map `ranges`, every key that was read still belongs to the journal that
    /// has locked it.
    pub(crate) fn fits(&self, ranges: &RangeMap) -> bool {
        self.keys.iter().all(|(key, journal)| ranges.owner(key) == *journal)
            && self.covered.iter().all(|(range, journal)| ranges.owns_all(*journal, range))
            && self.listings.values().all(|found| ranges.owns_all(found.journal, &found.covered))
    }

    /// The lowest version that the transaction may get. It is above the last version of every
    /// participant, so the versions of each key keep rising.
    pub(crate) fn min_version(&self) -> u64 {
        self.summaries.values().map(|summary| summary.next_version).max().unwrap_or(0)
    }

    pub(crate) fn has_register(&self, register: &[u8]) -> bool {
        self.rows.contains_key(register)
    }

    /// The content of a register, if that has been fetched.
    pub(super) fn fetched(&self, register: &[u8]) -> Option<&Option<Row>> {
        self.rows.get(register)
    }

    pub(super) fn listing(&self, range: &Range) -> Option<Page> {
        let listing = self.listings.get(&encode(range))?;
        Some(decode(listing.encoded.clone()).expect("this journal has encoded the page"))
    }

    /// The number of keys that were fetched.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// A guess for a row that is not fetched: that of the most similar key, since keys with a
    /// common prefix tend to have the same type. `None` guesses that the key is absent.
    pub(super) fn similar_row(&self, register: &Bytes) -> Option<&Row> {
        let before = self.rows.range::<Bytes, _>(..register).next_back();
        let after =
            self.rows.range::<Bytes, _>((Bound::Excluded(register), Bound::Unbounded)).next();
        let common_bytes = |other: &Bytes| {
            other.iter().zip(register.iter()).take_while(|(left, right)| left == right).count()
        };
        let rows = before.into_iter().chain(after).filter(|(other, _)| Kind::Row.holds(other));
        let (_, row) = rows.max_by_key(|(other, _)| common_bytes(other))?;
        // Two keys must never share pages, not even in a guess.
        row.as_ref().filter(|row| row.extent.is_none())
    }
}

impl<'a> Access<'a> {
    /// Tells where a row or a page is to be read. Returns a miss if another transaction may be
    /// writing it, or its journal has yet to send it.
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
        // Wait for an exclusive lock. Its holder may already have committed and replied to its
        // client, while the write is still on its way here. A read now would return a stale value.
        if self.site.locks.is_locked(&key, Mode::Shared, self.own)
            && !self.omits(Mutant::ReadPastLock)
        {
            return Err(Miss::locked(Claim::of_key(Mode::Shared, key)));
        }
        Ok(if self.holds(&key) { Location::Held } else { Location::Here })
    }

    /// Like [`Self::locate`], for a row whose value is not needed, and may then be empty.
    pub(crate) fn locate_metadata(self, register: &Bytes) -> Result<Location<'a>, Miss> {
        if let Some(described) = self.foreign.described.get(register) {
            return Ok(Location::Foreign(Some(&described.row)));
        }
        self.locate(register).map_err(|mut miss| {
            if let Need::Foreign(wants) = &mut miss.0 {
                for wanted in wants.values_mut() {
                    wanted.described.append(&mut wanted.keys);
                }
            }
            miss
        })
    }

    /// The journal that stores the pages of an extent; this one if the extent is new.
    pub(crate) fn journal_of_pages(self, extent: Extent) -> u32 {
        self.foreign.extents.get(&extent.id()).map_or(self.site.number, |stored| stored.journal)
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
