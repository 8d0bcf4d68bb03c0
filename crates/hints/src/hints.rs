//! [`Hints`]: all hints on one node. Handles admission, sequence numbers, totals, rate limiting,
//! round-robin scheduling of targets, and starting sweeps. Per-target state is in `target`.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;

use crate::bucket::Bucket;
use crate::partition::Totals;
use crate::target::{Act, ReadRequest, Target};
use crate::{Config, Effect, Input, Kind, Seq, Summary, Taken};

/// Interval between sweeps for expired best-effort hints.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The hints that one node stores for others (Dynamo, section 4.6).
///
/// `T` identifies a target and `P` a partition. The caller stores the hints. For each (target,
/// partition, key), it keeps a *content entry* with the merged record, and an *index entry* that
/// points to the key and whose own key ends in the hint's [`Seq`]. The index therefore sorts oldest
/// first. A further write to the key merges into the content entry instead of creating a hint (see
/// [`grew`](Hints::grew)).
///
/// **Order.** For each page, the target's partition with the oldest hint is read first, oldest hint
/// first. Failed hints are retried before new ones.
///
/// **Progress.** While a target is up and has hints, a hint is in flight, a read is outstanding, or
/// [`next_timeout`](Hints::next_timeout) returns the time at which replay resumes.
///
/// Memory holds counters for each (target, partition) with hints, and at most `in_flight + page`
/// sequence numbers per target (rarely twice as many). An input costs at least O(targets), plus
/// O(partitions of a target) when the next partition to read is chosen.
///
/// ```
/// use core::time::Duration;
/// use kvorum_hints::{Config, Effect, Hints, Input, Kind, Taken};
///
/// let mut hints = Hints::new(Config { bytes: 100, ..Config::default() });
/// let Taken::New(_) = hints.take(1, "b", 7, 60, Kind::Owed) else { panic!("the hint fits") };
/// // This hint does not fit, so partition 8 needs anti-entropy repair on the target.
/// assert_eq!(hints.take(1, "b", 8, 60, Kind::Spare), Taken::Refused);
/// assert_eq!(hints.take_dirty(), [("b", 8)]);
/// ```
#[derive(Clone, Debug)]
pub struct Hints<T, P> {
    config: Config,
    /// The latest time passed in.
    now: Duration,
    last: Option<Seq>,
    totals: Totals,
    targets: BTreeMap<T, Target<P>>,
    dirty: BTreeSet<(T, P)>,
    bucket: Bucket,
    /// The target that was served last, for round-robin scheduling.
    last_target: Option<T>,
    swept_at: Option<Duration>,
    /// A target that is up has changed, so the next timeout is due immediately.
    poll_now: bool,
}

impl<T: Ord + Clone + Debug, P: Ord + Clone + Debug> Hints<T, P> {
    /// Creates an instance with no hints. All targets are initially down.
    pub fn new(config: Config) -> Self {
        let config = config.clamped();
        Self {
            config,
            now: Duration::ZERO,
            last: None,
            totals: Totals::default(),
            targets: BTreeMap::new(),
            dirty: BTreeSet::new(),
            bucket: Bucket::full(config.bytes_per_second),
            last_target: None,
            swept_at: None,
            poll_now: false,
        }
    }

    /// Decides whether to accept a new hint of `bytes` bytes, including its keys and entries, and
    /// assigns its sequence number.
    ///
    /// An accepted hint is counted immediately, and the caller must store hints in sequence order.
    /// Rejecting a best-effort hint marks (target, partition) dirty. A rejected counted hint must
    /// not count towards W.
    pub fn take(&mut self, unix_ms: u64, target: T, partition: P, bytes: u32, kind: Kind) -> Taken {
        let fits = self.totals.bytes.saturating_add(u64::from(bytes)) <= self.config.bytes;
        // After the clock has jumped forward and back, sequence numbers are dated in the future, so
        // a best-effort hint would not expire in time.
        let max_age = u64::try_from(self.config.max_age.as_millis()).unwrap_or(u64::MAX);
        let will_expire = kind == Kind::Owed
            || self.last.is_none_or(|last| last.unix_ms() <= unix_ms.saturating_add(max_age));
        let Some(seq) = Seq::next(self.last, unix_ms).filter(|_| fits && will_expire) else {
            if kind == Kind::Spare {
                self.dirty.insert((target, partition));
            }
            return Taken::Refused;
        };
        self.last = Some(seq);
        let now = self.now;
        self.entry(target, |it| it.take(now, partition, seq, bytes, kind));
        Taken::New(seq)
    }

