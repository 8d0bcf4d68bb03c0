//! Checks the store against a map of the writes that each target still misses. The model has no
//! sequence numbers, pages or cursors.

use std::collections::BTreeSet;
use std::vec;

use proptest::prelude::*;

use super::*;

const MAX_AGE: Duration = Duration::from_secs(100);

/// The numbers of the merged writes, at one byte each.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Writes(BTreeSet<usize>);

impl Record for Writes {
    fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    fn bytes(&self) -> u32 {
        self.0.len() as u32
    }
}

/// Target, partition and key.
type Name = (u8, u8, u8);

#[derive(Clone, Copy, Debug)]
enum Step {
    Insert(Name, Kind),
    Up(u8),
    Down(u8),
    Forget(u8),
    Send,
    /// Responds to one of the last deliveries, possibly again.
    Respond {
        back: usize,
        success: bool,
    },
    Wait(u64),
}

fn any_step() -> impl Strategy<Value = Step> {
    let kind = prop_oneof![Just(Kind::Owed), Just(Kind::Spare), Just(Kind::Spare)];
    prop_oneof![
        12 => ((0..2u8, 0..2u8, 0..4u8), kind).prop_map(|(name, kind)| Step::Insert(name, kind)),
        4 => (0..2u8).prop_map(Step::Up),
        2 => (0..2u8).prop_map(Step::Down),
        1 => (0..2u8).prop_map(Step::Forget),
        10 => Just(Step::Send),
        10 => (0..4usize, 0..4).prop_map(|(back, n)| Step::Respond { back, success: n > 0 }),
        5 => prop_oneof![0..2u64, 0..120u64].prop_map(Step::Wait),
    ]
}

struct Model {
    store: MemoryStore<u8, u8, u8, Writes>,
    config: Config,
    now: Duration,
    writes: usize,
    missed: BTreeMap<Name, (Writes, Kind, Duration)>,
    up: BTreeSet<u8>,
    ids: Vec<DeliveryId>,
    in_flight: BTreeMap<DeliveryId, (Name, Writes)>,
}

impl Model {
    fn new(config: Config) -> Model {
        Model {
            store: MemoryStore::new(config),
            config,
            now: Duration::ZERO,
            writes: 0,
            missed: BTreeMap::new(),
            up: BTreeSet::new(),
            ids: vec![],
            in_flight: BTreeMap::new(),
        }
    }

    fn bytes(&self) -> u64 {
        self.missed.values().map(|(writes, ..)| writes.0.len() as u64).sum()
    }

    fn step(&mut self, step: Step) {
        let (now, mut dirty) = (self.now, BTreeSet::new());
        match step {
            Step::Insert(name, kind) => {
                self.writes += 1;
                let fits = self.missed.contains_key(&name) || self.bytes() < self.config.bytes;
                let write = Writes([self.writes].into());
                assert_eq!(self.store.insert(now, name.0, name.1, name.2, write, kind), fits);
                if fits {
                    let hint = self.missed.entry(name).or_insert((Writes([].into()), kind, now));
                    hint.0.0.insert(self.writes);
                    hint.1 = if kind == Kind::Owed { kind } else { hint.1 };
                } else if kind == Kind::Spare {
                    dirty.insert((name.0, name.1));
                }
            }
            Step::Up(target) => {
                self.up.insert(target);
                self.store.up(now, target);
            }
            Step::Down(target) => {
                self.disconnect(target);
                self.store.down(now, target);
            }
            Step::Forget(target) => {
                self.disconnect(target);
                let mut returned = self.store.forget(now, target);
                returned.sort_by_key(|hint| (hint.0, hint.1));
                let expected = self.missed.extract_if(.., |name, _| name.0 == target);
                let expected = expected.map(|(name, hint)| (name.1, name.2, hint.0, hint.1));
                assert_eq!(returned, expected.collect::<Vec<_>>());
            }
            Step::Send => self.send(),
            Step::Respond { back, success } => {
                let Some(&id) = self.ids.iter().rev().nth(back) else { return };
                let sent = self.in_flight.remove(&id).filter(|_| success);
                if let Some((name, _)) = sent.filter(|(name, it)| self.missed[name].0 == *it) {
                    self.missed.remove(&name);
                }
                if success { self.store.delivered(now, id) } else { self.store.failed(now, id) }
            }
            Step::Wait(seconds) => self.now += Duration::from_secs(seconds),
        }
        self.compare(dirty);
    }

