//! The workload of scenario `redis`, for the leader that real nodes run.
//!
//! Every write appends its id to the list `log`, and adds one to `count`, atomically in one of the
//! ways that Redis offers. So the log is the order in which the writes have run.

mod order;
pub(crate) mod services;

use bytes::Bytes;
use kvorum_node::ClientOperation;
use kvorum_node::strong::Invocation;
use kvorum_redis::Reply;
use kvorum_redis_leader::call::{
    GroupCall, Mode, Output, Part, Stamp, Verdict, Words, decode_replies,
};
use prost::Message;

use super::Habits;
use super::procedure::attempt;
use crate::coverage::Coverage;
use crate::random::{Purpose, Random};
use order::Order;
use services::SLOW;

/// All keys are in the bank's group, but outside its range.
pub(super) const COUNT: &str = "count{bank}";
pub(super) const LOG: &str = "log{bank}";
/// An id is padded to this length, so that the log soon becomes a tree.
const ID_BYTES: usize = 100;
/// The scripts declare no keys, so the leader meets rows that it has not loaded.
const APPEND: &str = "
    local count = (redis.call('GET', 'count{bank}') or 0) + 1
    local length = redis.call('RPUSH', 'log{bank}', ARGV[2])
    redis.call('SET', 'count{bank}', count)
    return {count, length}";
/// Fills a cache so fast that writers wait for eviction, and are overtaken meanwhile.
const FILL: &str = "
    redis.call('SET', ARGV[2] .. '{bank}', string.rep('x', 1500), 'EX', 10000000)";
/// With ranges, every other write renames a list with pages between two distant keys, and compares
/// it with its digest. `KEYS` must find it under exactly one of them.
const RENAME: &str = "
    if ARGV[2] % 2 == 0 then
        local from, to = 'archive{bank}', 'vault{bank}'
        if redis.call('EXISTS', from) == 0 then from, to = to, from end
        local function digest(key)
            return redis.sha1hex(table.concat(redis.call('LRANGE', key, 0, -1)))
        end
        if digest(from) ~= (redis.call('GET', 'digest{bank}') or redis.sha1hex('')) then
            return redis.error_reply(from .. ' differs from its digest')
        end
        redis.call('RPUSH', from, string.rep(ARGV[2], 5))
        redis.call('LTRIM', from, -16, -1)
        redis.call('SET', 'digest{bank}', digest(from))
        redis.call('RENAME', from, to)
        if ARGV[2] % 6 == 0 and #redis.call('KEYS', '[av][ra][cu]*') ~= 1 then
            return redis.error_reply('the list does not have exactly one key')
        end
    end";
const APPEND_REPLY_BYTES: u64 = 3 * size_of::<Reply>() as u64;
const READ: &str = "
    local count = redis.call('GET', 'count{bank}') or 0
    local last = redis.call('LRANGE', 'log{bank}', -8, -1)
    return {count + 0, redis.call('LLEN', 'log{bank}'), last}";

pub(crate) struct RedisClients {
    random: Random,
    order: Order,
    last_id: u64,
    append_script: Bytes,
    uses_ranges: bool,
}

/// One call to the leader.
pub(super) struct RedisRequest {
    call: GroupCall,
    stage: Stage,
    /// The id of its attempts.
    attempt: u64,
    /// The length that the log was known to have when the request was made.
    known_length: u64,
}

#[derive(Clone)]
enum Stage {
    /// It appends these ids: with a script for each, or with a transaction.
    Append(Vec<u64>),
    Read,
    /// The first two steps of a transaction that computes the count on the client.
    Watch,
    ReadWatched(Vec<Stamp>),
}

impl RedisRequest {
    pub(super) fn is_write(&self) -> bool {
        matches!(self.stage, Stage::Append(_))
    }

    pub(super) fn operation(&self) -> ClientOperation {
        let mut invocation = Invocation::default();
        invocation.input = self.call.encode_to_vec().into();
        invocation.needs_space = self.is_write();
        let attempt = if self.is_write() { Some(attempt(self.attempt)) } else { None };
        ClientOperation::procedure(self.call.key.clone(), invocation, attempt)
    }
}

