//! What the journals of one keyspace report: their state, their moves, and the sizes of their keys.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::Catalog;
use kvorum_journal::{IncomingMove, MoveWait, Range, RangeMap, RangeReport, Sizes};
use kvorum_record::KeyspaceId;

/// The sizes of a large range are merged into about this many buckets.
const MAX_BUCKETS: u64 = 4096;

/// The reports of a keyspace's journals. A journal has the number of its partition.
///
/// Ask the [unasked](Self::unasked) journals and [add](Self::add) their answers, until none is
/// left. A report may name further journals, of which the catalog does not know yet.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Its storage id, which changes when it is truncated.
    pub storage_id: KeyspaceId,
    /// The catalog's map, with the moves that the journals know of.
    pub ranges: RangeMap,
    /// The report of each journal that has answered.
    pub reports: BTreeMap<u32, RangeReport>,
    named: BTreeSet<u32>,
    asked: BTreeSet<u32>,
}

/// The move of a range from one journal to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The keys that move.
    pub range: Range,
    /// The journal that owns them.
    pub source: u32,
    /// The journal that takes them over.
    pub target: u32,
    /// Number of keys that are copied so far.
    pub keys: u64,
    /// The bytes that are copied so far. A planned move has its expected size.
    pub bytes: u64,
    /// Why a running move makes no progress.
    pub wait: MoveWait,
}

/// The sizes at the start of a range, which are read in pages until they exceed a limit.
#[derive(Debug)]
pub struct Measurement {
    /// `None` once enough is read.
    rest: Option<Range>,
    sizes: Sizes,
    read_bytes: u64,
    limit_bytes: u64,
}

impl Survey {
    /// Starts with the catalog's map of a keyspace.
    #[must_use]
    pub(crate) fn new(keyspace: KeyspaceId, storage_id: KeyspaceId, ranges: RangeMap) -> Self {
        let named = ranges.journals();
        Self {
            keyspace,
            storage_id,
            ranges,
            reports: BTreeMap::new(),
            named,
            asked: BTreeSet::new(),
        }
    }

    /// Starts with all journals that a catalog names for a keyspace; `None` unless it has ranges.
    ///
    /// That includes the claimed targets of moves. A move into a new journal is in no map, and its
    /// source forgets it while it waits.
    #[must_use]
    pub fn of(catalog: &Catalog, keyspace: KeyspaceId) -> Option<Self> {
        let ranges = RangeMap::clone(catalog.ranges(keyspace)?);
        let mut survey = Self::new(keyspace, catalog.storage_id(keyspace)?, ranges);
        let claims = catalog.claims(keyspace).into_iter().flatten();
        survey.named.extend(claims.map(|partition| u32::from(partition.0)));
        Some(survey)
    }

    /// The journals to ask next.
    #[must_use]
    pub fn unasked(&self) -> Vec<u32> {
        self.named.difference(&self.asked).copied().collect()
    }

    /// Adds a journal's answer; `None` if it has not answered.
    pub fn add(&mut self, journal: u32, report: Option<RangeReport>) {
        self.asked.insert(journal);
        let Some(report) = report else { return };
        if let Some(merged) = report.ranges().and_then(|known| self.ranges.merged(&known)) {
            self.named.extend(merged.journals());
            self.ranges = merged;
        }
        self.named.extend(&report.targets);
        self.reports.insert(journal, report);
    }

    /// The journals that have not answered.
    pub fn silent(&self) -> impl Iterator<Item = u32> {
        self.asked.iter().copied().filter(|journal| !self.reports.contains_key(journal))
    }

