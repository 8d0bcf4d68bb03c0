//! Randomised tests of several shards (`random/world.rs`), run from seeds and checked at the end.
//! Every request must complete once, acknowledged writes must survive, and replicas that received
//! all messages must agree.

mod faults;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use kvorum_record::{HINTS_KEYSPACE, Record};

use super::bench::value_of;
use crate::{ClientResponse, Explanation, FailureKind};
use faults::Faults;
use world::{Call, KEYS, Node, World};

impl World {
    fn acknowledged(&self) -> usize {
        let is_written =
            |call: &&Call| matches!(call.completed, Some((_, ClientResponse::Written { .. })));
        self.calls.iter().filter(is_written).count()
    }

    fn known_values(&self) -> BTreeSet<&str> {
        self.calls.iter().filter_map(|call| call.value.as_deref()).collect()
    }

    fn check(&self) {
        for (number, node) in self.nodes.iter().enumerate() {
            assert_eq!(node.shard.operations(), 0, "operations are left at node {}", number + 1);
            assert_eq!(node.shard.overlaid_keys(), 0, "keys are overlaid at node {}", number + 1);
        }
        let known = self.known_values();
        for call in &self.calls {
            let Some((_, response)) = &call.completed else {
                assert!(call.is_lost, "a request got no response");
                continue;
            };
            match response {
                ClientResponse::Value { record: Some(record), .. } => {
                    assert!(
                        known.contains(core::str::from_utf8(&value_of(record).unwrap()).unwrap())
                    );
                }
                ClientResponse::Failed(failure) if failure.kind == FailureKind::Rejected => {
                    let value = call.value.as_deref().map(str::as_bytes);
                    let stored = self
                        .nodes
                        .iter()
                        .flat_map(|node| node.store.values())
                        .any(|record| value_of(record).as_deref() == value);
                    assert!(!stored, "a rejected write is stored: {}", failure.message);
                }
                ClientResponse::Why(explanation) => check_explanation(explanation),
                _ => {}
            }
        }
    }

    /// Checks, among the calls selected by `counts`, that each acknowledged write is on two
    /// replicas, is visible to later reads, and loses to later writes.
    fn check_key(&self, key: usize, counts: impl Fn(&Call) -> bool) {
        let calls: Vec<&Call> =
            self.calls.iter().filter(|call| call.key == key && counts(call)).collect();
        for call in &calls {
            let (completed, dot) = match &call.completed {
                Some((completed, ClientResponse::Written { dot, .. })) => (completed, *dot),
                // Later reads must not return older data than a strict read.
                Some((completed, ClientResponse::Value { record: Some(record), .. }))
                    if call.is_strict =>
                {
                    (completed, record.dot())
                }
                _ => continue,
            };
            let name = super::bench::key(&format!("k{key}"));
            let held = |node: &&Node| node.store.get(&name).is_some_and(|held| held.dot() >= dot);
            assert!(
                self.nodes.iter().filter(held).count() >= 2,
                "an acknowledged write is on too few replicas"
            );
            for later in calls.iter().filter(|later| later.invoked > *completed) {
                match &later.completed {
                    Some((_, ClientResponse::Written { dot: next, .. })) => {
                        assert!(
                            *next > dot,
                            "a write that started later must win: {next:?}, {dot:?}"
                        );
                    }
                    Some((_, ClientResponse::Value { record: seen, .. })) => {
                        let seen = seen.as_ref().map(Record::dot);
                        assert!(
                            seen >= Some(dot),
                            "an acknowledged write is not seen: {seen:?}, {dot:?}"
                        );
                    }
                    _ => {}
                }
            }
        }
    }

    /// Checks that all hints were delivered and that the replicas converged without reads, on the
    /// newest acknowledged write (strict or not) or a newer indeterminate one.
    fn check_converged(&self) {
        for (number, node) in (1..).zip(&self.nodes) {
            let hints = node.store.keys().filter(|key| key.keyspace() == HINTS_KEYSPACE).count();
            assert_eq!(hints, 0, "hint rows are left at node {number}");
            let expected = if number <= 3 { self.nodes[0].store.clone() } else { BTreeMap::new() };
            assert_eq!(node.store, expected, "node {number} differs");
        }
        for call in &self.calls {
            let Some((_, ClientResponse::Written { dot, .. })) = &call.completed else { continue };
            let held = self.nodes[0].store.get(&super::bench::key(&format!("k{}", call.key)));
            assert!(
                held.map(Record::dot) >= Some(*dot),
                "an acknowledged write is lost: {dot:?}, {held:?}"
            );
        }
    }
}

