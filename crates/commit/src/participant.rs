//! A site's locks, and the requests that wait for them.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use crate::{Claim, CorruptRecord, Mode, Requester, Span, TransactionId, Vote, Waiter};

/// The locks of one site, for one epoch.
#[derive(Clone, Debug, Default)]
pub struct Participant {
    epoch: u64,
    /// The last number of a vote or a waiter.
    last_number: u64,
    intents: BTreeMap<TransactionId, Intent>,
    by_key: BTreeMap<Bytes, Vec<TransactionId>>,
    with_spans: BTreeSet<TransactionId>,
    waiting: BTreeMap<Waiter, Waiting>,
    /// Whether a lock or a waiter has gone since the last [`Self::take_ready`].
    has_changed: bool,
}

/// The locks of one transaction.
#[derive(Clone, Debug)]
struct Intent {
    vote: Vote,
    age: u64,
    claim: Claim,
    since: Duration,
}

#[derive(Clone, Debug)]
struct Waiting {
    requester: Requester,
    claim: Claim,
    /// The intents that have to end first, whatever their keys.
    writers: Vec<TransactionId>,
    is_woken: bool,
}

/// The result of [`Participant::lock`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Grant {
    /// For the coordinator. It stays the same while the intent stands.
    pub vote: Vote,
    /// If set, it replaces the transaction's earlier record, and must be durable before the vote
    /// is sent.
    pub record: Option<Bytes>,
}

#[derive(Message)]
struct IntentRecord {
    #[prost(message, required, tag = "1")]
    transaction: TransactionId,
    #[prost(message, required, tag = "2")]
    vote: Vote,
    #[prost(uint64, tag = "3")]
    age: u64,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    keys: Vec<Bytes>,
    #[prost(message, repeated, tag = "5")]
    spans: Vec<SpanRecord>,
}

/// A [`Span`] as it is stored. Deriving `Message` for that type would give it a public getter that
/// reports a missing end as the empty key.
#[derive(Message)]
struct SpanRecord {
    #[prost(bytes = "bytes", tag = "1")]
    start: Bytes,
    #[prost(bytes = "bytes", optional, tag = "2")]
    end: Option<Bytes>,
}

impl Participant {
    /// A site without locks. The epoch must be above all its earlier ones.
    #[must_use]
    pub fn new(epoch: u64) -> Self {
        Self { epoch, ..Self::default() }
    }

    /// Takes the [record](Grant::record) of an intent from an earlier epoch.
    ///
    /// # Errors
    /// It cannot be decoded.
    pub fn restore(&mut self, record: Bytes, now: Duration) -> Result<(), CorruptRecord> {
        let IntentRecord { transaction, vote, age, keys, spans } =
            IntentRecord::decode(record).map_err(CorruptRecord)?;
        let spans =
            spans.into_iter().map(|SpanRecord { start, end }| Span { start, end }).collect();
        let mode = Mode::Exclusive;
        self.intents.insert(transaction, Intent { vote, age, claim: Claim::new(mode), since: now });
        self.extend(transaction, Claim { mode, keys: keys.into_iter().collect(), spans });
        Ok(())
    }

    /// Whether another transaction than `own` has locked a key against an access in this mode.
    #[must_use]
    pub fn is_locked(&self, key: &[u8], mode: Mode, own: Option<TransactionId>) -> bool {
        if self.intents.is_empty() {
            return false;
        }
        let of_key = self.by_key.get(key).into_iter().flatten();
        of_key.chain(&self.with_spans).any(|holder| {
            let held = &self.intents[holder].claim;
            Some(*holder) != own && held.mode.excludes(mode) && held.covers(key)
        })
    }

    /// The same for all keys and spans of a claim.
    #[must_use]
    pub fn conflicts(&self, claim: &Claim, own: Option<TransactionId>) -> bool {
        self.rivals(claim, own).next().is_some()
    }

    /// Whether some transaction has an exclusive lock on a span that overlaps this one.
    #[must_use]
    pub fn has_exclusive_span(&self, span: &Span) -> bool {
        self.with_spans.iter().any(|holder| {
            let held = &self.intents[holder].claim;
            held.mode == Mode::Exclusive && held.spans.iter().any(|own| own.overlaps(span))
        })
    }

    /// Whether a transaction has locked a key.
    #[must_use]
    pub fn holds(&self, transaction: TransactionId, key: &[u8]) -> bool {
        self.intents.get(&transaction).is_some_and(|intent| intent.claim.covers(key))
    }

    /// Whether a transaction may lock now: nothing is locked against it, and no older request
    /// waits for the same keys.
    #[must_use]
    pub fn may_lock(&self, requester: Requester, claim: &Claim) -> bool {
        let added = self.not_yet_held(requester, claim);
        !self.conflicts(&added, requester.transaction) && !self.is_reserved(requester, &added)
    }