    /// Records that a further write was merged into a stored hint, given the hint's size and kind
    /// before and after.
    ///
    /// This is never rejected, so [`bytes`](Hints::bytes) may exceed the limit, in which case new
    /// hints are rejected. A counted hint stays counted regardless of `after`. Once a hint was
    /// reported as [`Input::Delivered`], a further write is a new hint.
    pub fn grew(
        &mut self,
        target: &T,
        partition: &P,
        seq: Seq,
        before: (u32, Kind),
        after: (u32, Kind),
    ) {
        self.change(target, |it| it.grew(partition, seq, before, after));
    }

    /// Handles an input, and appends the resulting effects to `out`.
    ///
    /// Invalid input is ignored: unsolicited or duplicate responses, targets or partitions without
    /// hints, and entries that are out of order.
    pub fn handle(
        &mut self,
        now: Duration,
        unix_ms: u64,
        input: Input<T, P>,
        out: &mut impl Extend<Effect<T, P>>,
    ) {
        self.now = self.now.max(now);
        let (now, config) = (self.now, self.config);
        match input {
            Input::Recovered { target, partition, seq, bytes, kind } => {
                self.last = self.last.max(Some(seq));
                self.entry(target, |it| it.recover(partition, seq, bytes, kind));
            }
            Input::Up(target) => self.entry(target, Target::up),
            Input::Down(target) => self.change(&target, Target::down),
            Input::Forgotten(target) => self.forget(&target),
            Input::Page { target, partition, rows, more } => {
                self.change(&target, |it| it.page(now, &config, &partition, rows, more));
            }
            Input::PageFailed { target, partition } => {
                self.change(&target, |it| it.page_failed(now, &config, &partition));
            }
            Input::Delivered { target, partition, seq } => {
                self.change(&target, |it| it.delivered(&config, &partition, seq));
            }
            Input::Changed { target, partition, seq } => {
                self.change(&target, |it| it.changed(&partition, seq));
            }
            Input::Failed { target, partition, seq } => {
                self.change(&target, |it| it.failed(now, &config, &partition, seq));
            }
        }
        self.poll(unix_ms, out);
    }

    /// Appends the effects that are due by `now`. An early call has no effect.
    pub fn handle_timeout(
        &mut self,
        now: Duration,
        unix_ms: u64,
        out: &mut impl Extend<Effect<T, P>>,
    ) {
        self.now = self.now.max(now);
        self.poll(unix_ms, out);
    }

    /// Returns when to call [`handle_timeout`](Hints::handle_timeout), possibly immediately, or
    /// `None` if no timer is needed. [`take`](Hints::take) can move it earlier. Costs as much as an
    /// input.
    pub fn next_timeout(&self) -> Option<Duration> {
        let poll_now = self.poll_now.then_some(self.now);
        let sweep = (self.totals.spare() > 0).then(|| self.next_sweep().unwrap_or(self.now));
        let throttled = self.targets.values().any(|it| it.has_next(self.now, &self.config));
        let throttled = throttled.then(|| self.bucket.allows_at());
        let targets = self.targets.values().filter_map(|it| it.wakes_at(self.now)).min();
        [poll_now, sweep, throttled, targets].into_iter().flatten().min()
    }

    /// Summarises each target that has hints, in target order. Costs O(partitions) per target.
    pub fn summaries(&self) -> impl Iterator<Item = Summary<T>> {
        let with_any = self.targets.iter().filter(|(_, it)| it.totals().count > 0);
        with_any.map(|(target, it)| {
            let Totals { count, bytes, owed, .. } = *it.totals();
            Summary { target: target.clone(), count, bytes, owed, oldest: it.oldest() }
        })
    }

    /// The partitions that have hints, once for each target.
    pub fn partitions(&self) -> impl Iterator<Item = &P> {
        self.targets.values().flat_map(Target::partitions_with_hints)
    }

    /// Total size of all hints.
    pub fn bytes(&self) -> u64 {
        self.totals.bytes
    }

    /// Total number of hints.
    pub fn len(&self) -> u64 {
        self.totals.count
    }

