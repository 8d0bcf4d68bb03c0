//! Generates the operations on a strong keyspace. Each key is a counter or a register. A register's
//! values identify their writes, and those that a counter is set to are far apart.

use core::time::Duration;

use bytes::Bytes;
use kvorum_history::model::versioned::{self, Command};
use kvorum_node::strong::{Condition, Expiry, KeyCommand, Update};
use kvorum_node::{Attempt, ClientOperation};

use super::Habits;
use super::script::step::Action;
use crate::client::churn::{KEYS_PER_SECOND, MAX_THINK_MICROS};
use crate::config::SimConfig;
use crate::random::{Purpose, Random};
use crate::workload::{KeyIndex, Mix, attempt_of, operation_of, value_of};

/// The distance between the values that counters are set to.
const COUNTER_STRIDE: i64 = 1_000_000;
/// The number of keys in the window of a garbage collection scenario.
const WINDOW: usize = 8;
/// A TTL that outlasts the run and the permitted drift, but not a clock that is wrong by hours.
const LONG_TTL: Duration = Duration::from_secs(3000);

/// A value that a client was told of, and may base a condition on.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    pub(super) version: u64,
    pub(super) value: Bytes,
}

/// An operation on one key, for the node and for the checker.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) key: KeyIndex,
    pub(super) command: Command,
    pub(super) operation: ClientOperation,
    pub(super) ttl: Option<Duration>,
    /// Whether the operation is a call, which a client must not retry.
    pub(super) is_call: bool,
}

pub(super) struct Workload {
    random: Random,
    seed: u64,
    mix: Mix,
    keys: usize,
    /// Whether the keys in use slide over the key space, as in `client::churn`.
    is_churn: bool,
    is_padded: bool,
    has_ids: bool,
    habits: Habits,
    /// The number of writes so far.
    writes: usize,
    next_expiring_increment: Duration,
    /// The last value that any client saw in each key.
    pub(super) seen: Vec<Option<Seen>>,
}

pub(super) fn name(key: KeyIndex) -> Bytes {
    format!("key-{key}").into()
}

impl Task {
    pub(super) fn has_id(&self) -> bool {
        matches!(
            self.operation,
            ClientOperation::Put { attempt: Some(_), .. }
                | ClientOperation::Delete { attempt: Some(_), .. }
                | ClientOperation::Command(KeyCommand { attempt: Some(_), .. })
        )
    }
}

impl Workload {
    pub(super) fn new(config: &SimConfig, is_churn: bool, habits: Habits) -> Self {
        Self {
            random: Random::stream(config.seed, Purpose::StrongWorkload),
            seed: config.seed,
            mix: config.mix,
            keys: config.keys,
            is_churn,
            is_padded: config.writes_long_values(),
            has_ids: config.retries.is_some(),
            habits,
            writes: 0,
            next_expiring_increment: Duration::ZERO,
            seen: vec![None; config.keys],
        }
    }

    pub(super) fn think_time(&mut self) -> Duration {
        self.random.micros(0, if self.is_churn { MAX_THINK_MICROS } else { 30_000 })
    }

    /// The checker's form of a value. One that was never written matches no write.
    pub(super) fn number(&self, key: KeyIndex, value: &[u8]) -> i64 {
        let number = match self.is_counter(key) {
            true => str::from_utf8(value).ok().and_then(|text| text.parse().ok()),
            false => operation_of(value).map(|write| write as i64),
        };
        number.unwrap_or(i64::MIN)
    }

    fn is_counter(&self, key: KeyIndex) -> bool {
        (key as u64)
            .wrapping_add(if self.habits.has_calls { 0 } else { self.seed / 2 })
            .is_multiple_of(2)
    }

    /// Draws a key. Each is used about two thirds as often as the one before.
    pub(super) fn key(&mut self, now: Duration) -> KeyIndex {
        let passed = now.as_millis() as usize * KEYS_PER_SECOND / 1000;
        let key = match self.is_churn {
            true if self.random.permille(120) => 3 * self.random.index(passed / 3 + 1),
            true => passed + self.random.index(WINDOW),
            false if self.random.permille(300) => 0,
            false if self.random.permille(100) => self.random.index(self.keys),
            false => (0..).take_while(|_| self.random.permille(666)).count(),
        };
        key % self.keys
    }

    /// Draws an operation on `key`, or `None` for a scan.
    pub(super) fn draw(&mut self, key: KeyIndex, now: Duration) -> Option<Task> {
        let Mix { get, put, delete, expiring_put, scan, .. } = self.mix;
        let kinds = [(0, get.max(10)), (1, put), (2, delete), (3, expiring_put), (4, scan)];
        let ttl = self.random.millis(1, if self.is_churn { 20_000 } else { 2000 });
        let ttl =
            if self.random.permille(200) { LONG_TTL } else { Duration::from_millis(millis(ttl)) };
        Some(match self.random.weighted(&kinds)? {
            0 => Self::get(key),
            1 if self.is_counter(key) && self.random.permille(900) => self.increment(key, None),
            1 => self.write(key, true, None),
            2 if self.is_counter(key) && self.random.permille(600) => self.increment(key, None),
            2 => self.write(key, false, None),
            3 if self.is_counter(key) && self.random.permille(700) => self.increment(key, None),
            3 if self.is_counter(key) && now >= self.next_expiring_increment => {
                // Each is unlike all others, so many indeterminate ones would slow the checker.
                self.next_expiring_increment = now + Duration::from_millis(500);
                self.increment(key, Some(ttl))
            }
            3 => self.write(key, true, Some(ttl)),
            _ => return None,
        })
    }

