//! A model of the caller: a hint store, a WAL that makes entries visible to reads in order, and
//! targets that record the hints they receive. It executes every effect and checks the invariants
//! at every step (see also `checks`).

mod checks;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::vec::Vec;

use crate::{Config, Effect, Hints, Input, Kind, Seq, Taken};

pub(super) type HintId = (u8, u8, Seq);

#[derive(Clone, Debug)]
pub(super) struct Row {
    key: u8,
    /// Increases with every write in the run.
    version: u64,
    bytes: u32,
    kind: Kind,
}

/// The outcome of a send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Arrives,
    /// The hint arrives, but the response is lost.
    ResponseLost,
    Lost,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) hints: Hints<u8, u8>,
    config: Config,
    pub(super) now: Duration,
    /// The current entries. Reads see `visible`, which lags behind.
    pub(super) rows: BTreeMap<HintId, Row>,
    visible: BTreeMap<HintId, Row>,
    log: Vec<(HintId, Option<Row>)>,
    /// Whether entries are visible to reads immediately.
    visible_immediately: bool,
    up: BTreeSet<u8>,
    pub(super) reads: Vec<(u8, u8, Option<Seq>, usize)>,
    /// In-flight hints, with the version sent, or `None` for a drop.
    pub(super) flights: BTreeMap<HintId, Option<u64>>,
    /// The newest version of a key that a target holds.
    received: BTreeMap<(u8, u8, u8), u64>,
    /// The versions that targets must eventually have: all counted writes, and best-effort writes
    /// unless the partition is dirty.
    owed: BTreeMap<(u8, u8, u8), u64>,
    spare: BTreeMap<(u8, u8, u8), u64>,
    dirty: BTreeSet<(u8, u8)>,
    version: u64,
    /// The time and size of each send.
    sent: Vec<(Duration, u64)>,
    /// The last hint sent for each partition. `None` after any failure.
    order: Option<BTreeMap<(u8, u8), Seq>>,
}

impl World {
    pub(super) fn new(config: Config, visible_immediately: bool) -> Self {
        Self {
            hints: Hints::new(config),
            config,
            now: Duration::ZERO,
            rows: BTreeMap::new(),
            visible: BTreeMap::new(),
            log: Vec::new(),
            visible_immediately,
            up: BTreeSet::new(),
            reads: Vec::new(),
            flights: BTreeMap::new(),
            received: BTreeMap::new(),
            owed: BTreeMap::new(),
            spare: BTreeMap::new(),
            dirty: BTreeSet::new(),
            version: 0,
            sent: Vec::new(),
            order: Some(BTreeMap::new()),
        }
    }

    fn unix_ms(&self) -> u64 {
        1_000_000 + u64::try_from(self.now.as_millis()).unwrap()
    }

    /// A write of a key that the target misses.
    pub(super) fn write(&mut self, target: u8, key: u8, bytes: u32, kind: Kind) {
        let partition = key % 3;
        self.version += 1;
        let version = self.version;
        let found = self.rows.iter().find(|((to, _, _), row)| *to == target && row.key == key);
        if let Some((hint_id, row)) = found.map(|(hint_id, row)| (*hint_id, row.clone())) {
            let kind = if row.kind == Kind::Owed { Kind::Owed } else { kind };
            self.hints.grew(&target, &partition, hint_id.2, (row.bytes, row.kind), (bytes, kind));
            self.append(hint_id, Some(Row { key, version, bytes, kind }));
        } else {
            let fits = self.hints.bytes() + u64::from(bytes) <= self.config.bytes;
            match self.hints.take(self.unix_ms(), target, partition, bytes, kind) {
                Taken::New(seq) => {
                    assert!(fits, "a hint was taken that does not fit");
                    assert!(
                        self.rows.keys().all(|hint_id| hint_id.2 < seq),
                        "{seq:?} is not the latest"
                    );
                    self.append((target, partition, seq), Some(Row { key, version, bytes, kind }));
                }
                Taken::Refused => {
                    assert!(!fits, "a hint that fits was rejected");
                    if kind == Kind::Owed {
                        return;
                    }
                }
            }
        }
        let expected = if kind == Kind::Owed { &mut self.owed } else { &mut self.spare };
        expected.insert((target, partition, key), version);
        self.check();
    }

