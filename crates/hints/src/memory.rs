//! [`MemoryStore`]: a hint store in memory, and the reference for a caller of [`Hints`].
//!
//! It holds the records, and executes reads and drops. Sending is left to its own caller.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::ops::Bound::{Excluded, Included};
use core::time::Duration;

use crate::{Config, Effect, Hints, Input, Kind, Seq, Taken};

#[cfg(test)]
mod tests;

/// The missed writes to one key, as a [`MemoryStore`] holds them.
pub trait Record: Clone {
    /// Merges a further write to the same key into this record, for example by keeping the higher
    /// version.
    fn merge(&mut self, other: Self);

    /// The size that counts towards [`Config::bytes`] and the replay rate. Include the key and any
    /// overhead that should count. 0 is treated as 1.
    fn bytes(&self) -> u32;
}

/// Identifies one attempt to deliver a hint, within one [`MemoryStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryId(u64);

/// A hint to send to its target.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery<T, P, K, R> {
    /// Pass this to [`MemoryStore::delivered`] or [`MemoryStore::failed`].
    pub id: DeliveryId,
    /// The replica that has missed the write.
    pub target: T,
    /// The partition of the key.
    pub partition: P,
    /// The key that was written.
    pub key: K,
    /// All missed writes to the key, merged.
    pub record: R,
}

#[derive(Clone, Debug)]
struct Entry<K, R> {
    key: K,
    record: R,
    bytes: u32,
    kind: Kind,
    /// A write was merged in since the hint was last handed out.
    changed: bool,
}

/// Hinted handoff with the hints in memory. **They are lost with the process**, so a
/// [`Kind::Owed`] hint here is weaker than a write to a durable replica.
///
/// `T` identifies a target, `P` a partition (`()` if there are none) and `K` a key. Since nothing
/// survives a restart, one monotonic clock serves for both timers and ages: `now` is the time since
/// an epoch of the caller's choice, and so is [`Seq::unix_ms`] in the summaries.
///
/// After any other call, and at [`next_timeout`](MemoryStore::next_timeout), call
/// [`next_delivery`](MemoryStore::next_delivery) until it returns `None`. The crate's README has a
/// complete program.
#[derive(Clone, Debug)]
pub struct MemoryStore<T, P, K, R> {
    hints: Hints<T, P>,
    /// The latest time passed in.
    now: Duration,
    entries: BTreeMap<(T, P, Seq), Entry<K, R>>,
    by_key: BTreeMap<(T, P, K), Seq>,
    /// Sends that have not been handed out yet. Together with `sent`, at most
    /// [`Config::in_flight`] per target.
    ready: VecDeque<(T, P, Seq)>,
    sent: BTreeMap<DeliveryId, (T, P, Seq)>,
    next_id: u64,
}

