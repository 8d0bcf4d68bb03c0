//! Tests a Lua rate limiter without a Redis server, and without waiting for its window to pass.

use kvorum_redis::{Context, Entry, Reply, Slot};
use kvorum_script::{Call, Limits, Outcome, run};

const LIMITER: &[u8] = b"
local rule = cjson.decode(ARGV[1])
local used = redis.call('incr', KEYS[1])
if used == 1 then redis.call('expire', KEYS[1], rule.seconds) end
if used > rule.requests then return redis.call('ttl', KEYS[1]) end
return 0";

fn main() {
    let (keys, args) = (["ada".into()], [r#"{"requests": 2, "seconds": 10}"#.into()]);
    let mut stored: Option<Entry> = None;
    for second in [0, 1, 4, 11] {
        let now = 1_700_000_000_000 + 1000 * second;
        let live = stored.filter(|entry| entry.expires_at_ms.is_none_or(|at| at > now));
        let mut slot = Slot::new(live, Context::new(now, 1));
        let call = Call::new(LIMITER, &keys, &args);
        match run(call, Some(b"ada"), &mut slot, Limits::WORKER).outcome {
            Outcome::Reply(Reply::Integer(0)) => println!("{second} s: allowed"),
            Outcome::Reply(Reply::Integer(wait)) => println!("{second} s: retry in {wait} s"),
            other => println!("{second} s: the script failed: {other:?}"),
        }
        stored = slot.into_entry();
    }
}