    fn append(&mut self, hint_id: HintId, row: Option<Row>) {
        match &row {
            Some(row) => self.rows.insert(hint_id, row.clone()),
            None => self.rows.remove(&hint_id),
        };
        self.log.push((hint_id, row));
        if self.visible_immediately {
            self.flush(usize::MAX);
        }
    }

    /// Makes the next `entries` WAL entries durable and visible.
    pub(super) fn flush(&mut self, entries: usize) {
        for (hint_id, row) in self.log.drain(..entries.min(self.log.len())) {
            match row {
                Some(row) => self.visible.insert(hint_id, row),
                None => self.visible.remove(&hint_id),
            };
        }
    }

    pub(super) fn up(&mut self, target: u8) {
        self.up.insert(target);
        self.input(Input::Up(target));
    }

    /// The connection breaks.
    pub(super) fn down(&mut self, target: u8, fate: Fate) {
        self.up.remove(&target);
        self.order = None;
        self.input(Input::Down(target));
        let flights: Vec<HintId> =
            self.flights.keys().filter(|hint_id| hint_id.0 == target).copied().collect();
        for hint_id in flights {
            self.arrive(hint_id, if fate == Fate::Arrives { Fate::ResponseLost } else { fate });
        }
    }

    pub(super) fn forget(&mut self, target: u8) {
        self.up.remove(&target);
        let hint_ids: Vec<HintId> =
            self.rows.keys().filter(|hint_id| hint_id.0 == target).copied().collect();
        hint_ids.into_iter().for_each(|hint_id| self.append(hint_id, None));
        self.flush(usize::MAX);
        self.reads.retain(|read| read.0 != target);
        self.flights.retain(|hint_id, _| hint_id.0 != target);
        self.owed.retain(|hint_id, _| hint_id.0 != target);
        self.spare.retain(|hint_id, _| hint_id.0 != target);
        self.input(Input::Forgotten(target));
    }

    /// Restarts the node from its disk.
    pub(super) fn crash(&mut self) {
        // Writes that were not durable were not acknowledged either, but the versions that they
        // replaced were.
        self.flush(usize::MAX);
        self.hints = Hints::new(self.config);
        self.reads.clear();
        self.flights.clear();
        self.up.clear();
        self.sent.clear();
        self.order = None;
        for ((target, partition, seq), row) in self.rows.clone() {
            let Row { bytes, kind, .. } = row;
            let mut out = Vec::new();
            let input = Input::Recovered { target, partition, seq, bytes, kind };
            self.hints.handle(self.now, self.unix_ms(), input, &mut out);
            self.perform(out);
        }
        self.check();
    }

    pub(super) fn advance(&mut self, by: Duration) {
        let end = self.now + by;
        while let Some(next) = self.hints.next_timeout().filter(|next| *next <= end) {
            self.now = self.now.max(next);
            self.timeout();
        }
        self.now = end;
        self.timeout();
    }

    fn timeout(&mut self) {
        let mut out = Vec::new();
        self.hints.handle_timeout(self.now, self.unix_ms(), &mut out);
        self.perform(out);
        let next = self.hints.next_timeout();
        assert!(
            next.is_none_or(|next| next > self.now),
            "timeout {next:?} is not after {:?}",
            self.now
        );
        self.check();
    }

    /// Responds to a read with the currently visible entries.
    pub(super) fn page(&mut self, index: usize, fails: bool) {
        let (target, partition, after, limit) = self.reads.remove(index);
        if fails {
            self.order = None;
            return self.input(Input::PageFailed { target, partition });
        }
        let of = |hint_id: &HintId| {
            hint_id.0 == target && hint_id.1 == partition && Some(hint_id.2) > after
        };
        let mut rows = self.visible.iter().filter(|(hint_id, _)| of(hint_id));
        let page = rows
            .by_ref()
            .take(limit)
            .map(|((_, _, seq), row)| (*seq, row.bytes, row.kind))
            .collect();
        let more = rows.next().is_some();
        self.input(Input::Page { target, partition, rows: page, more });
    }