    /// Adds to a transaction's intent, or creates one. Repeating it changes nothing.
    ///
    /// # Panics
    /// The requester is no transaction, or the claim [conflicts](Self::conflicts).
    pub fn lock(&mut self, requester: Requester, claim: Claim, now: Duration) -> Grant {
        let mut grant = self.lock_more(requester, claim, now);
        if let Some(transaction) = requester.transaction.filter(|_| grant.record.is_some()) {
            grant.record = Some(self.record_of(transaction, &self.intents[&transaction].claim));
        }
        grant
    }

    /// Like [`lock`](Self::lock), but the record has only the new locks, and must be appended to
    /// the bytes of the intent's earlier record. A transaction with many requests then logs each
    /// lock once.
    ///
    /// # Panics
    /// As for `lock`.
    pub fn lock_more(&mut self, requester: Requester, claim: Claim, now: Duration) -> Grant {
        let transaction = requester.transaction.expect("only a transaction takes locks");
        assert!(!self.conflicts(&claim, Some(transaction)), "locks never conflict");
        let added = self.not_yet_held(requester, &claim);
        let is_changed = !added.is_empty() || !self.intents.contains_key(&transaction);
        self.intents.entry(transaction).or_insert_with(|| {
            self.last_number += 1;
            let vote = Vote { epoch: self.epoch, number: self.last_number };
            Intent { vote, age: requester.age, claim: Claim::new(claim.mode), since: now }
        });
        let mut record = None;
        // A transaction that writes relies on its locks until it is resolved. One that reads finds
        // out at its end whether they were lost.
        if is_changed && claim.mode == Mode::Exclusive {
            record = Some(self.record_of(transaction, &added));
        }
        self.extend(transaction, added);
        Grant { vote: self.intents[&transaction].vote, record }
    }

    /// Encodes locks of an intent. Protobuf decodes several such records in a row as their union.
    fn record_of(&self, transaction: TransactionId, claim: &Claim) -> Bytes {
        let Intent { vote, age, .. } = self.intents[&transaction];
        let keys = claim.keys.iter().cloned().collect();
        let spans = claim.spans.iter().cloned();
        let spans = spans.map(|Span { start, end }| SpanRecord { start, end }).collect();
        IntentRecord { transaction, vote, age, keys, spans }.encode_to_vec().into()
    }

    /// Whether the intent that gave this vote is still here. Writes may be applied only then.
    #[must_use]
    pub fn stands(&self, transaction: TransactionId, vote: Vote) -> bool {
        self.intents.get(&transaction).is_some_and(|intent| intent.vote == vote)
    }

    /// Drops a transaction's intent, if it has one. Only the coordinator's word allows that.
    pub fn release(&mut self, transaction: TransactionId) {
        let Some(intent) = self.intents.remove(&transaction) else { return };
        for key in &intent.claim.keys {
            let holders = self.by_key.get_mut(key).expect("all locked keys are indexed");
            holders.retain(|holder| *holder != transaction);
            if holders.is_empty() {
                self.by_key.remove(key);
            }
        }
        self.with_spans.remove(&transaction);
        self.has_changed = true;
    }

    /// The transactions that have locks, and since when.
    pub fn intents(&self) -> impl Iterator<Item = (TransactionId, Duration)> {
        self.intents.iter().map(|(transaction, intent)| (*transaction, intent.since))
    }

    /// Queues a request that cannot go on. Younger transactions cannot lock its keys meanwhile.
    /// `None` means that its transaction has to abort, because waiting could deadlock.
    pub fn wait(&mut self, requester: Requester, claim: &Claim) -> Option<Waiter> {
        let claim = self.not_yet_held(requester, claim);
        if self.must_abort(requester, &claim) {
            return None;
        }
        Some(self.enqueue(requester, claim, Vec::new()))
    }

    /// Queues a request until the transactions that have exclusive locks now have ended. It
    /// reserves no keys, so it delays no other request. `None` if there is no such transaction.
    pub fn wait_for_writers(&mut self) -> Option<Waiter> {
        let exclusive = self.intents.iter().filter(|(_, held)| held.claim.mode == Mode::Exclusive);
        let writers: Vec<_> = exclusive.map(|(transaction, _)| *transaction).collect();
        if writers.is_empty() {
            return None;
        }
        Some(self.enqueue(Requester::local(u64::MAX), Claim::default(), writers))
    }

    /// The younger transactions whose locks a request waits for. If any requester is
    /// [queueing](Requester::queueing), the caller must *wound* these: from then on, they wait
    /// everywhere only as a [holder](Requester::holder).
    #[must_use]
    pub fn younger_holders(&self, waiter: Waiter) -> BTreeSet<TransactionId> {
        let Some(Waiting { requester, claim, .. }) = self.waiting.get(&waiter) else {
            return BTreeSet::new();
        };
        let rivals = self.rivals(claim, requester.transaction);
        rivals.filter(|rival| !self.is_older(*rival, *requester)).collect()
    }

    /// Removes a request that has given up, or was [woken](Self::wake).
    pub fn cancel(&mut self, waiter: Waiter) {
        self.has_changed |= self.waiting.remove(&waiter).is_some();
    }