    pub(super) fn get(key: KeyIndex) -> Task {
        let operation = ClientOperation::Get { key: name(key), level: None, consistency: None };
        Task { key, command: Command::Read, operation, ttl: None, is_call: false }
    }

    /// An update that changes the key whatever it holds.
    pub(super) fn overwrite(&mut self, key: KeyIndex) -> Task {
        match self.is_counter(key) {
            true => self.increment(key, None),
            false => self.write_if(key, true, None, Condition::Always),
        }
    }

    /// A script's operation. Of the first two keys, it uses the counter.
    pub(super) fn scripted(&mut self, action: Action) -> Task {
        let key = usize::from(!self.is_counter(0));
        let mut task = match action {
            Action::Get => Self::get(key),
            Action::Add(amount) => {
                let update = Update::Increment { amount, expiry: Expiry::Ttl(None) };
                let command = Command::Increment { amount, lease: None };
                Task {
                    key,
                    command,
                    operation: ClientOperation::update(name(key), update, None),
                    ttl: None,
                    is_call: false,
                }
            }
            Action::Put | Action::PutWithId => self.write_if(key, true, None, Condition::Always),
            Action::PutIfAbsent => self.write_if(key, true, None, Condition::Absent),
            Action::PutWithTtl => {
                self.write_if(key, true, Some(Duration::from_secs(5)), Condition::Always)
            }
            Action::Delete | Action::DeleteAhead => {
                self.write_if(key, false, None, Condition::Always)
            }
            Action::Touch => self.overwrite(1 - key),
            Action::Publish => unreachable!("it concerns no key"),
        };
        if let Some(attempt) = attempt_of(&mut task.operation) {
            let has_id = !matches!(action, Action::Put | Action::PutIfAbsent | Action::Delete);
            let id = self.random.next();
            *attempt = has_id.then_some(Attempt { id, retried_after_ms: None, first_asked: None });
        }
        task
    }

    fn increment(&mut self, key: KeyIndex, ttl: Option<Duration>) -> Task {
        self.writes += 1;
        let amount = if self.random.permille(900) { 1 } else { -1000 };
        let command = Command::Increment { amount, lease: ttl.map(|_| self.writes as u64) };
        if self.habits.has_calls && ttl.is_none() {
            let attempt =
                Attempt { id: self.random.next(), retried_after_ms: None, first_asked: None };
            let operation = ClientOperation::update(
                name(key),
                super::calls::increment(name(key), amount),
                Some(attempt),
            );
            return Task { key, command, operation, ttl, is_call: true };
        }
        let update = Update::Increment { amount, expiry: Expiry::Ttl(ttl.map(millis)) };
        Task {
            key,
            command,
            operation: ClientOperation::update(name(key), update, self.attempt()),
            ttl,
            is_call: false,
        }
    }

    fn write(&mut self, key: KeyIndex, has_value: bool, ttl: Option<Duration>) -> Task {
        let condition = match (self.random.below(10), self.seen[key].clone()) {
            (0..4, _) => Condition::Always,
            (4, _) | (5..8, None) => Condition::Absent,
            (_, None) => Condition::Version(0),
            (5..8, Some(seen)) if !self.is_counter(key) => Condition::Value(seen.value),
            (_, Some(seen)) => Condition::Version(seen.version),
        };
        self.write_if(key, has_value, ttl, condition)
    }

    fn write_if(
        &mut self,
        key: KeyIndex,
        has_value: bool,
        ttl: Option<Duration>,
        condition: Condition,
    ) -> Task {
        self.writes += 1;
        let value = Bytes::from(match self.is_counter(key) {
            true => (self.writes as i64 * COUNTER_STRIDE).to_string(),
            false => value_of(self.writes, self.is_padded, &mut self.random),
        });
        let command = Command::Write {
            condition: match &condition {
                Condition::Absent | Condition::Version(0) => versioned::Condition::Absent,
                Condition::Value(value) => versioned::Condition::Value(self.number(key, value)),
                Condition::Version(version) => versioned::Condition::Version(*version),
                _ => versioned::Condition::Always,
            },
            value: has_value.then(|| self.number(key, &value)),
            lease: ttl.map(|_| self.writes as u64),
        };
        let (attempt, ttl_ms, context) = (self.attempt(), ttl.map(millis), Bytes::new());
        let (level, consistency) = (None, None);
        let operation = match (condition, has_value) {
            (Condition::Always, true) => ClientOperation::Put {
                key: name(key),
                value,
                ttl_ms,
                expires_at_ms: None,
                level,
                context,
                consistency,
                attempt,
                copy: None,
            },
            (Condition::Always, false) => {
                ClientOperation::Delete { key: name(key), level, context, consistency, attempt }
            }
            (condition, true) => {
                let update = Update::Set { condition, value, expiry: Expiry::Ttl(ttl_ms) };
                ClientOperation::update(name(key), update, attempt)
            }
            (condition, false) => {
                ClientOperation::update(name(key), Update::Delete { condition }, attempt)
            }
        };
        Task { key, command, operation, ttl, is_call: false }
    }

    /// In a run with retries, most updates have an id.
    fn attempt(&mut self) -> Option<Attempt> {
        let has_id = self.has_ids && (self.random.permille(900) || self.habits.is_patient);
        has_id.then(|| Attempt {
            id: self.random.next(),
            retried_after_ms: None,
            first_asked: None,
        })
    }
}

fn millis(ttl: Duration) -> u64 {
    ttl.as_millis() as u64
}