impl RedisClients {
    pub(crate) fn new(seed: u64, habits: Habits) -> Self {
        let prelude = if habits.uses_cache {
            FILL
        } else if habits.uses_ranges {
            RENAME
        } else {
            ""
        };
        Self {
            random: Random::stream(seed, Purpose::Redis),
            order: Order::default(),
            last_id: 0,
            append_script: format!("{prelude}{APPEND}").into(),
            uses_ranges: habits.uses_ranges,
        }
    }

    pub(super) fn draw(&mut self) -> RedisRequest {
        match self.random.below(10) {
            8.. => self.combined(),
            0 => {
                let id = self.next_id();
                let commands = [
                    format!("RPUSH ready{{bank}} {id:0ID_BYTES$}"),
                    format!("LMOVE ready{{bank}} {LOG} LEFT RIGHT"),
                    format!("INCR {COUNT}"),
                    format!("LLEN {LOG}"),
                ];
                self.request(Stage::Append(vec![id]), call(Mode::Transaction, &commands))
            }
            1..3 => {
                let watched = vec![Stamp { key: COUNT.into(), ..Stamp::default() }];
                self.request(Stage::Watch, GroupCall { watched, ..call(Mode::Watch, &[]) })
            }
            3..5 => {
                let ids: Vec<_> = (0..=self.random.below(3)).map(|_| self.next_id()).collect();
                let commands = self.append_commands(&ids);
                self.request(Stage::Append(ids), call(Mode::Pipeline, &commands))
            }
            _ => {
                let command = format!("EVALSHA_RO {}", self.script(READ.as_bytes()));
                self.request(Stage::Read, call(Mode::Pipeline, &[command]))
            }
        }
    }

    /// The pipelines of several connections. Some have the memory for only one reply, or for none.
    fn combined(&mut self) -> RedisRequest {
        let mut parts = Vec::new();
        let mut ids = Vec::new();
        for _ in 0..2 + self.random.below(2) {
            let commands = 1 + self.random.below(2) as u32;
            ids.extend((0..commands).map(|_| self.next_id()));
            let reply_bytes = self.random.below(4) * APPEND_REPLY_BYTES;
            parts.push(Part { commands, reply_bytes, is_resumed: false });
        }
        let commands = self.append_commands(&ids);
        let call = GroupCall {
            parts,
            sources: vec![self.append_script.clone()],
            ..call(Mode::Combined, &commands)
        };
        self.request(Stage::Append(ids), call)
    }

    /// A read of the whole log.
    pub(super) fn read_all(&mut self) -> RedisRequest {
        let commands =
            [format!("GET {COUNT}"), format!("LLEN {LOG}"), format!("LRANGE {LOG} 0 -1")];
        self.request(Stage::Read, call(Mode::Transaction, &commands))
    }

    /// Checks a leader's output, and returns the request with which the client goes on.
    pub(super) fn record(
        &mut self,
        request: &RedisRequest,
        output: Bytes,
        coverage: &mut Coverage,
    ) -> Result<Option<RedisRequest>, String> {
        let output = Output::decode(output).map_err(|error| error.to_string())?;
        let replies = match output.verdict {
            Some(Verdict::Replies(replies)) => decode_replies(&replies).unwrap_or_default(),
            Some(Verdict::UnknownScript(())) if request.call.sources.is_empty() => {
                let sources = vec![self.append_script.clone(), READ.into()];
                let call = GroupCall { sources, ..request.call.clone() };
                return Ok(Some(self.request(request.stage.clone(), call)));
            }
            Some(Verdict::WatchBroken(())) => {
                coverage.broken_watches += 1;
                return self.reject(request).map(|()| None);
            }
            Some(Verdict::NoWorker(())) => return self.reject(request).map(|()| None),
            other => return Err(format!("the leader replies {other:?} to {:?}", request.call)),
        };
        // A script returns in one array what a transaction returns as its last replies.
        let units: Vec<&[Reply]> = match request.call.mode() {
            Mode::Pipeline | Mode::Combined => {
                replies.iter().map(elements).collect::<Result<_, _>>()?
            }
            _ => vec![&replies],
        };
        match (&request.stage, &units[..]) {
            (Stage::Watch, _) => {
                let read = call(Mode::Transaction, &[format!("GET {COUNT}")]);
                return Ok(Some(self.request(Stage::ReadWatched(output.stamps), read)));
            }
            (Stage::ReadWatched(stamps), [[count]]) => {
                return Ok(Some(self.append_watched(stamps.clone(), number(count)?)));
            }
            (Stage::Read, [[count, length, last]]) => {
                let ids: Result<Vec<_>, _> = elements(last)?.iter().map(number).collect();
                self.order.observe(same(count, length)?, &ids?, request.known_length)?;
            }
            (Stage::Append(ids), mut units) if request.call.mode() == Mode::Combined => {
                let mut ids = &ids[..];
                for (part, answered) in request.call.parts.iter().zip(output.answered) {
                    let own_ids =
                        ids.split_off(..part.commands as usize).expect("the parts add up");
                    let own_units =
                        units.split_off(..answered as usize).ok_or("a reply is missing")?;
                    self.record_appends(request, own_ids, own_units, coverage)?;
                }
            }
            (Stage::Append(ids), [_, ..]) => {
                self.record_appends(request, ids, &units, coverage)?;
            }
            _ => return Err(format!("the leader replies {replies:?} to {:?}", request.call)),
        }
        Ok(None)
    }

