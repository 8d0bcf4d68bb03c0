//! Compares replies, with their RESP types and whole error texts, except for what is unspecified.

use bytes::Bytes;
use kvorum_redis::number::format_double;

use super::super::harness::Value;
use super::{Args, name_of};

/// How much later one server may run a command than the other.
const TOLERANCE_MS: u64 = 120_000;

/// What a reply leaves open.
#[derive(Clone, Copy, PartialEq)]
enum Freedom {
    Nothing,
    Order,
    /// Which strings and scores it has, but not their number or types.
    Choice,
    /// A time, in units of this many milliseconds.
    Time(u64),
    /// The size of a value in memory.
    Size,
    /// See [`Value::masked`].
    StreamDetails,
}

fn freedom(args: &[Bytes]) -> Freedom {
    match name_of(args) {
        "smembers" | "sunion" | "sinter" | "sdiff" | "keys" => Freedom::Order,
        "hrandfield" | "srandmember" | "zrandmember" | "spop" | "randomkey" => Freedom::Choice,
        "ttl" | "expiretime" => Freedom::Time(1000),
        "pttl" | "pexpiretime" => Freedom::Time(1),
        "memory|usage" => Freedom::Size,
        "xpending" | "xinfo|stream" | "xinfo|consumers" | "xinfo|groups" => Freedom::StreamDetails,
        _ => Freedom::Nothing,
    }
}

/// Whether a command has only one right reply.
pub(super) fn is_exact(args: &[Bytes]) -> bool {
    freedom(args) == Freedom::Nothing
}

/// The index of the first command of a round whose replies differ.
pub(super) fn first_difference(round: &[Args], ours: &[Value], redis: &[Value]) -> Option<usize> {
    let mut queued = Vec::new();
    round.iter().zip(ours.iter().zip(redis)).position(|(args, (ours, redis))| {
        let is_equal = match (name_of(args), ours, redis) {
            ("exec", Value::Array(ours), Value::Array(redis)) if ours.len() == redis.len() => {
                assert_eq!(redis.len(), queued.len(), "a round has at most one transaction");
                let mut replies = ours.iter().zip(redis).zip(&queued);
                replies.all(|((ours, redis), freedom)| agree(*freedom, ours, redis))
            }
            _ => agree(freedom(args), ours, redis),
        };
        if *redis == Value::status("QUEUED") {
            queued.push(freedom(args));
        }
        !is_equal
    })
}

fn agree(freedom: Freedom, ours: &Value, redis: &Value) -> bool {
    match (freedom, ours, redis) {
        (Freedom::Order, ..) => sorted(ours) == sorted(redis),
        (Freedom::Choice, ..) => shape(ours) == shape(redis),
        (Freedom::Time(unit_ms), Value::Integer(ours @ 0..), Value::Integer(redis @ 0..)) => {
            ours.abs_diff(*redis) <= TOLERANCE_MS / unit_ms
        }
        (Freedom::Size, Value::Integer(1..), Value::Integer(1..)) => true,
        (Freedom::StreamDetails, ..) => {
            agree_on_stream(&Value::Null, &ours.masked(), &redis.masked())
        }
        _ => agree_in_value(ours, redis),
    }
}

/// Equality, except for the last digits of a double, of which Redis does not always find the best.
fn agree_in_value(ours: &Value, redis: &Value) -> bool {
    match (ours, redis) {
        _ if ours == redis => true,
        (Value::Array(ours), Value::Array(redis)) if ours.len() == redis.len() => {
            ours.iter().zip(redis).all(|(ours, redis)| agree_in_value(ours, redis))
        }
        (Value::Double(ours), Value::Double(redis)) => is_same_double(ours, redis),
        (Value::Bulk(_), Value::Bulk(_)) => is_same_double(&ours.text(), &redis.text()),
        _ => false,
    }
}

