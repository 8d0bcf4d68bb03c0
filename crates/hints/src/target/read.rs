//! Reads a target's index for replay: selects the next partition, and processes each page.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Page, PendingRead, Target};
use crate::partition::Totals;
use crate::{Config, Kind, Seq};

/// A read to issue.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest<P> {
    pub(crate) partition: P,
    pub(crate) after: Option<Seq>,
    pub(crate) limit: usize,
}

impl<P> PendingRead<P> {
    pub(super) fn grew(&mut self, seq: Seq, after: (u32, Kind)) {
        if Some(seq) > self.after {
            self.grown.insert(seq, after);
            // A page holds only the first `limit` entries, so later ones need not be tracked.
            if self.grown.len() > self.limit {
                self.grown.pop_last();
            }
        }
    }

    /// Sanitises a page: keeps only ascending entries after `after`, up to the limit. `more` is
    /// cleared for an empty page, so that reading always makes progress.
    fn sanitise(&self, rows: Vec<(Seq, u32, Kind)>, more: bool) -> (Vec<(Seq, u32, Kind)>, bool) {
        let (mut last, mut kept, asked) = (self.after, Vec::new(), rows.len());
        for row in rows.into_iter().take(self.limit) {
            if Some(row.0) > last {
                last = Some(row.0);
                kept.push(row);
            }
        }
        let more = (more || asked > self.limit) && !kept.is_empty();
        (kept, more)
    }
}

impl<P: Ord + Clone> Target<P> {
    /// Starts the next read once the previous page is consumed, on the partition with the oldest
    /// unread hint.
    pub(crate) fn next_read(&mut self, now: Duration, config: &Config) -> Option<ReadRequest<P>> {
        if !self.is_ready(now) {
            return self.next_sweep(config);
        }
        // Replay drops expired hints itself, so no sweep is needed.
        self.sweep = None;
        let has_capacity = self.page.is_none() && self.open.len() < config.in_flight;
        if self.reading.is_some() || !has_capacity || !self.totals.unread() {
            return None;
        }
        let readable =
            self.partitions.iter().filter(|(_, it)| it.readable_at().is_some_and(|at| at <= now));
        let (partition, it) = readable.min_by_key(|(_, it)| it.cursor)?;
        let request =
            ReadRequest { partition: partition.clone(), after: it.cursor, limit: config.page };
        self.reads(&request, false);
        Some(request)
    }

    pub(crate) fn page(
        &mut self,
        now: Duration,
        config: &Config,
        partition: &P,
        rows: Vec<(Seq, u32, Kind)>,
        more: bool,
    ) {
        let Some(reading) = self.answered(partition) else { return };
        if reading.stale || !self.partitions.contains_key(partition) {
            return;
        }
        let (rows, more) = reading.sanitise(rows, more);
        if reading.sweep {
            self.swept(&reading, rows, more);
        } else if self.up {
            self.deliver(now, config, &reading, rows, more);
        }
    }

    pub(crate) fn page_failed(&mut self, now: Duration, config: &Config, partition: &P) {
        if self.answered(partition).is_some() {
            self.on_store_failure(now, config);
        }
    }

    pub(super) fn reads(&mut self, request: &ReadRequest<P>, sweep: bool) {
        let ReadRequest { partition, after, limit } = request.clone();
        self.reading = Some(PendingRead {
            partition,
            after,
            limit,
            sweep,
            stale: false,
            grown: Default::default(),
        });
    }

    fn answered(&mut self, partition: &P) -> Option<PendingRead<P>> {
        self.reading.take_if(|reading| reading.partition == *partition)
    }

    fn deliver(
        &mut self,
        now: Duration,
        config: &Config,
        reading: &PendingRead<P>,
        rows: Vec<(Seq, u32, Kind)>,
        more: bool,
    ) {
        let partition = &reading.partition;
        let swept = self.partitions.get(partition).and_then(|it| it.swept);
        let end = rows.last().map(|row| row.0);
        let mut queue = VecDeque::with_capacity(rows.len());
        for (seq, bytes, kind) in rows {
            let (bytes, kind) = reading.newest(seq, bytes, kind);
            // A best-effort entry behind the sweep cursor was dropped, and is being deleted.
            let dropped = kind == Kind::Spare && Some(seq) <= swept;
            let hint_id = (partition.clone(), seq);
            if !dropped && !self.open.contains_key(&hint_id) && !self.ahead.contains(&hint_id) {
                self.change(partition, |it| it.hold(bytes, kind));
                queue.push_back((seq, bytes, kind));
            }
        }
        self.ahead.retain(|(of, seq)| of != partition || Some(*seq) > end);
        let held = queue.iter().map(|row| (row.1, row.2));
        let open =
            self.open.range((partition.clone(), Seq(0))..=(partition.clone(), Seq(u64::MAX)));
        let held = held.chain(open.map(|(_, open)| (open.bytes, open.kind)));
        let mut totals = Totals::default();
        for (bytes, kind) in held {
            totals.hold(bytes, kind);
        }
        self.change(partition, |it| {
            if queue.is_empty() {
                it.cursor = it.cursor.max(end);
            }
            if more {
                it.totals.uncounted = u64::from(it.totals.count == it.totals.held);
            } else {
                it.ended(now, config.retry_after, || totals);
            }
        });
        if let Some(end) = end.filter(|_| !queue.is_empty()) {
            self.page = Some(Page { partition: partition.clone(), rows: queue, end });
        }
    }
}

impl<P> PendingRead<P> {
    /// Returns an entry's current size and kind. A counted hint stays counted.
    pub(super) fn newest(&self, seq: Seq, bytes: u32, kind: Kind) -> (u32, Kind) {
        let (bytes, grown) = self.grown.get(&seq).copied().unwrap_or((bytes, kind));
        (bytes, if kind == Kind::Owed { kind } else { grown })
    }
}