    /// Removes the waiters that should try again, oldest first. They must do that before any new
    /// request. With long queues, [`wake`](Self::wake) is cheaper.
    pub fn take_ready(&mut self) -> Vec<Waiter> {
        let ready = self.select(Self::is_unblocked);
        for waiter in &ready {
            self.waiting.remove(waiter);
        }
        ready
    }

    /// Like [`take_ready`](Self::take_ready), but returns only the oldest of the transactions that
    /// wait for one key. Each waiter is returned once, and reserves its keys until it is
    /// [cancelled](Self::cancel). Do that right before it tries again.
    pub fn wake(&mut self) -> Vec<Waiter> {
        let ready = self.select(|site, waiting| {
            let Waiting { requester, claim, .. } = waiting;
            if !site.is_unblocked(waiting) {
                return false;
            }
            requester.transaction.is_none()
                || requester.yields_to_older
                || !site.is_reserved(*requester, claim)
        });
        for waiter in &ready {
            self.waiting.get_mut(waiter).expect("it was just selected").is_woken = true;
        }
        ready
    }

    fn select(&mut self, is_ready: impl Fn(&Self, &Waiting) -> bool) -> Vec<Waiter> {
        if !core::mem::take(&mut self.has_changed) {
            return Vec::new();
        }
        let asleep = self.waiting.iter().filter(|(_, waiting)| !waiting.is_woken);
        asleep.filter(|(_, waiting)| is_ready(self, waiting)).map(|(waiter, _)| *waiter).collect()
    }

    fn is_unblocked(&self, Waiting { requester, claim, writers, .. }: &Waiting) -> bool {
        if writers.iter().any(|writer| self.intents.contains_key(writer)) {
            return false;
        }
        // An older transaction may have joined a shared lock, and must not be waited for.
        !self.conflicts(claim, requester.transaction) || self.must_abort(*requester, claim)
    }

    fn enqueue(
        &mut self,
        requester: Requester,
        claim: Claim,
        writers: Vec<TransactionId>,
    ) -> Waiter {
        self.last_number += 1;
        let waiter = Waiter { age: requester.age, number: self.last_number };
        self.waiting.insert(waiter, Waiting { requester, claim, writers, is_woken: false });
        waiter
    }

    /// Wait-die: one that holds locks waits only for younger ones, so no cycle can form.
    fn must_abort(&self, requester: Requester, claim: &Claim) -> bool {
        let is_older = |rival| self.is_older(rival, requester);
        requester.yields_to_older
            && (self.rivals(claim, requester.transaction).any(is_older)
                || self.is_reserved(requester, claim))
    }

    fn is_older(&self, holder: TransactionId, requester: Requester) -> bool {
        // Of two runs with one age, the later counts as older. It then waits until the locks of its
        // aborted predecessor are gone. If it aborted too, its own would stop the next run.
        let rank = (requester.age, Reverse(requester.transaction));
        (self.intents[&holder].age, Reverse(Some(holder))) < rank
    }

    /// Whether an older request waits for some of these keys. One that needs several would
    /// otherwise starve, while younger transactions lock them in turns.
    fn is_reserved(&self, requester: Requester, claim: &Claim) -> bool {
        let mut older = self.waiting.range(..Waiter { age: requester.age, number: 0 });
        older.any(|(_, waiting)| waiting.claim.conflicts(claim))
    }

    /// The transactions whose intents conflict with a claim. One may come several times.
    fn rivals<'a>(
        &'a self,
        claim: &'a Claim,
        own: Option<TransactionId>,
    ) -> impl Iterator<Item = TransactionId> {
        let of_keys = claim.keys.iter().filter_map(|key| self.by_key.get(key));
        let in_spans = claim.spans.iter().flat_map(|span| {
            self.by_key.range::<[u8], _>(span.bounds()).map(|(_, holders)| holders)
        });
        let with_spans =
            self.with_spans.iter().filter(|holder| self.intents[holder].claim.conflicts(claim));
        let holders = of_keys.chain(in_spans).flatten().chain(with_spans);
        holders.copied().filter(move |holder| {
            Some(*holder) != own && self.intents[holder].claim.mode.excludes(claim.mode)
        })
    }

    fn not_yet_held(&self, requester: Requester, claim: &Claim) -> Claim {
        match requester.transaction.and_then(|transaction| self.intents.get(&transaction)) {
            Some(intent) if intent.claim.mode >= claim.mode => claim.beyond(&intent.claim),
            _ => claim.clone(),
        }
    }

    fn extend(&mut self, transaction: TransactionId, added: Claim) {
        let held = &mut self.intents.get_mut(&transaction).expect("the intent exists").claim;
        assert!(held.mode == added.mode, "the locks of a transaction have one mode");
        for key in added.keys {
            // The key may share the buffer of a large request.
            let key = Bytes::copy_from_slice(&key);
            self.by_key.entry(key.clone()).or_default().push(transaction);
            held.keys.insert(key);
        }
        for span in added.spans {
            held.add_span(span);
            self.with_spans.insert(transaction);
        }
    }
}