    /// Whether there are no hints.
    pub fn is_empty(&self) -> bool {
        self.totals.count == 0
    }

    /// Returns the (target, partition) pairs that became dirty since the last call, sorted and
    /// deduplicated. Dirty means that a best-effort hint was rejected or dropped, so the target is
    /// missing a write until anti-entropy repairs it.
    pub fn take_dirty(&mut self) -> Vec<(T, P)> {
        core::mem::take(&mut self.dirty).into_iter().collect()
    }

    fn poll(&mut self, unix_ms: u64, out: &mut impl Extend<Effect<T, P>>) {
        let (now, config, end) = (self.now, self.config, self.config.expired_before(unix_ms));
        self.poll_now = false;
        if self.totals.spare() > 0 && self.next_sweep().is_none_or(|at| at <= now) {
            self.swept_at = Some(now);
            self.targets.values_mut().for_each(|it| it.start_sweep(end));
        }
        for (target, it) in &mut self.targets {
            let before = *it.totals();
            while let Some((partition, seq)) = it.next_drop() {
                self.dirty.insert((target.clone(), partition.clone()));
                out.extend([Effect::Drop { target: target.clone(), partition, seq }]);
            }
            let read = it.next_read(now, &config);
            out.extend(read.map(|read| to_read(target, read)));
            self.totals.replace(before, *it.totals());
        }
        while self.bucket.allows(now) {
            let Some(target) = self.next_target() else { break };
            let Some(it) = self.targets.get_mut(&target) else { break };
            let Some((partition, seq, act)) = it.next_hint(end) else { break };
            self.last_target = Some(target.clone());
            out.extend([match act {
                Act::Send(bytes) => {
                    self.bucket.take(now, bytes);
                    Effect::Send { target: target.clone(), partition, seq }
                }
                Act::Drop => {
                    self.dirty.insert((target.clone(), partition.clone()));
                    Effect::Drop { target: target.clone(), partition, seq }
                }
            }]);
            let read = it.next_read(now, &config);
            out.extend(read.map(|read| to_read(&target, read)));
        }
    }

    /// Returns the next target, in round-robin order, that has a hint to send.
    fn next_target(&self) -> Option<T> {
        let mut behind =
            self.last_target.as_ref().map(|turn| self.targets.range((Excluded(turn), Unbounded)));
        let behind = behind.iter_mut().flatten();
        let mut circle = behind.chain(&self.targets);
        circle.find(|(_, it)| it.has_next(self.now, &self.config)).map(|(target, _)| target.clone())
    }

    fn next_sweep(&self) -> Option<Duration> {
        self.swept_at.map(|at| at.saturating_add(SWEEP_INTERVAL))
    }

    fn forget(&mut self, target: &T) {
        if let Some(it) = self.targets.remove(target) {
            self.totals.replace(*it.totals(), Totals::default());
        }
        self.dirty.retain(|(dirty, _)| dirty != target);
    }

    fn entry(&mut self, target: T, change: impl FnOnce(&mut Target<P>)) {
        self.targets.entry(target.clone()).or_insert_with(Target::new);
        self.change(&target, change);
    }

    /// Updates a target, if it exists, and the totals. Removes a target that is down and has no
    /// hints.
    fn change(&mut self, target: &T, change: impl FnOnce(&mut Target<P>)) {
        let Some(it) = self.targets.get_mut(target) else { return };
        let before = *it.totals();
        change(it);
        self.totals.replace(before, *it.totals());
        self.poll_now |= it.is_up();
        if it.totals().count == 0 && !it.totals().unread() && !it.is_up() {
            self.targets.remove(target);
        }
    }
}

#[cfg(test)]
impl<T: Ord + Clone + Debug, P: Ord + Clone + Debug> Hints<T, P> {
    /// Asserts that the totals match their parts and that the memory bounds hold.
    pub(crate) fn assert_consistent(&self) {
        let mut totals = Totals::default();
        for it in self.targets.values() {
            it.assert_consistent(&self.config);
            totals.replace(Totals::default(), *it.totals());
        }
        assert_eq!(totals, self.totals);
    }
}

fn to_read<T: Clone, P>(target: &T, request: ReadRequest<P>) -> Effect<T, P> {
    let ReadRequest { partition, after, limit } = request;
    Effect::Read { target: target.clone(), partition, after, limit }
}
