//! Collections that grow from one row to a tree of three levels, and shrink to nothing.

use bytes::Bytes;

use super::{Args, COMPACT, compare, exchange};
use crate::redis::harness::{Raw, RedisServer, Value, random, start};

/// A leaf holds at most two elements, and an inner page fewer than 200 leaves.
const ELEMENTS: u64 = 400;
const ELEMENT_BYTES: usize = 700;
const STEPS_PER_PIPELINE: u64 = 20;

/// For each type: the commands of which one adds or removes at each step, those that end each
/// pipeline, and one that reads everything. `#` is the step's element, `@` its number, and `?` a
/// random rank.
const TYPES: [[&str; 4]; 5] = [
    [
        "RPUSH l # | LPUSH l #",
        "LPOP l | RPOP l | LTRIM l 1 -1",
        "LINSERT l AFTER # x | LPOS l x | LREM l -1 x | LSET l ? # | LINDEX l -? | LLEN l",
        "LRANGE l 0 -1",
    ],
    ["HSET h @ #", "HDEL h @", "HMGET h @ ? ? | HSTRLEN h ? | HLEN h", "HGETALL h"],
    ["SADD t #", "SREM t # | SMOVE t moved #", "SMISMEMBER t # x | SCARD t", "SMEMBERS t"],
    [
        "ZADD z ? #",
        "ZREM z # | ZREM z # | ZPOPMAX z 2 | ZREMRANGEBYRANK z 0 1",
        "ZADD z XX ? # | ZRANK z # | ZCOUNT z (? ? | ZRANGE z +inf ? BYSCORE REV LIMIT 9 2",
        "ZRANGE z 0 -1 WITHSCORES",
    ],
    [
        "XADD x 1-* f #",
        "XDEL x 1-@",
        "XREADGROUP GROUP g c? COUNT 15 STREAMS x > | XACK x g 1-? 1-? | XTRIM x MAXLEN 390
         | XAUTOCLAIM x g c 0 1-? COUNT 9 JUSTID | XREVRANGE x 1-? - COUNT 2 | XPENDING x g",
        "XINFO STREAM x FULL COUNT 0",
    ],
];

#[test]
#[ignore = "cargo xtask ci runs it"]
fn collections_grow_and_shrink_as_in_redis() {
    let real =
        RedisServer::start_with(&[&COMPACT[..], &["--hash-max-listpack-entries", "9999"]].concat());
    let cluster = start(1, &["--partitions", "4", "--redis-placement", "single"]);
    let mut servers = [&cluster.nodes[0].redis, &real.address].map(|address| Raw::connect(address));
    let mut check = |pipeline: &[Args]| {
        let [ours, redis] = servers.each_mut().map(|server| exchange(server, pipeline));
        if let Some(at) = compare::first_difference(pipeline, &ours, &redis) {
            panic!("{:?}\n  Kvorum: {:?}\n  Redis:  {:?}", pipeline[at], ours[at], redis[at]);
        }
        ours
    };
    check(&expand("XGROUP CREATE x g 0 MKSTREAM", 0));
    for [grow, shrink, probes, read] in TYPES {
        // Each stride visits all elements, in its own order.
        for (writes, stride) in [(grow, 37), (shrink, 91)] {
            let mut pipeline = Vec::new();
            for step in 1..=ELEMENTS {
                let number = step * stride % ELEMENTS;
                let mut choices = expand(writes, number);
                pipeline.push(choices.swap_remove(step as usize % choices.len()));
                if step.is_multiple_of(ELEMENTS / 4) {
                    pipeline.extend(expand(read, number));
                }
                if step.is_multiple_of(STEPS_PER_PIPELINE) {
                    pipeline.extend(expand(probes, number));
                    check(&std::mem::take(&mut pipeline));
                }
            }
        }
    }
    assert_eq!(check(&expand("EXISTS l h t z | XLEN x", 0)), [0, 0].map(Value::Integer));
}

fn expand(commands: &str, number: u64) -> Vec<Args> {
    let word = |(position, word): (usize, &str)| {
        if word == "#" {
            return Bytes::from(number.to_string() + &"x".repeat(ELEMENT_BYTES));
        }
        let rank = random((number, position)) % ELEMENTS;
        Bytes::from(word.replace('@', &number.to_string()).replace('?', &rank.to_string()))
    };
    commands
        .split('|')
        .map(|command| command.split_whitespace().enumerate().map(word).collect())
        .collect()
}
