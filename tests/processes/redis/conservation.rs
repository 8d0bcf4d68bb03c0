//! Commands and transactions over several keys lose nothing and double nothing, beside a writer
//! and at the size limit.

use std::thread;
use std::time::Duration;

use bytes::Bytes;
use kvorum_redis::{Command, Group};

use super::harness::{Raw, Value, random, start_keyed};
use super::pipelines::ready;

const UNITS: i64 = 24;
const INCR: &str = "INCR src";
const SADD: &str = "SADD src #";
const ZADD: &str = "ZADD src 1 #";
const RPUSH: &str = "RPUSH src #";
const PFADD: &str = "PFADD src #";
const APPEND: &str = "APPEND src x";

/// How a writer adds the unit `#` to `src`, and commands that move units elsewhere: to a new key
/// `dst`, to `all`, or into the reply that is marked with `=`. `full` has no room for another.
const MOVES: &[(&str, &str)] = &[
    (INCR, "RENAME src dst"),
    (RPUSH, "RENAMENX src dst"),
    (INCR, "RENAME src tmp; RENAME tmp dst"),
    (RPUSH, "RENAME src tmp; =LLEN tmp; UNLINK tmp none"),
    (INCR, "COPY src dst; SET src 0"),
    (INCR, "COPY src dst DB 0; MSET src 0 tmp 0"),
    (INCR, "=MGET src none; EXISTS src none; TOUCH src none; DEL src none"),
    (RPUSH, "=LLEN src; DBSIZE; DEL src"),
    (INCR, "BITOP OR dst src none; DEL src"),
    (APPEND, "=LCS src xs LEN; DEL src"),
    (SADD, "SUNIONSTORE all all src; DEL src"),
    (SADD, "SINTERSTORE dst src src; DEL src"),
    (SADD, "SDIFFSTORE dst src none; PEXPIREAT src 1"),
    (SADD, "=SUNION src none; SINTER src none; SINTERCARD 2 src none; DEL src"),
    (SADD, "=SDIFF src none; SPOP src 100"),
    ("ZINCRBY src 1 m", "ZUNIONSTORE all 2 all src; DEL src"),
    (ZADD, "ZINTERSTORE dst 1 src; ZREMRANGEBYRANK src 0 -1"),
    (ZADD, "ZDIFFSTORE dst 2 src none; DEL src"),
    (ZADD, "ZRANGESTORE dst src 0 -1; DEL src"),
    ("GEOADD src 1 2 #", "=GEOSEARCHSTORE near src FROMLONLAT 1 2 BYRADIUS 1 km; DEL src"),
    (ZADD, "=ZUNION 2 src none; ZINTER 2 src none; ZINTERCARD 2 src none; DEL src"),
    (ZADD, "=ZDIFF 2 src none; DEL src"),
    (PFADD, "=PFCOUNT src none; DEL src"),
    (PFADD, "PFMERGE all src; DEL src"),
];

/// The same for commands that must fail, and move nothing. `BIG` exceeds the size limit.
const REFUSED: &[(&str, &str)] = &[
    (SADD, "SUNIONSTORE full full src; DEL src"),
    (SADD, "SREM src m0; SADD full m0"),
    (RPUSH, "DEL src; RPUSH src BIG"),
    (INCR, "SET dst BIG; DEL src"),
    (INCR, "MSET src 0 dst BIG"),
    (SADD, "SRANDMEMBER src -1000000; DEL src"),
    (INCR, "EVAL redis.call('del',KEYS[1])redis.call('set',KEYS[1],ARGV[1]) 1 src BIG"),
    (INCR, "GET src; FLUSHDB"),
    (INCR, "MSETNX dst 1 src 1"),
    (SADD, "SMOVE src dst m0"),
    (RPUSH, "LMOVE src dst LEFT LEFT; RPOPLPUSH src dst; LMPOP 2 src dst LEFT"),
    (RPUSH, "BLMOVE src dst LEFT LEFT 1; BRPOPLPUSH src dst 1; BLMPOP 1 2 src dst LEFT"),
    (RPUSH, "BLPOP src dst 1; BRPOP src dst 1"),
    (ZADD, "ZMPOP 2 src dst MIN; BZMPOP 1 2 src dst MIN; BZPOPMIN src dst 1; BZPOPMAX src dst 1"),
];