/// Checks that each hint is listed under its target and comes from a member that responded, despite
/// lost, late and duplicate messages.
fn check_explanation(explanation: &Explanation) {
    for replica in &explanation.replicas {
        for (holder, hint) in &replica.hints {
            assert!(
                hint.target == replica.node && *holder != replica.node && !hint.versions.is_empty(),
                "{explanation:?}"
            );
            assert!(!explanation.silent.contains(holder), "{explanation:?}");
        }
    }
}

/// Runs one world to completion and checks it. The seed is printed, so that a failure can be
/// replayed.
fn run(seed: u64, faults: Faults) -> World {
    println!("seed {seed}");
    let mut world = World::new(seed, faults);
    world.run(1500);
    world.check();
    (0..KEYS).for_each(|key| world.check_key(key, |_| true));
    world
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn replicas_that_received_all_messages_agree() {
    let mut acknowledged = 0;
    for seed in 0..300 {
        let world = run(seed, Faults { repetition: true, ..Faults::default() });
        assert_eq!(world.nodes[0].store, world.nodes[1].store);
        assert_eq!(world.nodes[1].store, world.nodes[2].store);
        assert!(world.nodes[3].store.is_empty(), "node 4 is not a replica");
        acknowledged += world.acknowledged();
    }
    assert!(acknowledged > 5000, "{acknowledged} writes are too few to be meaningful");
}

fn acknowledged_writes_survive_loss_and_repetition(seeds: core::ops::Range<u64>) {
    let (mut acknowledged, many) = (0, 15 * (seeds.end - seeds.start));
    for seed in seeds {
        acknowledged +=
            run(seed, Faults { loss: true, repetition: true, ..Faults::default() }).acknowledged();
    }
    assert!(acknowledged as u64 > many, "{acknowledged} writes are too few to be meaningful");
}

#[test]
fn acknowledged_writes_survive_loss_and_duplication() {
    acknowledged_writes_survive_loss_and_repetition(1000..1010);
}

/// Slow tests, which `cargo test` skips and `cargo xtask ci` runs.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn acknowledged_writes_survive_loss_and_duplication() {
        acknowledged_writes_survive_loss_and_repetition(1010..1300);
    }
}

/// Coverage counters: how often the events under test occurred.
#[derive(Debug, Default)]
struct Seen {
    strict: usize,
    sloppy: usize,
    hints: usize,
    lost: usize,
    /// Number of hints listed by `why`.
    listed_hints: usize,
}

/// Runs worlds in which nodes become unreachable.
fn run_with_absences(seeds: core::ops::Range<u64>, faults: Faults) -> Seen {
    let mut seen = Seen::default();
    for seed in seeds {
        println!("seed {seed}");
        let mut world = World::new(seed, Faults { absence: true, ..faults });
        world.run(4000);
        if faults.crashes {
            // If a coordinator crashes, only read repair or anti-entropy updates the replicas that
            // missed its write.
            world.read_all();
        }
        world.check();
        world.check_converged();
        (0..KEYS).for_each(|key| world.check_key(key, |call| call.is_strict));
        let written = world.calls.iter().filter_map(|call| match &call.completed {
            Some((_, ClientResponse::Written { replicas, .. })) => {
                Some((call.is_strict, replicas.sloppy))
            }
            _ => None,
        });
        for (is_strict, sloppy) in written {
            assert!(!(is_strict && sloppy), "a strict write is never sloppy");
            (seen.strict, seen.sloppy) =
                (seen.strict + usize::from(is_strict), seen.sloppy + usize::from(sloppy));
        }
        let explanations = world.calls.iter().filter_map(|call| match &call.completed {
            Some((_, ClientResponse::Why(explanation))) => Some(explanation),
            _ => None,
        });
        seen.listed_hints += explanations
            .flat_map(|explanation| &explanation.replicas)
            .map(|replica| replica.hints.len())
            .sum::<usize>();
        seen.hints += world.most_hints;
        seen.lost += world.calls.iter().filter(|call| call.is_lost).count();
    }
    seen
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn strict_requests_are_consistent_and_replicas_converge() {
    let seen = run_with_absences(2000..2060, Faults::default());
    assert!(
        seen.strict > 600 && seen.sloppy > 120 && seen.hints > 600 && seen.listed_hints > 600,
        "too little coverage: {seen:?}"
    );
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn replicas_converge_despite_loss_and_duplication() {
    let seen =
        run_with_absences(3000..3060, Faults { loss: true, repetition: true, ..Faults::default() });
    assert!(
        seen.strict > 600 && seen.sloppy > 120 && seen.hints > 600 && seen.listed_hints > 600,
        "too little coverage: {seen:?}"
    );
}

#[test]
fn replicas_converge_despite_crashes() {
    let seen = run_with_absences(4000..4060, Faults { crashes: true, ..Faults::default() });
    assert!(
        seen.strict > 600 && seen.sloppy > 120 && seen.lost > 30 && seen.listed_hints > 600,
        "too little coverage: {seen:?}"
    );
}