    fn disconnect(&mut self, target: u8) {
        self.up.remove(&target);
        self.in_flight.retain(|_, (name, _)| name.0 != target);
    }

    fn send(&mut self) {
        let announced = self.store.next_timeout().is_some_and(|at| at <= self.now);
        let Some(it) = self.store.next_delivery(self.now) else {
            assert!(self.store.next_timeout().is_none_or(|at| at > self.now), "a busy loop");
            return;
        };
        let name = (it.target, it.partition, it.key);
        assert!(announced && self.up.contains(&it.target));
        assert_eq!(it.record, self.missed[&name].0);
        assert!(self.in_flight.values().all(|(other, _)| *other != name));
        let outstanding = self.in_flight.values().filter(|(other, _)| other.0 == name.0).count();
        assert!(outstanding < self.config.in_flight);
        self.ids.push(it.id);
        self.in_flight.insert(it.id, (name, it.record));
    }

    /// The store may differ from the model only by expired best-effort hints that it reports.
    fn compare(&mut self, mut dirty: BTreeSet<(u8, u8)>) {
        let stored: BTreeMap<_, _> = self
            .store
            .iter()
            .map(|(t, p, k, it, kind)| ((*t, *p, *k), (it.clone(), kind)))
            .collect();
        for (name, (_, kind, since)) in self.missed.extract_if(.., |it, _| !stored.contains_key(it))
        {
            assert!(kind == Kind::Spare && self.now - since > MAX_AGE, "{name:?} is lost");
            dirty.insert((name.0, name.1));
        }
        let expected = self.missed.iter().map(|(name, hint)| (*name, (hint.0.clone(), hint.1)));
        assert_eq!(stored, expected.collect::<BTreeMap<_, _>>());
        assert_eq!(self.store.take_dirty(), Vec::from_iter(dirty));
        let hints = self.store.hints();
        hints.assert_consistent();
        let owed = stored.values().filter(|hint| hint.1 == Kind::Owed).count() as u64;
        assert_eq!(hints.summaries().map(|it| it.owed).sum::<u64>(), owed);
        assert_eq!((hints.len(), hints.bytes()), (stored.len() as u64, self.bytes()));
        assert_eq!(self.store.by_key.len(), stored.len());
    }

    /// Follows the store's timer, and acknowledges every delivery, until it has nothing to do.
    fn run_until_idle(&mut self) {
        for _ in 0..1000 {
            let Some(at) = self.store.next_timeout() else { return };
            self.now = self.now.max(at);
            self.step(Step::Send);
            self.step(Step::Respond { back: 0, success: true });
        }
        panic!("the store never becomes idle");
    }
}

proptest! {
    #[test]
    fn the_store_agrees_with_the_model_and_finally_delivers_everything(
        steps in proptest::collection::vec(any_step(), 0..150),
        (bytes, in_flight, page) in (1..40u64, 1..4usize, 1..4usize),
        bytes_per_second in prop_oneof![Just(2), Just(1 << 20)],
    ) {
        let config = Config { max_age: MAX_AGE, bytes_per_second, ..Config::default() };
        let mut model = Model::new(Config { bytes, in_flight, page, ..config });
        steps.into_iter().for_each(|step| model.step(step));

        // While the targets are down, exactly the best-effort hints expire.
        (0..2).for_each(|target| model.step(Step::Down(target)));
        model.run_until_idle();
        prop_assert!(model.missed.values().all(|hint| hint.1 == Kind::Owed));

        (0..2).for_each(|target| model.step(Step::Up(target)));
        model.run_until_idle();
        prop_assert!(model.missed.is_empty());
    }
}

#[test]
fn empty_records_count_towards_the_limit() {
    let mut store = MemoryStore::new(Config { bytes: 2, ..Config::default() });
    let accepted =
        [0, 0, 1, 2].map(|key| store.insert(MAX_AGE, 0, (), key, Writes([].into()), Kind::Owed));
    assert_eq!(accepted, [true, true, true, false]);
}