#[test]
fn every_command_with_several_keys_has_a_case() {
    let args = vec![Bytes::from("2"); 7];
    for command in Command::all().iter().filter(|command| command.keys(&args).count() > 1) {
        let name = command.name().to_uppercase();
        let mut words = MOVES.iter().chain(REFUSED).flat_map(|(_, moves)| moves.split([' ', '=']));
        let is_on_one_key = matches!(command.group(), Group::Scripting | Group::Transactions);
        assert!(is_on_one_key || words.any(|word| word == name), "{name}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn elements_and_sums_are_conserved() {
    let cluster = start_keyed(3, &["--partitions", "4"]);
    cluster.run("n1", &["keyspace", "create", "db0", "--mode", "strong", "--max-pair", "2KiB"]);
    let mut writer = ready(&cluster.node("n1").redis);
    let mut mover = ready(&cluster.node("n2").redis);
    assert_eq!(mover.run(&format!("SADD full {}", "f".repeat(2040))), Value::Integer(1));
    mover.run(&format!("SET xs {}", "x".repeat(100)));
    for case in MOVES.iter().chain(REFUSED) {
        let (add, moves) = *case;
        let mut write = |unit| {
            let reply = writer.run(&add.replace('#', &format!("m{unit}")));
            assert!(!has_error(&reply), "{reply:?}");
        };
        write(0);
        let mut moved = 0;
        let mut last = Value::Null;
        thread::scope(|scope| {
            let writing = scope.spawn(|| {
                for unit in 1..UNITS {
                    thread::sleep(Duration::from_millis((random((case, unit)) % 4).pow(2)));
                    write(unit);
                }
            });
            let mut is_last = false;
            while !is_last {
                is_last = writing.is_finished();
                last = run(&mut mover, moves);
                let marked = moves.split("; ").position(|command| command.starts_with('='));
                let returned = marked.filter(|_| !has_error(&last)).map(|at| &last.items()[at]);
                moved += returned.map_or(0, units) + take(&mut mover, "dst");
            }
        });
        moved += take(&mut mover, "all") + take(&mut mover, "tmp");
        let left = take(&mut mover, "src");
        if REFUSED.contains(case) {
            assert!(has_error(&last), "{moves}: {last:?}");
            assert_eq!([moved, left], [0, UNITS], "{moves}");
        } else {
            assert_eq!([moved, left], [UNITS, 0], "{moves}: {last:?}");
        }
    }
}

/// Runs one command, or several as a transaction.
fn run(client: &mut Raw, commands: &str) -> Value {
    let commands = commands.replace('=', "").replace("BIG", &"b".repeat(3000));
    if !commands.contains("; ") {
        return client.run(&commands);
    }
    let commands = format!("MULTI; {commands}; EXEC");
    client.pipeline(&Vec::from_iter(commands.split("; "))).pop().unwrap()
}

fn has_error(reply: &Value) -> bool {
    match reply {
        Value::Array(replies) => replies.iter().any(has_error),
        reply => matches!(reply, Value::Error(_)),
    }
}

/// A number counts as so many units, and any other string as one.
fn units(reply: &Value) -> i64 {
    match reply {
        Value::Array(replies) => replies.iter().map(units).sum(),
        Value::Integer(count) => *count,
        Value::NullBulk => 0,
        text => text.text().parse().unwrap_or(1),
    }
}

/// Deletes a key, and returns the units that it had.
fn take(client: &mut Raw, key: &str) -> i64 {
    let count = match &*client.call(&["TYPE", key]).text() {
        "none" => return 0,
        "string" => match client.call(&["PFCOUNT", key]) {
            Value::Integer(count) => count,
            _ => units(&client.call(&["GET", key])),
        },
        "list" => units(&client.call(&["LLEN", key])),
        "set" => units(&client.call(&["SCARD", key])),
        _ => {
            let pairs = client.call(&["ZRANGE", key, "0", "-1", "WITHSCORES"]);
            pairs.items().iter().skip(1).step_by(2).map(units).sum()
        }
    };
    client.call(&["DEL", key]);
    count
}
