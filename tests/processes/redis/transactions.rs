//! `MULTI`, `EXEC` and `WATCH`.

use super::harness::{KEY, Raw, Value, start, start_keyed};
use super::pipelines::ready;
use super::scripts::persist;

/// Runs a transaction, and returns the reply to `EXEC`.
fn exec(client: &mut Raw, commands: &[&str]) -> Value {
    let mut replies = client.pipeline(&[&["MULTI"], commands, &["EXEC"]].concat());
    let reply = replies.pop().unwrap();
    assert!(replies[1..].iter().all(|it| *it == Value::status("QUEUED")), "{replies:?}");
    reply
}

fn integers(numbers: &[i64]) -> Value {
    Value::Array(numbers.iter().copied().map(Value::Integer).collect())
}

#[test]
fn a_transaction_answers_in_order_whatever_its_commands_touch() {
    let cluster = start_keyed(1, &[]);
    let mut client = Raw::connect(&cluster.node("n1").redis);
    let digest = client.call(&["SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])"]).text();
    let (ok, number) = (Value::ok, Value::Integer);
    let script = format!("EVALSHA {digest} 1 a");
    let (commands, expected): (Vec<_>, _) = [
        ("INCR a", number(1)),
        ("MSET b 10 a 20", ok()),
        ("PING", Value::status("PONG")),
        (&script, number(21)),
        ("EVAL return(7) 0", number(7)),
        ("MGET a b", Value::bulks(&["21", "10"])),
        ("RENAME b c", ok()),
        ("INCR c", number(11)),
        ("DBSIZE", number(2)),
        ("SELECT 1", ok()),
        ("INCR a", number(1)),
        ("DEL a c", number(1)),
    ]
    .into_iter()
    .unzip();
    assert_eq!(exec(&mut client, &commands), Value::Array(expected));
    assert_eq!(exec(&mut client, &[]), integers(&[]));

    // As in Redis, an error does not stop the other commands.
    let missing = format!("EVALSHA {} 0", "0".repeat(40));
    let reply = exec(&mut client, &["INCR k", "LPUSH k v", &missing, "RENAME x y", "INCR k"]);
    for (reply, error) in reply.items()[1..].iter().zip(["WRONGTYPE", "NOSCRIPT", "no such key"]) {
        reply.assert_error(error);
    }
    assert_eq!(reply.items()[4], number(2));

    // A write that the store refuses does stop them, so that no lock is released without it.
    let refused = format!("SET {} v", "k".repeat(2000));
    exec(&mut client, &[&refused, "DEL k"]).assert_error("at most 1024");
    let reply = exec(&mut client, &["SET x v", &refused, "DEL k"]);
    reply.items()[2].assert_error("ERR the transaction has run only in part");
    assert_eq!(client.run("GET k"), Value::bulk("2"));
}

#[test]
fn watch_guards_one_key_and_a_transaction_on_several_is_refused() {
    let cluster = start(1, &KEY);
    let [mut client, mut other] = [(); 2].map(|()| Raw::connect(&cluster.node("n1").redis));
    for (change, is_own) in [("SET k 1", false), ("SET k 1", true), ("FLUSHDB", false)] {
        assert_eq!(client.run("WATCH k"), Value::ok());
        assert_eq!(if is_own { client.run(change) } else { other.run(change) }, Value::ok());
        assert_eq!(client.run("WATCH k"), Value::ok());
        assert_eq!(exec(&mut client, &["INCR k"]), Value::NullArray, "{change}");
    }
    for commands in [&[][..], &["GET k"]] {
        client.run("WATCH k");
        other.run("INCR k");
        assert_eq!(exec(&mut client, commands), Value::NullArray);
    }
    client.run("WATCH k");
    other.pipeline(&["SET unrelated v", "SETNX k v"]);
    assert_eq!(exec(&mut client, &["INCR k", "EXPIRE k 600"]), integers(&[3, 1]));
    client.pipeline(&["WATCH k", "INCR k", "UNWATCH"]);
    assert_eq!(exec(&mut client, &["INCR k"]), integers(&[5]));

    client.run("WATCH k j").assert_error("one key");
    exec(&mut client, &["INCR k"]).assert_error("the WATCH before it has failed");
    client.run("WATCH k j").assert_error("one key");
    client.pipeline(&["WATCH k", "WATCH j"])[1].assert_error("one key");
    exec(&mut client, &["INCR k"]).assert_error("EXECABORT");
    client.run("WATCH k");
    exec(&mut client, &["INCR j"]).assert_error("only the watched key");
    for commands in [&["INCR k", "INCR j"][..], &["DEL k j"], &["INCR k", "FLUSHDB"]] {
        let reply = exec(&mut client, commands);
        reply.assert_error("--redis-single-key-transactions false");
        assert_eq!(reply.error().matches("kvctl keyspace convert").count(), 1, "{reply:?}");
    }
    assert_eq!(client.run("MGET k j"), Value::Array(vec![Value::bulk("5"), Value::NullBulk]));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn transactions_through_three_nodes_are_atomic_and_lose_no_update() {
    const ROUNDS: i64 = 10;
    let cluster = start_keyed(3, &["--partitions", "4"]);
    let count = |address: &str| {
        let mut client = ready(address);
        for _ in 0..ROUNDS {
            let reply = exec(&mut client, &["INCR pair", "INCR other", "INCR pair"]);
            let [first, _, second] = reply.items() else { panic!("{reply:?}") };
            assert_eq!((first.integer() % 2, second.integer() - first.integer()), (1, 1));
            loop {
                let read = client.pipeline(&["WATCH sum", "GET sum"]).remove(1);
                let sum: i64 = if read.is_null() { 0 } else { read.text().parse().unwrap() };
                match exec(&mut client, &[&format!("SET sum {}", sum + 1)]) {
                    Value::NullArray => {}
                    reply => break assert_eq!(reply.items(), [Value::ok()]),
                }
            }
            // Too slow for the leader, so it is evaluated elsewhere and stored conditionally.
            let slow = "for i = 1, 200000 do end return redis.call('INCR', KEYS[1])";
            persist(&mut client, &["EVAL", slow, "1", "slow"]).integer();
        }
    };
    std::thread::scope(|scope| {
        for address in cluster.nodes.iter().map(|node| &node.redis) {
            scope.spawn(|| count(address));
        }
    });
    let totals = Raw::connect(&cluster.node("n1").redis).run("MGET pair other sum slow");
    assert_eq!(totals, Value::bulks(&[6, 3, 3, 3].map(|times| (times * ROUNDS).to_string())));
}