    /// Checks one connection's writes. Those without a reply must never take effect.
    fn record_appends(
        &mut self,
        request: &RedisRequest,
        ids: &[u64],
        units: &[&[Reply]],
        coverage: &mut Coverage,
    ) -> Result<(), String> {
        let mut known_length = request.known_length;
        for (id, replies) in ids.iter().zip(units) {
            let [.., count, length] = replies else {
                return Err(format!("write {id} has the replies {replies:?}"));
            };
            let length = same(count, length)?;
            self.order.observe(length, &[*id], known_length + 1)?;
            known_length = length;
            coverage.redis_writes += 1;
        }
        self.order.reject(&ids[units.len()..])
    }

    /// Notes that a request must never take effect.
    pub(super) fn reject(&mut self, request: &RedisRequest) -> Result<(), String> {
        match &request.stage {
            Stage::Append(ids) => self.order.reject(ids),
            _ => Ok(()),
        }
    }

    /// Only the watch keeps `count` from being stale.
    fn append_watched(&mut self, watched: Vec<Stamp>, count: u64) -> RedisRequest {
        let id = self.next_id();
        let commands = [
            format!("SET {COUNT} {count}"),
            format!("INCR {COUNT}"),
            format!("RPUSH {LOG} {id:0ID_BYTES$}"),
        ];
        let call = GroupCall { watched, ..call(Mode::Transaction, &commands) };
        self.request(Stage::Append(vec![id]), call)
    }

    fn request(&mut self, stage: Stage, mut call: GroupCall) -> RedisRequest {
        // The keys are in two journals, which then coordinate against each other.
        if self.uses_ranges && self.random.permille(500) {
            call.key = COUNT.into();
        }
        RedisRequest { call, stage, attempt: self.random.next(), known_length: self.order.length() }
    }

    fn append_commands(&mut self, ids: &[u64]) -> Vec<String> {
        let source = self.append_script.clone();
        ids.iter().map(|id| format!("EVALSHA {} {id:0ID_BYTES$}", self.script(&source))).collect()
    }

    /// The first arguments for `EVALSHA`.
    fn script(&mut self, source: &[u8]) -> String {
        let pace = if self.random.permille(400) { SLOW } else { "quick" };
        format!("{} 0 {pace}", kvorum_script::sha1_hex(source))
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

fn call(mode: Mode, commands: &[String]) -> GroupCall {
    let words = |line: &String| Words {
        args: line.split(' ').map(|word| word.to_owned().into()).collect(),
    };
    GroupCall {
        key: LOG.into(),
        mode: mode.into(),
        commands: commands.iter().map(words).collect(),
        reply_bytes: u64::MAX,
        ..GroupCall::default()
    }
}

fn elements(reply: &Reply) -> Result<&[Reply], String> {
    match reply {
        Reply::Array(elements) => Ok(elements),
        other => Err(format!("{other:?} is no array")),
    }
}

fn number(reply: &Reply) -> Result<u64, String> {
    let number = match reply {
        Reply::Null => Some(0),
        Reply::Integer(number) => u64::try_from(*number).ok(),
        Reply::Bulk(digits) => String::from_utf8_lossy(digits).parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| format!("{reply:?} is no number"))
}

fn same(count: &Reply, length: &Reply) -> Result<u64, String> {
    if number(count)? != number(length)? {
        return Err(format!("the count is {count:?}, but the log's length is {length:?}"));
    }
    number(length)
}
