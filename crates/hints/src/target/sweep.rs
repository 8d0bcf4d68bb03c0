//! The sweep drops expired best-effort hints while their target is unavailable. It reads only the
//! partitions that may have such hints, and only entries that are old enough.

use alloc::vec::Vec;

use super::{Open, PendingRead, ReadRequest, State, Target};
use crate::{Config, Kind, Seq};

impl<P: Ord + Clone> Target<P> {
    /// Starts a sweep of all hints before `end`.
    pub(crate) fn start_sweep(&mut self, end: Seq) {
        if self.totals.spare() > 0 {
            self.sweep = Some(end);
        }
    }

    /// Returns the next hint for the sweep to drop, and marks it in flight.
    pub(crate) fn next_drop(&mut self) -> Option<(P, Seq)> {
        let end = self.sweep?;
        if self.waiting == 0 {
            return None;
        }
        let mut old = self.open.iter_mut().filter(|((_, seq), open)| {
            open.state == State::Waiting && open.kind == Kind::Spare && *seq < end
        });
        let ((partition, seq), open) = old.next()?;
        open.state = State::Dropping;
        self.waiting -= 1;
        Some((partition.clone(), *seq))
    }

    /// Starts the sweep's next read, or ends the sweep if none is needed.
    pub(super) fn next_sweep(&mut self, config: &Config) -> Option<ReadRequest<P>> {
        let end = self.sweep?;
        // The sweep uses the page's memory budget.
        self.drop_page();
        let capacity = (config.in_flight.saturating_add(config.page))
            .saturating_sub(self.open.len() + self.ahead.len());
        if self.reading.is_some() || capacity == 0 {
            return None;
        }
        let may_have = self.partitions.iter().find(|(_, it)| {
            it.totals.spare() > 0
                && it.totals.unread()
                && Seq::after(it.looked.max(it.swept).max(it.cursor)) < end
        });
        let Some((partition, it)) = may_have else {
            self.sweep = None;
            return None;
        };
        let (partition, after) = (partition.clone(), it.swept.max(it.cursor));
        let request = ReadRequest { partition, after, limit: capacity.min(config.page) };
        self.reads(&request, true);
        Some(request)
    }

    pub(super) fn swept(
        &mut self,
        reading: &PendingRead<P>,
        rows: Vec<(Seq, u32, Kind)>,
        more: bool,
    ) {
        let Some(end) = self.sweep else { return };
        let partition = &reading.partition;
        let (mut swept, mut looked) = (reading.after, if more { None } else { end.before() });
        for (seq, bytes, kind) in rows {
            let newest = reading.newest(seq, bytes, kind);
            if seq >= end {
                looked = seq.before();
                break;
            }
            // Stop at a stale entry of a hint that has become counted. Behind the sweep cursor, it
            // could later be mistaken for a dropped hint.
            if newest.1 != kind {
                looked = end.before();
                break;
            }
            if kind == Kind::Spare && !self.open.contains_key(&(partition.clone(), seq)) {
                let (bytes, kind) = newest;
                self.change(partition, |it| it.hold(bytes, kind));
                self.open
                    .insert((partition.clone(), seq), Open { bytes, kind, state: State::Waiting });
                self.waiting += 1;
            }
            swept = Some(seq);
        }
        self.change(partition, |it| {
            it.swept = it.swept.max(swept);
            it.looked = it.looked.max(looked);
        });
    }
}
