//! [`Target`]: one target's totals, in-memory hints and in-flight hints. `read` loads index
//! entries, `turn` schedules sends and backoff, and `sweep` drops expired hints while the target is
//! unavailable. Scheduling and rate limiting across targets are in `hints.rs`.

mod read;
mod sweep;
mod turn;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::time::Duration;

use crate::partition::{Partition, Totals};
use crate::{Config, Kind, Seq};

pub(crate) use read::ReadRequest;
pub(crate) use turn::Act;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Sent in this attempt; awaiting the response.
    Sent(u64),
    /// Being dropped; awaiting the response.
    Dropping,
    /// Failed, changed or found expired. Processed before any new entry.
    Waiting,
}

/// An in-memory hint that has been taken from the page.
#[derive(Clone, Copy, Debug)]
struct Open {
    bytes: u32,
    kind: Kind,
    state: State,
}

/// Entries of one partition that have been read but not yet processed.
#[derive(Clone, Debug)]
struct Page<P> {
    partition: P,
    rows: VecDeque<(Seq, u32, Kind)>,
    /// The last sequence number read.
    end: Seq,
}

/// An outstanding read.
#[derive(Clone, Debug)]
struct PendingRead<P> {
    partition: P,
    after: Option<Seq>,
    limit: usize,
    /// Whether the read is for a sweep rather than for replay.
    sweep: bool,
    /// A hint at or before `after` was recovered meanwhile, so the result must be discarded.
    stale: bool,
    /// Hints that a write has merged into since the read started. The read may return their old
    /// state.
    grown: BTreeMap<Seq, (u32, Kind)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Target<P> {
    up: bool,
    totals: Totals,
    partitions: BTreeMap<P, Partition>,
    open: BTreeMap<(P, Seq), Open>,
    /// Number of hints in `open` that are `Waiting`.
    waiting: usize,
    /// Hints that a sweep loaded, that turned out to be counted, and that were delivered before the
    /// replay cursor reached them. Reads may still return their entries.
    ahead: BTreeSet<(P, Seq)>,
    page: Option<Page<P>>,
    reading: Option<PendingRead<P>>,
    /// The bound of the current sweep: best-effort hints before it are dropped, even though the
    /// target is unavailable.
    sweep: Option<Seq>,
    /// End of the current backoff.
    paused_until: Duration,
    /// Number of consecutive failed attempts.
    failures: u32,
    /// Identifies the current attempt, so that hints that were in flight together count as one
    /// failure.
    attempt: u64,
}

impl<P: Ord + Clone> Target<P> {
    pub(crate) fn new() -> Self {
        Self {
            up: false,
            totals: Totals::default(),
            partitions: BTreeMap::new(),
            open: BTreeMap::new(),
            waiting: 0,
            ahead: BTreeSet::new(),
            page: None,
            reading: None,
            sweep: None,
            paused_until: Duration::ZERO,
            failures: 0,
            attempt: 0,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.up
    }

    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(crate) fn partitions_with_hints(&self) -> impl Iterator<Item = &P> {
        let partitions = self.partitions.iter();
        partitions.filter(|(_, partition)| partition.totals.count > 0).map(|(name, _)| name)
    }

    /// The oldest hint's sequence number, or a lower bound for it.
    pub(crate) fn oldest(&self) -> Option<Seq> {
        let open = self.open.keys().map(|(_, seq)| *seq).min();
        let page = self.page.as_ref().and_then(|page| page.rows.front()).map(|row| row.0);
        let unread = self.partitions.values().filter(|partition| partition.totals.unread());
        let unread = unread.map(|partition| Seq::after(partition.cursor)).min();
        [open, page, unread].into_iter().flatten().min()
    }

    pub(crate) fn take(&mut self, now: Duration, partition: P, seq: Seq, bytes: u32, kind: Kind) {
        self.partitions.entry(partition.clone()).or_insert_with(|| Partition::new(seq));
        self.change(&partition, |it| it.take(now, bytes, kind));
    }

    pub(crate) fn recover(&mut self, partition: P, seq: Seq, bytes: u32, kind: Kind) {
        let cursor =
            self.partitions.entry(partition.clone()).or_insert_with(|| Partition::new(seq)).cursor;
        if cursor >= Some(seq) {
            // The hint is behind the cursor, so rewind.
            self.invalidate_reads(&partition, seq);
        }
        self.change(&partition, |it| it.recover(seq, bytes, kind));
    }

    pub(crate) fn grew(
        &mut self,
        partition: &P,
        seq: Seq,
        before: (u32, Kind),
        after: (u32, Kind),
    ) {
        self.change(partition, |it| it.grew(before, after));
        let merge = |bytes: &mut u32, kind: &mut Kind| {
            *bytes = after.0;
            if after.1 == Kind::Owed {
                *kind = Kind::Owed;
            }
        };
        if let Some(open) = self.open.get_mut(&(partition.clone(), seq)) {
            merge(&mut open.bytes, &mut open.kind);
        }
        if let Some(page) = self.page.as_mut().filter(|page| page.partition == *partition)
            && let Ok(at) = page.rows.binary_search_by_key(&seq, |row| row.0)
        {
            let (_, bytes, kind) = &mut page.rows[at];
            merge(bytes, kind);
        }
        if let Some(reading) =
            self.reading.as_mut().filter(|reading| reading.partition == *partition)
        {
            reading.grew(seq, after);
        }
    }

    pub(crate) fn up(&mut self) {
        self.up = true;
        self.resume();
        self.failures = 0;
    }

    pub(crate) fn down(&mut self) {
        self.up = false;
        self.drop_page();
    }

    pub(crate) fn delivered(&mut self, config: &Config, partition: &P, seq: Seq) {
        let Some(open) = self.open.remove(&(partition.clone(), seq)) else { return };
        self.waiting -= usize::from(open.state == State::Waiting);
        if open.state != State::Dropping {
            self.failures = 0;
        }
        let ahead = open.kind == Kind::Owed
            && self.partitions.get(partition).is_some_and(|it| Some(seq) > it.cursor);
        if ahead && self.ahead.len() < config.in_flight.saturating_add(config.page) {
            self.ahead.insert((partition.clone(), seq));
        }
        self.change(partition, |it| it.gone(open.bytes, open.kind));
    }

    pub(crate) fn changed(&mut self, partition: &P, seq: Seq) {
        match self.on_response(partition, seq) {
            Some((State::Dropping, open)) => open.kind = Kind::Owed,
            Some(_) => self.failures = 0,
            None => {}
        }
    }

    pub(crate) fn failed(&mut self, now: Duration, config: &Config, partition: &P, seq: Seq) {
        match self.on_response(partition, seq).map(|(state, _)| state) {
            Some(State::Sent(attempt)) if attempt != self.attempt => {}
            Some(State::Dropping) => self.on_store_failure(now, config),
            Some(_) => self.pause(now, config),
            None => {}
        }
    }

    /// Moves an in-flight hint to `Waiting` after a response. Returns its previous state, or `None`
    /// if it was not in flight.
    fn on_response(&mut self, partition: &P, seq: Seq) -> Option<(State, &mut Open)> {
        let open = self
            .open
            .get_mut(&(partition.clone(), seq))
            .filter(|open| open.state != State::Waiting)?;
        let state = core::mem::replace(&mut open.state, State::Waiting);
        self.waiting += 1;
        Some((state, open))
    }

    /// Discards the unprocessed entries of the page. They will be read again.
    fn drop_page(&mut self) {
        if let Some(page) = self.page.take() {
            let rows = page.rows.len() as u64;
            self.change(&page.partition, |it| it.totals.held = it.totals.held.saturating_sub(rows));
        }
    }

    fn invalidate_reads(&mut self, partition: &P, seq: Seq) {
        if self.page.as_ref().is_some_and(|page| page.partition == *partition) {
            self.drop_page();
        }
        if let Some(reading) =
            self.reading.as_mut().filter(|reading| reading.partition == *partition)
        {
            reading.stale |= reading.after >= Some(seq);
        }
    }

    /// Updates a partition, if it exists, and the totals. Removes a partition without hints.
    fn change(&mut self, partition: &P, change: impl FnOnce(&mut Partition)) {
        let Some(it) = self.partitions.get_mut(partition) else { return };
        let before = it.totals;
        change(it);
        let mut after = it.totals;
        if after.count == 0 && after.uncounted == 0 {
            self.partitions.remove(partition);
            self.ahead.retain(|(of, _)| of != partition);
            after = Totals::default();
        }
        self.totals.replace(before, after);
    }
}

#[cfg(test)]
impl<P: Ord + Clone + core::fmt::Debug> Target<P> {
    pub(crate) fn assert_consistent(&self, config: &Config) {
        let mut totals = Totals::default();
        for (partition, it) in &self.partitions {
            let open = self.open.keys().filter(|(of, _)| of == partition).count();
            let page = self
                .page
                .as_ref()
                .filter(|page| page.partition == *partition)
                .map_or(0, |page| page.rows.len());
            assert_eq!(it.totals.held, (open + page) as u64, "{partition:?} of {self:?}");
            assert!(
                it.totals.held <= it.totals.count && it.totals.owed <= it.totals.count,
                "{partition:?} of {self:?}"
            );
            totals.replace(Totals::default(), it.totals);
        }
        assert_eq!(totals, self.totals);
        let waiting = self.open.values().filter(|open| open.state == State::Waiting).count();
        assert_eq!(waiting, self.waiting);
        let page = self.page.as_ref().map_or(0, |page| page.rows.len());
        assert!(self.open.len() + page <= config.in_flight + config.page);
        assert!(self.ahead.len() <= config.in_flight + config.page);
        assert!(self.reading.as_ref().is_none_or(|reading| reading.grown.len() <= config.page));
    }
}
