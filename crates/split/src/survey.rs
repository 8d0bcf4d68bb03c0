//! What the journals of one keyspace report: their state, their moves, and the sizes of their keys.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_journal::{Range, RangeMap, RangeReport, Sizes};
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
    pub fn new(keyspace: KeyspaceId, storage_id: KeyspaceId, ranges: RangeMap) -> Self {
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

    /// The moves that are running.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.reports.iter().filter_map(|(journal, report)| Move::incoming(*journal, report))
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
        let others = self.reports.iter().filter(|(journal, _)| **journal != source);
        let free = others.filter(|(_, report)| report.incoming.is_none());
        free.min_by_key(|(_, report)| report.bytes).map(|(journal, _)| *journal)
    }
}

impl Move {
    /// A move of unknown size.
    #[must_use]
    pub fn new(range: Range, source: u32, target: u32) -> Self {
        Self { range, source, target, keys: 0, bytes: 0 }
    }

    /// The move that runs into the journal `target`, according to its report.
    #[must_use]
    pub fn incoming(target: u32, report: &RangeReport) -> Option<Self> {
        let incoming = report.incoming.as_ref()?;
        let begun = Self::new(incoming.range.clone(), incoming.source, target);
        Some(Self { keys: incoming.keys, bytes: incoming.bytes, ..begun })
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
