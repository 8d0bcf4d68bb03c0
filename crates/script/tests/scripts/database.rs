//! A script works on any keys of a database.

use bytes::Bytes;
use kvorum_redis::database::{Database, KeyPage, Rows, Settings};
use kvorum_redis::{Context, Entry, Interruption, Reply};
use kvorum_script::{Call, Limit, Limits, Outcome, run_in};

/// No keys, except that `cold` has not been loaded.
struct Empty;

impl Rows for Empty {
    fn get(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        if key == "cold" { Err(Interruption::Unavailable) } else { Ok(None) }
    }

    fn page(&mut self, _: u128, _: u32) -> Result<Option<Bytes>, Interruption> {
        Ok(None)
    }

    fn new_id(&mut self) -> u128 {
        1
    }

    fn keys(&mut self, _: &Bytes, _: Option<&Bytes>) -> Result<KeyPage, Interruption> {
        Ok(KeyPage::default())
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        Ok(0)
    }
}

fn eval(source: &str) -> Result<Outcome, Interruption> {
    let mut rows = Empty;
    let mut database = Database::new(&mut rows, Settings::new(0, Context::new(1_000_000, 7)));
    let mut limits = Limits::WORKER;
    limits.memory_bytes = 4 << 20;
    run_in(Call::new(source.as_bytes(), &[], &[]), &mut database, limits).map(|run| run.outcome)
}

#[test]
fn a_job_queue_builds_its_keys_and_passes_large_batches() {
    let source = "local call, ids = redis.call, {}
        for id = 1, 7000 do ids[id] = 'job' .. id end
        call('lpush', 'wait', unpack(ids))
        local id = coroutine.wrap(function() return call('rpoplpush', 'wait', 'active') end)()
        call('hset', id, 'options', cjson.encode(cmsgpack.unpack(cmsgpack.pack({delay = 1}))))
        call('publish', 'events', id)
        assert(call('exists', '') == 0 and not call('blmpop', 0, 1, 'none', 'left'))
        return call('del', unpack(ids)) + #call('keys', '*')";
    assert_eq!(eval(source), Ok(Outcome::Reply(Reply::Integer(3))));
}

#[test]
fn an_unavailable_key_cannot_be_caught() {
    assert_eq!(eval("pcall(redis.pcall, 'get', 'cold') return 1"), Err(Interruption::Unavailable));
}

#[test]
fn the_memory_limit_counts_messages_and_the_last_value_of_each_key() {
    let repeat = |command| {
        eval(&format!("local v = ('x'):rep(1e5) for i = 1, 99 do redis.call({command}, v) end"))
    };
    assert_eq!(repeat("'set', 'k'"), Ok(Outcome::Reply(Reply::Null)));
    assert_eq!(repeat("'set', i"), Ok(Outcome::Exceeded(Limit::Memory)));
    assert_eq!(repeat("'publish', 'c'"), Ok(Outcome::Exceeded(Limit::Memory)));
}