    /// Completes a send or a drop with the given outcome, and responds.
    pub(super) fn arrive(&mut self, hint_id: HintId, fate: Fate) {
        let Some(version) = self.flights.remove(&hint_id) else { return };
        let (target, partition, seq) = hint_id;
        let row = self.rows.get(&hint_id).cloned();
        let failed = Input::Failed { target, partition, seq };
        if fate != Fate::Arrives {
            self.order = None;
        }
        let Some(row) = row else { return self.input(Input::Delivered { target, partition, seq }) };
        let Some(version) = version else {
            return match (row.kind, fate) {
                (Kind::Owed, _) => {
                    self.order = None;
                    self.input(Input::Changed { target, partition, seq });
                }
                (Kind::Spare, Fate::Lost) => self.input(failed),
                (Kind::Spare, _) => {
                    self.append(hint_id, None);
                    self.input(Input::Delivered { target, partition, seq });
                }
            };
        };
        if fate == Fate::Lost {
            return self.input(failed);
        }
        let received = self.received.entry((target, partition, row.key)).or_default();
        *received = version.max(*received);
        if fate == Fate::ResponseLost {
            return self.input(failed);
        }
        if version == row.version {
            self.append(hint_id, None);
            self.input(Input::Delivered { target, partition, seq });
        } else {
            self.order = None;
            self.input(Input::Changed { target, partition, seq });
        }
    }

    pub(super) fn input(&mut self, input: Input<u8, u8>) {
        let mut out = Vec::new();
        self.hints.handle(self.now, self.unix_ms(), input, &mut out);
        self.perform(out);
        self.check();
    }

    fn perform(&mut self, effects: Vec<Effect<u8, u8>>) {
        for effect in effects {
            match effect {
                Effect::Read { target, partition, after, limit } => {
                    assert!(
                        self.reads.iter().all(|read| read.0 != target),
                        "a second read for {target}"
                    );
                    assert!(limit > 0 && limit <= self.config.page);
                    self.reads.push((target, partition, after, limit));
                }
                Effect::Send { target, partition, seq } => self.send((target, partition, seq)),
                Effect::Drop { target, partition, seq } => {
                    let hint_id = (target, partition, seq);
                    let age = self.unix_ms() - seq.unix_ms();
                    assert!(
                        u128::from(age) > self.config.max_age.as_millis(),
                        "{hint_id:?} is too young to be dropped"
                    );
                    // A read may not yet show that the hint has become counted.
                    let spare = self.rows.get(&hint_id).is_some_and(|row| row.kind == Kind::Spare);
                    assert!(
                        spare || !self.visible_immediately,
                        "{hint_id:?} is dropped but is not best-effort"
                    );
                    assert_eq!(
                        self.flights.insert(hint_id, None),
                        None,
                        "{hint_id:?} is dropped while in flight"
                    );
                }
            }
        }
    }

    fn send(&mut self, hint_id: HintId) {
        let (target, partition, seq) = hint_id;
        assert!(self.up.contains(&target), "{hint_id:?} is sent to a target that is down");
        let row =
            self.rows.get(&hint_id).unwrap_or_else(|| panic!("{hint_id:?} is sent but not stored"));
        assert_eq!(
            self.flights.insert(hint_id, Some(row.version)),
            None,
            "{hint_id:?} is sent while in flight"
        );
        let in_flight = self.flights.keys().filter(|hint_id| hint_id.0 == target).count();
        assert!(in_flight <= self.config.in_flight, "{in_flight} in flight to {target}");
        if let Some(last) =
            self.order.as_mut().and_then(|order| order.insert((target, partition), seq))
        {
            assert!(last < seq, "{seq:?} is sent after {last:?}");
        }
        if self.visible_immediately {
            self.sent.push((self.now, u64::from(row.bytes)));
            self.check_rate();
        }
    }
}