fn is_same_double(ours: &str, redis: &str) -> bool {
    let Ok(number) = redis.parse::<f64>() else { return false };
    let mantissa = redis.split('e').next().unwrap_or_default().replace(['-', '.'], "");
    let has_all_digits = matches!(mantissa.trim_matches('0').len(), 16 | 17);
    // Replies that are integers in text, such as counters, must agree in every digit.
    let is_exact_integer = redis.parse::<i64>().is_ok();
    has_all_digits && !is_exact_integer && ours == format_double(number)
}

/// Redis 7.2 counts entries as unread forever if they were trimmed before a group has read them.
fn agree_on_stream(label: &Value, ours: &Value, redis: &Value) -> bool {
    match (ours, redis) {
        (Value::Integer(ours), Value::Integer(redis)) if *label == Value::bulk("lag") => {
            ours <= redis
        }
        (Value::Integer(ours), Value::Integer(redis)) if *label == Value::bulk("entries-read") => {
            ours >= redis
        }
        (Value::Array(ours), Value::Array(redis)) if ours.len() == redis.len() => {
            let labels = [&Value::Null].into_iter().chain(ours);
            labels
                .zip(ours)
                .zip(redis)
                .all(|((label, ours), redis)| agree_on_stream(label, ours, redis))
        }
        (Value::Map(ours), Value::Map(redis)) if ours.len() == redis.len() => {
            ours.iter().zip(redis).all(|((label, ours), (other, redis))| {
                label == other && agree_on_stream(label, ours, redis)
            })
        }
        _ => ours == redis,
    }
}

fn sorted(reply: &Value) -> Value {
    let mut reply = reply.clone();
    if let Value::Array(items) | Value::Set(items) = &mut reply {
        items.sort();
    }
    reply
}

fn shape(reply: &Value) -> Value {
    match reply {
        Value::Bulk(_) => Value::Bulk(Vec::new()),
        Value::Double(_) => Value::Double(String::new()),
        Value::Array(items) => Value::Array(items.iter().map(shape).collect()),
        Value::Set(items) => Value::Set(items.iter().map(shape).collect()),
        other => other.clone(),
    }
}

#[test]
fn only_what_is_unspecified_may_differ() {
    let (ab, ba) = (Value::bulks(&["a", "b"]), Value::bulks(&["b", "a"]));
    let error = |text: &str| Value::Error(text.to_owned());
    let pending =
        |idle_ms, deliveries| Value::Array([idle_ms, deliveries].map(Value::Integer).into());
    for (command, ours, redis, is_equal) in [
        ("smembers k", ab.clone(), ba.clone(), true),
        ("smembers k", ab.clone(), Value::Set(ab.items().to_vec()), false),
        ("smembers k", ab.clone(), Value::bulks(&["a", "c"]), false),
        ("hkeys k", ab.clone(), ba, false),
        ("spop k 2", ab.clone(), Value::bulks(&["c", "d"]), true),
        ("spop k 2", ab, Value::bulks(&["a"]), false),
        ("ttl k", Value::Integer(5000), Value::Integer(4990), true),
        ("ttl k", Value::Integer(5000), Value::Integer(4000), false),
        ("ttl k", Value::Integer(-1), Value::Integer(-2), false),
        ("xpending k g", pending(5, 1), pending(6, 1), true),
        ("xpending k g", pending(5, 1), pending(5, 2), false),
        ("zscore k m", Value::bulk("1e+23"), Value::bulk("99999999999999990000000"), true),
        ("zscore k m", Value::bulk("0.10000000000000001"), Value::bulk("0.1"), false),
        ("lpop k 1", Value::NullBulk, Value::NullArray, false),
        ("get k", error("ERR one"), error("ERR other"), false),
    ] {
        let [multi, args, exec] =
            ["multi", command, "exec"].map(|it| it.split(' ').map(Bytes::from).collect::<Args>());
        let executed =
            |it: &Value| [Value::ok(), Value::status("QUEUED"), Value::Array(vec![it.clone()])];
        let round = [multi, args.clone(), exec];
        let difference = first_difference(&round, &executed(&ours), &executed(&redis));
        assert_eq!(difference, (!is_equal).then_some(2), "{command}");
        assert_eq!(first_difference(&[args], &[ours], &[redis]).is_none(), is_equal, "{command}");
    }
}
