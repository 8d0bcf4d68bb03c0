//! Chooses each client's next operation, and records its outcome.
//!
//! The cost of a check grows exponentially with concurrency, so clients form small groups, each
//! with a few keys of its own. A key with a full history is replaced by a new one, read once more,
//! and checked. Only that read's value is kept, for the final reads.

use kvorum_history::Moment;
use kvorum_history::linearizability::Call;

use super::key::{Flaw, Key, Reply, Request, Value};
use crate::verify::Mode;
use crate::verify::ledger::{Counts, MAX_REPORTED};
use crate::verify::verdict::Findings;
use crate::workload::random::Random;

const GROUP_CLIENTS: usize = 4;
const GROUP_KEYS: usize = 3;
/// Bounds the memory of retired keys to about 100 MB.
const MAX_KEYS: usize = 1_000_000;

/// The keys of a verification.
#[derive(Debug)]
pub(super) struct Keys {
    mode: Mode,
    prefix: String,
    keys: Vec<Key>,
    /// The keys in use, `GROUP_KEYS` for each group.
    slots: Vec<Slot>,
    /// Counts invocations and completions. It orders them, and provides unique values.
    clock: u64,
    counts: Counts,
    violations: Vec<String>,
    errors: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    key: usize,
    /// The value and version that a client saw last.
    seen: (Value, u64),
}

/// An operation in flight.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn {
    pub(super) key: usize,
    pub(super) request: Request,
    client: usize,
    slot: Option<usize>,
    invoked: Moment,
}

/// How an operation ended.
#[derive(Debug, Clone, Copy)]
pub(super) enum Ending {
    /// The reply, and the value and version that the key had after the operation.
    Done(Reply, (Value, u64)),
    Failed,
    Indeterminate,
}

impl Keys {
    pub(super) fn new(mode: Mode, prefix: String, clients: usize) -> Keys {
        let count = clients.div_ceil(GROUP_CLIENTS) * GROUP_KEYS;
        Keys {
            mode,
            prefix,
            keys: (0..count).map(|_| Key::default()).collect(),
            slots: (0..count).map(|key| Slot { key, seen: (None, 0) }).collect(),
            clock: 0,
            counts: Counts::default(),
            violations: Vec::new(),
            errors: Vec::new(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn name(&self, key: usize) -> String {
        format!("{}{key:08}", self.prefix)
    }

    /// Starts a random operation. Returns `None` if the keys are used up.
    pub(super) fn begin(&mut self, client: usize, random: &mut Random) -> Option<Turn> {
        let slot = client / GROUP_CLIENTS * GROUP_KEYS + random.below(GROUP_KEYS as u64) as usize;
        let Slot { key, seen } = self.slots[slot];
        let request = draw(self.mode, seen, self.clock as i64, random);
        (self.count() < MAX_KEYS).then(|| self.invoke(client, key, Some(slot), request))
    }

    /// Starts a read of a key that no other client uses any more. See [`Keys::check`].
    pub(super) fn begin_last_read(&mut self, client: usize, key: usize) -> Turn {
        self.invoke(client, key, None, Request::Read)
    }

    /// Records the outcome. Returns whether this was the last operation on a retired key.
    pub(super) fn end(&mut self, turn: Turn, ending: Ending) -> bool {
        let Turn { request: input, invoked, .. } = turn;
        let (process, now, fresh) = (turn.client as u64, self.tick(), self.count());
        let key = &mut self.keys[turn.key];
        key.in_flight -= 1;
        let mut slot = turn.slot.map(|slot| &mut self.slots[slot]).filter(|it| it.key == turn.key);
        match ending {
            Ending::Done(reply, seen) => {
                key.record(Call { process, input, invoked, returned: Some((now, reply)) });
                slot.iter_mut().for_each(|slot| slot.seen = seen);
                *match reply {
                    _ if input == Request::Read => &mut self.counts.reads,
                    Reply::Swapped(false) => &mut self.counts.conflicts,
                    _ => &mut self.counts.writes,
                } += 1;
            }
            Ending::Indeterminate => {
                key.record(Call { process, input, invoked, returned: None });
                self.counts.in_doubt += 1;
            }
            Ending::Failed => self.counts.failed += 1,
        }
        let is_idle = key.in_flight == 0;
        match slot {
            Some(_) if !key.is_full() => return false,
            Some(slot) => {
                *slot = Slot { key: fresh, seen: (None, 0) };
                self.keys.push(Key::default());
            }
            None => {}
        }
        is_idle
    }

    /// Checks a key that is not in use. `last` is the result of its last read, if that succeeded.
    /// Returns a message if there is a violation that should be reported.
    pub(super) fn check(&mut self, key: usize, last: Option<Value>) -> Option<String> {
        let checked = self.keys[key].check(self.mode == Mode::Counter);
        if let Some(value) = last {
            self.keys[key].restart_from(value);
        }
        let Flaw::Violation(violation) = checked.err()? else {
            self.counts.undecided += 1;
            return None;
        };
        self.counts.not_linearizable += 1;
        let message = format!("{} is not linearizable: {violation}", self.name(key));
        (self.violations.len() < MAX_REPORTED).then(|| {
            self.violations.push(message.clone());
            message
        })
    }

    /// Records an error, and returns whether to report it: it is new, and the limit is not reached.
    pub(super) fn should_report_error(&mut self, error: &str) -> bool {
        let is_new = self.errors.len() < MAX_REPORTED && !self.errors.iter().any(|it| it == error);
        self.errors.extend(is_new.then(|| error.to_owned()));
        is_new
    }

    pub(super) fn findings(&self) -> Findings {
        let (counts, violations) = (self.counts, self.violations.clone());
        Findings { is_strong: true, keys: self.count(), counts, violations }
    }

    fn invoke(&mut self, client: usize, key: usize, slot: Option<usize>, request: Request) -> Turn {
        self.keys[key].in_flight += 1;
        Turn { key, request, client, slot, invoked: self.tick() }
    }

    fn tick(&mut self) -> Moment {
        self.clock += 1;
        Moment(self.clock)
    }
}

/// Draws a request. `unique` is a value that has not been written yet.
fn draw(mode: Mode, (old, version): (Value, u64), unique: i64, random: &mut Random) -> Request {
    let new = (random.below(8) > 0).then_some(unique);
    match (mode, random.below(10)) {
        (_, 0..=3) => Request::Read,
        (Mode::Counter, _) => Request::Increment(1 + random.below(3) as i64),
        (Mode::Cas, 5..=6) => Request::Cas { old, new, version: None },
        (Mode::Cas, 7..) => Request::Cas { old, new, version: Some(version) },
        _ => Request::Write(new),
    }
}

#[cfg(test)]
mod tests;
