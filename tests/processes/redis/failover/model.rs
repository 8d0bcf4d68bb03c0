//! What the commands of the load mean on one key, and the check of a recorded history against that.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kvorum_history::Moment;
use kvorum_history::linearizability::{Call, Unexplained, check};
use kvorum_history::model::Model;
use redis::{Connection, RedisResult, Value};

const COMPARE_AND_SET: &str = "
    if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
    redis.call('SET', KEYS[1], ARGV[2])
    return 1";

/// A command on a key that holds a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Get,
    Set(i64),
    SetIfAbsent(i64),
    Delete,
    Increment,
    CompareAndSet { old: i64, new: i64 },
}

/// A reply as a number. `OK` is 1, and null is `None`.
pub(super) type Reply = Option<i64>;

impl Command {
    pub(super) fn send(self, key: &str, connection: &mut Connection) -> RedisResult<Reply> {
        let mut command = redis::Cmd::new();
        match self {
            Self::Get => command.arg(("GET", key)),
            Self::Set(value) => command.arg(("SET", key, value)),
            Self::SetIfAbsent(value) => command.arg(("SET", key, value, "NX")),
            Self::Delete => command.arg(("DEL", key)),
            Self::Increment => command.arg(("INCR", key)),
            Self::CompareAndSet { old, new } => {
                command.arg(("EVAL", COMPARE_AND_SET, 1, key, old, new))
            }
        };
        Ok(match command.query(connection)? {
            Value::Okay => Some(1),
            value => redis::from_redis_value(value).unwrap(),
        })
    }
}

/// The sequential specification of one key.
struct Key;

impl Model for Key {
    type State = Option<i64>;
    type Input = Command;
    type Output = Reply;

    fn initial(&self) -> Self::State {
        None
    }

    fn step(
        &self,
        &state: &Self::State,
        &command: &Command,
        reply: Option<&Reply>,
    ) -> Option<Self::State> {
        let (next, expected) = match command {
            Command::Get => (state, state),
            Command::SetIfAbsent(_) if state.is_some() => (state, None),
            Command::Set(value) | Command::SetIfAbsent(value) => (Some(value), Some(1)),
            Command::Delete => (None, Some(state.is_some().into())),
            Command::Increment => {
                let sum = Some(state.unwrap_or(0) + 1);
                (sum, sum)
            }
            Command::CompareAndSet { old, new } if state == Some(old) => (Some(new), Some(1)),
            Command::CompareAndSet { .. } => (state, Some(0)),
        };
        reply.is_none_or(|reply| *reply == expected).then_some(next)
    }
}

/// One command, as its client saw it.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) client: u64,
    pub(super) node: String,
    pub(super) key: &'static str,
    pub(super) command: Command,
    /// Microseconds since the start of the load, like `ended`.
    pub(super) invoked: u64,
    pub(super) ended: u64,
    pub(super) result: RedisResult<Reply>,
}

impl Event {
    /// `None` if the command certainly had no effect, as `TRYAGAIN` promises.
    fn call(&self) -> Option<Call<Command, Reply>> {
        let returned = match &self.result {
            Ok(reply) => Some((Moment(self.ended), *reply)),
            Err(error) if self.command == Command::Get || error.code() == Some("TRYAGAIN") => {
                return None;
            }
            Err(_) => None,
        };
        let (process, invoked) = (self.client, Moment(self.invoked));
        Some(Call { process, input: self.command, invoked, returned })
    }
}

/// The events of a load, in the order in which they ended.
#[derive(Default)]
pub(super) struct History(pub(super) Vec<Event>);

impl History {
    /// Checks that the commands on each key are linearizable.
    pub(super) fn check(&self) -> Result<(), String> {
        let keys: BTreeSet<_> = self.0.iter().map(|event| event.key).collect();
        keys.into_iter().try_for_each(|key| self.check_key(key))
    }

    fn check_key(&self, key: &str) -> Result<(), String> {
        let of_key = self.0.iter().filter(|event| event.key == key);
        let mut calls: Vec<_> = of_key.filter_map(|event| Some((event, event.call()?))).collect();
        if calls.iter().all(|(_, call)| matches!(call.input, Command::Get | Command::Increment)) {
            resolve_increments(&mut calls);
        }
        let (events, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        match check(&Key, &calls) {
            Ok(_) => Ok(()),
            Err(Unexplained::Stuck(stuck)) => {
                let last = &stuck.linearized[stuck.linearized.len().saturating_sub(10)..];
                let last: String = last.iter().map(|&it| format!("{:?}\n", events[it])).collect();
                let event = events[stuck.call];
                Err(format!("{key} is not linearizable: {event:?} cannot follow\n{last}"))
            }
            Err(error) => Err(format!("{key}: {error}")),
        }
    }

    /// The errors that the clients of the other nodes saw.
    pub(super) fn errors_except_at(&self, node: &str) -> Vec<String> {
        let failed = self.0.iter().filter(|event| event.node != node && event.result.is_err());
        failed.map(|event| format!("{event:?}")).collect()
    }

    /// Guards against a history that passes because some command always fails or does nothing.
    pub(super) fn assert_every_command_had_every_result(&self) {
        let kind = |event: &Event| {
            let reply = *event.result.as_ref().ok()?;
            Some(match event.command {
                Command::Get => ("GET", reply.is_some()),
                Command::Set(_) => ("SET", true),
                Command::SetIfAbsent(_) => ("SET NX", reply.is_some()),
                Command::Delete => ("DEL", reply == Some(1)),
                Command::Increment => ("INCR", reply == Some(1)),
                Command::CompareAndSet { .. } => ("EVAL", reply == Some(1)),
            })
        };
        let kinds: BTreeSet<_> = self.0.iter().filter_map(kind).collect();
        assert_eq!(kinds.len(), 11, "{kinds:?}");
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut errors = BTreeMap::<_, usize>::new();
        for event in &self.0 {
            if let Err(error) = &event.result {
                *errors.entry(format!("{}: {error}", event.node)).or_default() += 1;
            }
        }
        let longest_ms = self.0.iter().map(|it| (it.ended - it.invoked) / 1000).max().unwrap_or(0);
        write!(
            f,
            "{} commands, the longest took {longest_ms} ms; errors: {errors:#?}",
            self.0.len()
        )
    }
}

/// Decides the outcome of a counter's indeterminate increments, since the search would try each of
/// them in place of each concurrent one. They are interchangeable, so if there is any
/// linearization, there is one in which the earliest of them produce the counts that no increment
/// returned.
fn resolve_increments(calls: &mut Vec<(&Event, Call<Command, Reply>)>) {
    calls.sort_by_key(|(_, call)| call.invoked);
    let count = |call: &Call<Command, Reply>| call.returned.and_then(|(_, reply)| reply);
    let highest = calls.iter().filter_map(|(_, call)| count(call)).max().unwrap_or(0);
    let increments = calls.iter().filter(|(_, call)| call.input == Command::Increment);
    let returned: BTreeSet<_> = increments.filter_map(|(_, call)| count(call)).collect();
    let end = Moment(calls.iter().map(|(event, _)| event.ended).max().unwrap_or(0) + 1);
    let mut gaps = (1..=highest).filter(|count| !returned.contains(count));
    calls.retain_mut(|(_, call)| {
        call.returned = call.returned.or_else(|| Some((end, Some(gaps.next()?))));
        call.returned.is_some()
    });
}