impl<T, P, K, R> MemoryStore<T, P, K, R>
where
    T: Ord + Clone + Debug,
    P: Ord + Clone + Debug,
    K: Ord + Clone,
    R: Record,
{
    /// Creates an empty store. All targets are initially down.
    pub fn new(config: Config) -> Self {
        Self {
            hints: Hints::new(config),
            now: Duration::ZERO,
            entries: BTreeMap::new(),
            by_key: BTreeMap::new(),
            ready: VecDeque::new(),
            sent: BTreeMap::new(),
            next_id: 0,
        }
    }

    /// Stores a write that `target` has missed. Returns `false` if the store is full.
    ///
    /// A write to a key that has a hint is merged into it, even beyond the size limit. The hint
    /// keeps its age, and is counted if any of its writes is.
    #[must_use = "a rejected hint must not count towards the write quorum"]
    pub fn insert(
        &mut self,
        now: Duration,
        target: T,
        partition: P,
        key: K,
        record: R,
        kind: Kind,
    ) -> bool {
        let (now_ms, name) = (self.advance(now), (target.clone(), partition.clone(), key));
        if let Some(&seq) = self.by_key.get(&name) {
            let entry = self.entries.get_mut(&(target, partition, seq));
            let entry = entry.expect("every indexed key has an entry");
            let before = (entry.bytes, entry.kind);
            entry.record.merge(record);
            entry.bytes = entry.record.bytes().max(1);
            entry.changed = true;
            if kind == Kind::Owed {
                entry.kind = kind;
            }
            self.hints.grew(&name.0, &name.1, seq, before, (entry.bytes, entry.kind));
            return true;
        }
        let bytes = record.bytes().max(1);
        let taken = self.hints.take(now_ms, target.clone(), partition.clone(), bytes, kind);
        let Taken::New(seq) = taken else { return false };
        let entry = Entry { key: name.2.clone(), record, bytes, kind, changed: false };
        self.entries.insert((target, partition, seq), entry);
        self.by_key.insert(name, seq);
        true
    }

    /// Reports that a target has become reachable, which starts its replay and ends any backoff.
    pub fn up(&mut self, now: Duration, target: T) {
        self.handle(now, Input::Up(target));
    }

    /// Reports that a target is unreachable. Its outstanding deliveries count as failed, and later
    /// responses to them are ignored.
    pub fn down(&mut self, now: Duration, target: T) {
        let outstanding = self.cancel(&target);
        self.handle(now, Input::Down(target));
        for (target, partition, seq) in outstanding {
            self.handle(now, Input::Failed { target, partition, seq });
        }
    }

    /// Removes a target permanently, and returns its hints. Hand the counted ones to the new owners
    /// of their keys. Costs O(hints).
    #[must_use = "acknowledged writes depend on the counted hints"]
    pub fn forget(&mut self, now: Duration, target: T) -> Vec<(P, K, R, Kind)> {
        self.cancel(&target);
        self.by_key.retain(|(of, ..), _| *of != target);
        let removed = self.entries.extract_if(.., |(of, ..), _| *of == target);
        let removed =
            removed.map(|((_, partition, _), it)| (partition, it.key, it.record, it.kind));
        let removed = removed.collect();
        self.handle(now, Input::Forgotten(target));
        removed
    }

    /// Does the work that is due, such as dropping expired hints, and returns the next hint to
    /// send. The hint stays in flight until its result is reported or its target goes down.
    pub fn next_delivery(&mut self, now: Duration) -> Option<Delivery<T, P, K, R>> {
        let (now_ms, mut effects) = (self.advance(now), VecDeque::new());
        self.hints.handle_timeout(self.now, now_ms, &mut effects);
        self.execute(now_ms, effects);
        let hint = self.ready.pop_front()?;
        let entry = self.entries.get_mut(&hint).expect("a hint in flight is stored");
        entry.changed = false;
        let (id, key, record) = (DeliveryId(self.next_id), entry.key.clone(), entry.record.clone());
        self.next_id += 1;
        self.sent.insert(id, hint.clone());
        Some(Delivery { id, target: hint.0, partition: hint.1, key, record })
    }

    /// Reports that a delivery is durable on its target. The hint is deleted, or sent again if a
    /// write was merged into it meanwhile. Only the first result of a delivery counts.
    pub fn delivered(&mut self, now: Duration, id: DeliveryId) {
        let Some(hint) = self.sent.remove(&id) else { return };
        let input = self.remove_unless(hint, |entry| entry.changed);
        self.handle(now, input);
    }

    /// Reports that a delivery failed or timed out. It is retried after a backoff.
    pub fn failed(&mut self, now: Duration, id: DeliveryId) {
        let Some((target, partition, seq)) = self.sent.remove(&id) else { return };
        self.handle(now, Input::Failed { target, partition, seq });
    }

    /// When to call [`next_delivery`](MemoryStore::next_delivery), possibly immediately, or `None`
    /// if no timer is needed.
    pub fn next_timeout(&self) -> Option<Duration> {
        if self.ready.is_empty() { self.hints.next_timeout() } else { Some(self.now) }
    }

    /// The (target, partition) pairs that need anti-entropy repair: see [`Hints::take_dirty`].
    pub fn take_dirty(&mut self) -> Vec<(T, P)> {
        self.hints.take_dirty()
    }

    /// The stored hints by target and partition, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (&T, &P, &K, &R, Kind)> {
        let entries = self.entries.iter();
        entries
            .map(|((target, partition, _), it)| (target, partition, &it.key, &it.record, it.kind))
    }

    /// The state machine, for its statistics.
    pub fn hints(&self) -> &Hints<T, P> {
        &self.hints
    }

    /// Moves the clock forward, and returns it in milliseconds.
    fn advance(&mut self, now: Duration) -> u64 {
        self.now = self.now.max(now);
        u64::try_from(self.now.as_millis()).unwrap_or(u64::MAX)
    }

    fn handle(&mut self, now: Duration, input: Input<T, P>) {
        let (now_ms, mut effects) = (self.advance(now), VecDeque::new());
        self.hints.handle(self.now, now_ms, input, &mut effects);
        self.execute(now_ms, effects);
    }

    /// Executes the effects, and those that follow from the responses.
    fn execute(&mut self, now_ms: u64, mut effects: VecDeque<Effect<T, P>>) {
        while let Some(effect) = effects.pop_front() {
            let response = match effect {
                Effect::Read { target, partition, after, limit } => {
                    self.page(target, partition, after, limit)
                }
                Effect::Drop { target, partition, seq } => {
                    self.remove_unless((target, partition, seq), |entry| entry.kind == Kind::Owed)
                }
                Effect::Send { target, partition, seq } => {
                    self.ready.push_back((target, partition, seq));
                    continue;
                }
            };
            self.hints.handle(self.now, now_ms, response, &mut effects);
        }
    }

    fn page(&self, target: T, partition: P, after: Option<Seq>, limit: usize) -> Input<T, P> {
        let at = |seq| (target.clone(), partition.clone(), seq);
        let start = after.map_or_else(|| Included(at(Seq(0))), |seq| Excluded(at(seq)));
        let range = self.entries.range((start, Included(at(Seq(u64::MAX)))));
        let mut range = range.map(|((.., seq), entry)| (*seq, entry.bytes, entry.kind));
        let rows = range.by_ref().take(limit).collect();
        let more = range.next().is_some();
        Input::Page { target, partition, rows, more }
    }

    /// Deletes a hint unless it must be kept, and returns the response to its effect.
    fn remove_unless(&mut self, hint: (T, P, Seq), keep: fn(&Entry<K, R>) -> bool) -> Input<T, P> {
        let (target, partition, seq) = hint.clone();
        if self.entries.get(&hint).is_some_and(keep) {
            return Input::Changed { target, partition, seq };
        }
        if let Some(entry) = self.entries.remove(&hint) {
            self.by_key.remove(&(hint.0, hint.1, entry.key));
        }
        Input::Delivered { target, partition, seq }
    }

    /// Removes and returns a target's outstanding sends.
    fn cancel(&mut self, target: &T) -> Vec<(T, P, Seq)> {
        let (mut cancelled, others): (Vec<_>, Vec<_>) =
            self.ready.drain(..).partition(|(of, ..)| of == target);
        self.ready = others.into();
        cancelled.extend(self.sent.extract_if(.., |_, (of, ..)| of == target).map(|(_, it)| it));
        cancelled
    }
}
