//! Counts the keys of all journals of a key space, without taking any lock.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::format::peer::{Body, ReportRequest};
use crate::{PeerRequest, Range, RangeMap, RangeReport};

/// Adds up the reports of the journals that share a key space.
///
/// The total has every write that was acknowledged before the first request, and counts each range
/// once, even while ranges move. It is no snapshot: it may have a part of a concurrent transaction.
/// [`Transaction::count_keys`](crate::Transaction::count_keys) is one, and locks all keys for that.
#[derive(Debug)]
pub struct Tally {
    /// The latest owners that are known.
    map: RangeMap,
    /// The ranges that each journal owned when it counted its keys.
    counted: BTreeMap<u32, Vec<Range>>,
    keys: u64,
}

impl Tally {
    /// Begins with the journals of `map`, which may be outdated.
    #[must_use]
    pub fn new(map: RangeMap) -> Self {
        Self { map, counted: BTreeMap::new(), keys: 0 }
    }

    /// The request for each journal. Its response is a [`RangeReport`].
    #[must_use]
    pub fn request() -> PeerRequest {
        let request = ReportRequest { awaits_writers: true, ..ReportRequest::default() };
        PeerRequest { body: Some(Body::Report(Box::new(request))) }
    }

    /// The journals that have yet to report. A report may name further ones.
    #[must_use]
    pub fn missing(&self) -> Vec<u32> {
        let journals = self.map.journals().into_iter();
        journals.filter(|journal| !self.counted.contains_key(journal)).collect()
    }

    /// Takes the report of a journal, unless it has one.
    pub fn add(&mut self, journal: u32, report: &RangeReport) {
        if self.counted.contains_key(&journal) {
            return;
        }
        let mut own = Vec::new();
        if let Some(map) = report.ranges() {
            own.extend(map.ranges().filter(|(_, owner)| *owner == journal).map(|(range, _)| range));
            if let Some(merged) = self.map.merged(&map) {
                self.map = merged;
            }
        }
        self.counted.insert(journal, own);
        self.keys += report.keys;
    }

    /// The number of keys. `None` unless the reports cover each key exactly once. If none is
    /// [missing](Self::missing), a range has moved between two of them, and a new tally is needed.
    #[must_use]
    pub fn total(&self) -> Option<u64> {
        let mut ranges: Vec<_> = self.counted.values().flatten().collect();
        ranges.sort_by(|left, right| left.start.cmp(&right.start));
        let mut next_start = Some(Bytes::new());
        for range in ranges {
            if next_start.as_ref() != Some(&range.start) {
                return None;
            }
            next_start.clone_from(&range.end);
        }
        if next_start.is_none() { Some(self.keys) } else { None }
    }
}
