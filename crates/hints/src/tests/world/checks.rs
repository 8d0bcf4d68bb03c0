//! Invariants checked at every step (rate, totals, progress, no loss), and at the end (all hints
//! delivered).

use core::time::Duration;
use std::collections::BTreeMap;
use std::vec::Vec;

use super::{Fate, World};
use crate::Kind;

impl World {
    /// In every interval ending now, the bytes sent are at most the rate, plus a burst, plus the
    /// last hint.
    pub(super) fn check_rate(&self) {
        let mut bytes = 0;
        let mut later = 0;
        for (at, of_this) in self.sent.iter().rev() {
            bytes += later;
            later = *of_this;
            let span = self.now - *at + Duration::from_millis(100);
            let allowed =
                u128::from(self.config.bytes_per_second) * span.as_nanos() / 1_000_000_000;
            // All bytes sent since `at`, except the last hint.
            let last = self.sent.last().map_or(0, |sent| sent.1);
            assert!(u128::from(bytes + later - last) <= allowed, "{bytes} bytes since {at:?}");
        }
    }

    pub(super) fn check(&mut self) {
        self.hints.assert_consistent();
        self.dirty.extend(self.hints.take_dirty());
        let mut summaries = BTreeMap::new();
        for ((target, _, seq), row) in &self.rows {
            let totals = summaries.entry(*target).or_insert((0, 0, 0, *seq));
            *totals = (
                totals.0 + 1,
                totals.1 + u64::from(row.bytes),
                totals.2 + u64::from(row.kind == Kind::Owed),
                totals.3.min(*seq),
            );
        }
        for (target, (count, bytes, owed, oldest)) in &summaries {
            let summary = self
                .hints
                .summaries()
                .find(|it| it.target == *target)
                .expect("the target has hints");
            assert_eq!(summary.count, *count, "hints for {target}");
            assert!(summary.oldest.is_some_and(|it| it <= *oldest), "{summary:?} has {oldest:?}");
            if self.visible_immediately {
                assert_eq!((summary.bytes, summary.owed), (*bytes, *owed), "hints for {target}");
            }
            let makes_progress = self.reads.iter().any(|read| read.0 == *target)
                || self.flights.keys().any(|hint_id| hint_id.0 == *target)
                || self.hints.next_timeout().is_some();
            assert!(makes_progress || !self.up.contains(target), "replay to {target} has stalled");
        }
        assert_eq!(self.hints.len(), self.rows.len() as u64);
        self.check_kept();
    }

    /// Every accepted write is stored or delivered, unless it is best-effort and its partition is
    /// dirty.
    pub(super) fn check_kept(&self) {
        let promised = |kind: Kind| {
            let of_kind = if kind == Kind::Owed { &self.owed } else { &self.spare };
            of_kind.iter().map(move |(hint_id, version)| (kind, *hint_id, *version))
        };
        let stored: BTreeMap<_, _> = self
            .rows
            .iter()
            .map(|(hint_id, row)| ((hint_id.0, hint_id.1, row.key), row.version))
            .collect();
        for (kind, hint_id, version) in promised(Kind::Owed).chain(promised(Kind::Spare)) {
            let safe = stored
                .get(&hint_id)
                .max(self.received.get(&hint_id))
                .is_some_and(|it| *it >= version);
            let dirty = kind == Kind::Spare && self.dirty.contains(&(hint_id.0, hint_id.1));
            assert!(safe || dirty, "version {version} of {hint_id:?} is lost ({kind:?})");
        }
    }

    /// With all targets up and no more failures, all hints are delivered in a bounded number of
    /// rounds.
    pub(in crate::tests) fn settle(&mut self, targets: u8) {
        (0..targets).for_each(|target| self.up(target));
        let mut rounds = 0;
        while !self.rows.is_empty() {
            rounds += 1;
            assert!(rounds < 2000, "{} hints are left behind: {self:?}", self.rows.len());
            self.flush(usize::MAX);
            while !self.reads.is_empty() || !self.flights.is_empty() {
                while !self.reads.is_empty() {
                    self.page(0, false);
                }
                for hint_id in self.flights.keys().copied().collect::<Vec<_>>() {
                    self.arrive(hint_id, Fate::Arrives);
                }
                self.flush(usize::MAX);
            }
            if let Some(next) = self.hints.next_timeout() {
                self.advance(next.saturating_sub(self.now));
            }
        }
        assert!(self.hints.is_empty() && self.hints.summaries().next().is_none());
        self.check_kept();
    }
}
