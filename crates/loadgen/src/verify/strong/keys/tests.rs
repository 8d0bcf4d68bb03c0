use std::collections::BTreeMap;

use super::*;

const CLIENTS: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    StaleRead,
    LostWrite,
    RejectedButApplied,
    IgnoredCondition,
    DoubleIncrement,
    /// The first key disappears after it was retired.
    LostAtTheEnd,
}

/// A store that is linearizable, except for a rare `bug`.
#[derive(Default)]
struct Store {
    bug: Option<Bug>,
    /// Each key's previous and current value.
    values: BTreeMap<usize, (Value, Value)>,
}

impl Store {
    fn execute(&mut self, turn: Turn, random: &mut Random) -> Ending {
        let bug = self.bug.filter(|_| random.below(100) == 0);
        let (previous, current) = self.values.get(&turn.key).copied().unwrap_or_default();
        let (next, reply) = match turn.request {
            Request::Read => {
                let found = if bug == Some(Bug::StaleRead) { previous } else { current };
                return Ending::Done(Reply::Value(found), (found, 0));
            }
            Request::Write(new) => (new, Reply::Written),
            Request::Cas { old, new, .. }
                if old == current || bug == Some(Bug::IgnoredCondition) =>
            {
                (new, Reply::Swapped(true))
            }
            Request::Cas { .. } => return Ending::Done(Reply::Swapped(false), (current, 0)),
            Request::Increment(amount) => {
                let times = if bug == Some(Bug::DoubleIncrement) { 2 } else { 1 };
                let sum = Some(current.unwrap_or(0) + times * amount);
                (sum, Reply::Value(sum))
            }
        };
        let done = Ending::Done(reply, (next, 0));
        let (is_applied, ending) = match (bug, random.below(200)) {
            (Some(Bug::LostWrite), _) => (false, done),
            (Some(Bug::RejectedButApplied), _) => (true, Ending::Failed),
            (_, 0) => (false, Ending::Failed),
            (_, 1) => (false, Ending::Indeterminate),
            (_, 2) => (true, Ending::Indeterminate),
            _ => (true, done),
        };
        if is_applied {
            self.values.insert(turn.key, (current, next));
        }
        ending
    }
}

/// Interleaves the invocations, effects and completions of all clients at random.
fn verify(mode: Mode, bug: Option<Bug>) -> Findings {
    let (mut keys, mut random) = (Keys::new(mode, "p/".into(), CLIENTS), Random::new(1, 0));
    let mut store = Store { bug, ..Store::default() };
    let close = |keys: &mut Keys, store: &mut Store, random: &mut Random, key| {
        let turn = keys.begin_last_read(0, key);
        let ending @ Ending::Done(_, (value, _)) = store.execute(turn, random) else { panic!() };
        keys.end(turn, ending);
        keys.check(key, Some(value));
    };
    let mut clients: [Option<(Turn, Option<Ending>)>; CLIENTS] = [None; CLIENTS];
    let mut left = 5000;
    while left > 0 || clients.iter().any(Option::is_some) {
        let client = random.below(CLIENTS as u64) as usize;
        clients[client] = match clients[client] {
            None if left == 0 => None,
            None => {
                left -= 1;
                Some((keys.begin(client, &mut random).unwrap(), None))
            }
            Some((turn, None)) => Some((turn, Some(store.execute(turn, &mut random)))),
            Some((turn, Some(ending))) => {
                if keys.end(turn, ending) {
                    close(&mut keys, &mut store, &mut random, turn.key);
                }
                None
            }
        };
    }
    assert!(keys.slots.iter().all(|slot| slot.key != 0), "the first key is retired");
    if bug == Some(Bug::LostAtTheEnd) {
        assert_eq!(keys.counts.violations(), 0);
        assert!(store.values.remove(&0).unwrap().1.is_some());
    }
    (0..keys.count()).for_each(|key| close(&mut keys, &mut store, &mut random, key));
    keys.findings()
}

#[test]
fn a_linearizable_store_passes() {
    for mode in [Mode::Register, Mode::Cas, Mode::Counter] {
        let Findings { counts, violations, .. } = verify(mode, None);
        assert_eq!((violations, counts.undecided), (vec![], 0), "{mode:?}");
        assert!(counts.in_doubt > 0 && counts.failed > 0 && counts.writes > 1000, "{counts:?}");
        assert_eq!(counts.conflicts > 0, mode == Mode::Cas);
    }
}

#[test]
fn each_bug_of_a_store_is_found() {
    use Bug::*;
    for (mode, bugs) in [
        (Mode::Register, &[StaleRead, LostWrite, RejectedButApplied][..]),
        (Mode::Cas, &[StaleRead, LostWrite, RejectedButApplied, IgnoredCondition]),
        (Mode::Counter, &[StaleRead, LostWrite, RejectedButApplied, DoubleIncrement, LostAtTheEnd]),
    ] {
        for bug in bugs {
            let Findings { counts, violations, .. } = verify(mode, Some(*bug));
            assert!(counts.not_linearizable > 0, "{mode:?}, {bug:?}");
            assert!(violations[0].contains(" is not linearizable: client "), "{violations:?}");
        }
    }
}