    /// The moves that are running.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.reports.iter().filter_map(|(journal, report)| Move::incoming(*journal, report))
    }

    /// The moves that an operator has lately cancelled.
    pub fn cancelled(&self) -> impl Iterator<Item = Move> {
        self.reports.iter().filter_map(|(journal, report)| Move::cancelled(*journal, report))
    }

    /// The size of a journal, if it has answered and has counted its rows.
    pub(crate) fn bytes_of(&self, journal: u32) -> Option<u64> {
        self.reports.get(&journal)?.bytes
    }

    pub(crate) fn calls_of(&self, journal: u32) -> u64 {
        self.reports.get(&journal).map_or(0, |report| report.calls_per_second)
    }

    /// The journals whose reports still count a range that they have given away.
    pub(crate) fn outdated(&self) -> impl Iterator<Item = u32> {
        self.reports.iter().filter_map(|(journal, report)| {
            let known = report.ranges()?;
            let mut own = known.ranges().filter(|(_, owner)| owner == journal);
            let has_left = |range: &Range| self.ranges.journals_of(range) != [*journal].into();
            if own.any(|(range, _)| has_left(&range)) { Some(*journal) } else { None }
        })
    }

    /// The ranges that a journal owns, in order.
    #[must_use]
    pub fn ranges_of(&self, journal: u32) -> Vec<Range> {
        let owned = self.ranges.ranges().filter(|(_, owner)| *owner == journal);
        owned.map(|(range, _)| range).collect()
    }

    /// The journal with the fewest bytes that can take a range.
    #[must_use]
    pub fn smallest_except(&self, source: u32) -> Option<u32> {
        let mut owners = self.ranges.journals();
        owners.remove(&source);
        let others = self.reports.iter().filter(|(journal, _)| owners.contains(journal));
        let free = others.filter(|(_, report)| report.incoming.is_none());
        free.min_by_key(|(_, report)| report.bytes).map(|(journal, _)| *journal)
    }
}

impl Move {
    /// A move of unknown size.
    #[must_use]
    pub fn new(range: Range, source: u32, target: u32) -> Self {
        Self { range, source, target, keys: 0, bytes: 0, wait: MoveWait::Nothing }
    }

    /// The move that runs into the journal `target`, according to its report.
    #[must_use]
    pub fn incoming(target: u32, report: &RangeReport) -> Option<Self> {
        Some(Self::reported(target, report.incoming.as_ref()?))
    }

    /// The move into the journal `target` that was lately cancelled, according to its report.
    #[must_use]
    pub fn cancelled(target: u32, report: &RangeReport) -> Option<Self> {
        Some(Self::reported(target, report.cancelled.as_ref()?))
    }

    fn reported(target: u32, incoming: &IncomingMove) -> Self {
        let begun = Self::new(incoming.range.clone(), incoming.source, target);
        Self { keys: incoming.keys, bytes: incoming.bytes, wait: incoming.wait(), ..begun }
    }
}

impl Measurement {
    /// Starts at the beginning of `range`.
    #[must_use]
    pub fn new(range: Range, limit_bytes: u64) -> Self {
        Self { rest: Some(range), sizes: Sizes::default(), read_bytes: 0, limit_bytes }
    }

    /// The keys whose sizes to ask for next; `None` once enough is read.
    #[must_use]
    pub fn rest(&self) -> Option<&Range> {
        self.rest.as_ref()
    }

    /// Adds the journal's answer for [`Self::rest`].
    pub fn add(&mut self, page: Sizes) {
        self.sizes.resume_after = page.resume_after;
        for bucket in page.buckets {
            self.read_bytes += bucket.bytes;
            match self.sizes.buckets.last_mut() {
                Some(last) if last.bytes < self.limit_bytes / MAX_BUCKETS => {
                    last.keys += bucket.keys;
                    last.bytes += bucket.bytes;
                }
                _ => self.sizes.buckets.push(bucket),
            }
        }
        match (&mut self.rest, &self.sizes.resume_after) {
            (Some(rest), Some(last)) if self.read_bytes < self.limit_bytes => {
                rest.start = [last, &[0][..]].concat().into();
            }
            _ => self.rest = None,
        }
    }

    /// The sizes that were read.
    #[must_use]
    pub fn into_sizes(self) -> Sizes {
        self.sizes
    }
}
