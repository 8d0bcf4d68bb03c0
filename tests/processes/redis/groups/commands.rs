//! What each placement allows, and calls that are too slow or too large for a shard's turn.

use super::{SHARED, SINGLE, array, block, connect, subscribe};
use crate::harness::wait_for;
use crate::placement::run;
use crate::redis::harness::{Value, start};
use crate::redis::server::fields;

#[test]
fn a_refusal_names_the_conversion_that_allows_the_command() {
    const CONVERT: &str = "keyspace convert db3 --placement single";
    let cluster = start(1, &["--redis-placement", "key"]);
    let mut client = connect(cluster.node("n1"), 3);
    assert_eq!(client.run("RPUSH a 1 2 3"), Value::Integer(3));
    let commands = [
        ("BLPOP a 0", array("a 1")),
        ("LMOVE a b LEFT LEFT", Value::bulk("2")),
        ("XADD log 1 a b", Value::bulk("1-0")),
        ("SORT a", array("3")),
        ("EVAL return(redis.call('llen','a')+redis.call('llen','b')) 2 a b", Value::Integer(2)),
        ("CONFIG SET notify-keyspace-events Ex", Value::ok()),
        ("WATCH a b", Value::ok()),
    ];
    for (command, _) in &commands {
        client.run(command).assert_error(&format!("`kvctl {CONVERT}`"));
    }
    client.run("UNWATCH");
    run(&cluster, &format!("{CONVERT} --yes"));
    for (command, reply) in commands {
        assert_eq!(client.run(command), reply, "{command}");
    }

    // No conversion helps a keyspace that is not strong.
    run(&cluster, "keyspace create db4");
    let reply = connect(cluster.node("n1"), 4).run("XADD log 1 a b");
    reply.assert_error("`kvctl keyspace drop db4`");
    assert!(!reply.error().contains("convert"), "{reply:?}");
    run(&cluster, "keyspace create db5 --placement tag");
    let reply = connect(cluster.node("n1"), 5).run("MSET a 1 b 2");
    reply.assert_error("ERR the keyspace `db5` is not strong");
}

#[test]
fn plain_commands_split_by_slot_and_atomic_ones_write_nothing_across_slots() {
    let cluster = SHARED.get();
    run(&cluster, "keyspace create db3 --mode strong --placement tag");
    let mut client = connect(cluster.node("n1"), 3);
    assert_eq!(client.run("MSET a 1 b 2 {a}c 3"), Value::ok());
    for commands in [
        &["RENAME a b"][..],
        &["BLPOP x y 0"],
        &["MULTI", "INCR a", "INCR b", "EXEC"],
        &["WATCH a", "MULTI", "INCR b", "EXEC"],
        &["EVAL redis.call('incr','a');redis.pcall('incr','b') 1 a"],
    ] {
        client.pipeline(commands).last().unwrap().assert_error("CROSSSLOT");
    }
    client.run("RENAME a b").assert_error("to `single`, and from there to `range`");
    assert_eq!(client.run("MGET a b {a}c b"), array("1 2 3 2"));
    let replies = client.pipeline(&["DBSIZE", "DEL a b none", "DBSIZE"]);
    assert_eq!(replies, [3, 2, 1].map(Value::Integer));
}

#[test]
fn a_script_with_thousands_of_writes_and_messages_commits_in_slices() {
    const CHANNEL: &str = "progress-of-a-large-script";
    let cluster = start(1, &SINGLE);
    let node = cluster.node("n1");
    let mut client = connect(node, 0);
    assert_eq!(client.run("MSET 1 old gone old"), Value::ok());
    assert_eq!(client.run("SET 2 expired PX 1"), Value::ok());
    let mut subscriber = subscribe(node, CHANNEL);
    // The messages take two frames of a broadcast, and the list takes pages.
    let script = "redis.call('del', 'gone') \
        for i = 1, 1500 do \
            redis.call('set', i, i, 'ex', 1000) \
            redis.call('publish', ARGV[1], i .. ARGV[2]) \
        end \
        for i = 1, 50 do redis.call('rpush', 'list', ARGV[2]) end \
        return 1";
    let padding = "x".repeat(200);
    assert_eq!(client.call(&["EVAL", script, "0", CHANNEL, &padding]), Value::Integer(1));

    assert_eq!(client.run("DBSIZE"), Value::Integer(1501));
    assert_eq!(client.run("MGET 1 2 1500"), array("1 2 1500"));
    assert_eq!(client.run("EXISTS gone"), Value::Integer(0));
    assert_eq!(client.run("PERSIST 1500"), Value::Integer(1));
    assert_eq!(client.run("LINDEX list 49"), Value::bulk(&padding));
    for number in 1..=1500 {
        assert_eq!(subscriber.read(), array(&format!("message {CHANNEL} {number}{padding}")));
    }
    wait_for("the metrics, which lag, have a turn", || {
        Some(node.metric("kvorum_longest_turn_seconds")).filter(|seconds| *seconds > 0.0)
    });
}

#[test]
fn every_node_counts_keys_and_announces_the_expiry_of_an_unread_one() {
    let cluster = SHARED.get();
    let mut client = connect(cluster.node("n1"), 4);
    assert_eq!(client.run("CONFIG SET notify-keyspace-events Ex"), Value::ok());
    let channel = "__keyevent@4__:expired";
    let subscribers = Vec::from_iter(cluster.nodes.iter().map(|node| subscribe(node, channel)));
    client.pipeline(&["MULTI", "SET extended 1 PX 50", "EXPIRE extended 999", "EXEC"]);
    client.pipeline(&["SET kept 1", "SET session 1 PX 100"]);
    for (node, mut subscriber) in cluster.nodes.iter().zip(subscribers) {
        assert_eq!(subscriber.read(), Value::bulks(&["message", channel, "session"]));
        let replies = connect(node, 4).pipeline(&["DBSIZE", "INFO keyspace"]);
        assert_eq!(replies[0], Value::Integer(2));
        assert_eq!(fields(&replies[1], ':')["db4"], "keys=2,expires=1,avg_ttl=0");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn slow_scripts_are_atomic_and_an_endless_one_has_no_effect() {
    let cluster = SHARED.get();
    let mut clients = Vec::from_iter(cluster.nodes.iter().map(|node| connect(node, 5)));
    let slow = "local count = #redis.call('keys', 'k*') for i = 1, 1e6 do end \
        redis.call('set', 'k' .. count, 1) return redis.call('dbsize')";
    clients.iter_mut().for_each(|client| client.send(&["EVAL", slow, "0"]));
    let mut counts = Vec::from_iter(clients.iter_mut().map(|client| client.read().integer()));
    counts.sort_unstable();
    assert_eq!(counts, [1, 2, 3]);

    let alone = start(1, &["--redis-script-timeout", "300ms"]);
    let mut clients = [5, 5].map(|database| connect(&alone.nodes[0], database));
    assert_eq!(clients[0].run("MSET k0 1 k1 1"), Value::ok());

    clients[0].send(&["EVAL", "redis.call('del', 'k0', 'k1') while true do end", "0"]);
    assert_eq!(clients[1].run("INCR k0"), Value::Integer(2));
    clients[0].read().assert_error("nothing was written");
    assert_eq!(clients[0].run("MGET k0 k1"), array("2 1"));
}

#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_call_and_a_reply_of_12_mib_pass_through_a_follower() {
        let cluster = SHARED.get();
        let keys = Vec::from_iter((10..34).map(|key| key.to_string()));
        // At most one of the two is the leader.
        for node in &cluster.nodes[..2] {
            let value = |key: &String| format!("{}{key}", node.name).repeat(128 << 10);
            let mut write = vec!["MSET".to_owned()];
            write.extend(keys.iter().flat_map(|key| [key.clone(), value(key)]));
            let mut client = connect(node, 6);
            assert_eq!(client.call(&write), Value::ok());
            let read = client.run(&format!("MGET {}", keys.join(" ")));
            assert!(read.items().iter().map(Value::text).eq(keys.iter().map(value)));
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stop_ends_a_wait_and_a_script_then_loads_hundreds_of_undeclared_keys() {
    let mut cluster = start(1, &SINGLE);
    let node = cluster.node_mut("n1");
    let mut client = connect(node, 0);
    // Each key names the next, and fills a block of its table.
    let link = "for i = 1, 300 do redis.call('rpush', i, i + 1, ARGV[1]) end return 1";
    assert_eq!(client.call(&["EVAL", link, "0", &"x".repeat(4096)]), Value::Integer(1));
    wait_for("the metrics, which lag, include the script", || {
        Some(node.metric("kvorum_journal_flushed_records_total")).filter(|count| *count >= 300.0)
    });
    wait_for("the journal is flushed", || {
        (node.metric("kvorum_journal_unflushed_bytes") == 0.0).then_some(())
    });
    let (mut waiter, _) = block(node, 0, "BLPOP jobs 0");
    node.stop();

    assert!(waiter.is_closed());

    node.restart();
    cluster.wait_until_up(1);
    let follow = "local key, runs = 1, redis.call('incr', 'runs') \
        for i = 1, 300 do key = redis.call('lpop', key) end return {key, tostring(runs)}";
    assert_eq!(connect(cluster.node("n1"), 0).call(&["EVAL", follow, "0"]), array("301 1"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_script_is_killed_through_any_node() {
    let cluster = start(2, &["--redis-script-timeout", "4m"]);
    let mut client = connect(&cluster.nodes[0], 0);
    assert_eq!(client.run("SET k v"), Value::ok());
    for node in &cluster.nodes {
        let mut killer = connect(node, 1);
        client.send(&["EVAL", "redis.call('del', 'k') while true do end", "0"]);
        std::thread::scope(|scope| {
            // The script starts again if its leader changes.
            let script = scope.spawn(|| client.read());
            wait_for("the script has ended", || {
                killer.run("SCRIPT KILL");
                Some(()).filter(|()| script.is_finished())
            });
            script.join().unwrap().assert_error("Script killed");
        });
        assert_eq!(client.run("GET k"), Value::bulk("v"));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn keys_that_do_not_fit_in_memory_together_are_counted_and_deleted() {
    let cluster = start(1, &["--memory", "64MiB"]);
    let mut client = connect(&cluster.nodes[0], 0);
    let keys = |count| Vec::from_iter((0..count).map(|key: u32| key.to_string())).join(" ");
    for key in 0..30 {
        let fill = format!("SETRANGE {key} 999999 x");
        wait_for("the value is stored", || {
            Some(client.run(&fill)).filter(|reply| *reply == Value::Integer(1_000_000))
        });
    }
    assert_eq!(client.run(&format!("EXISTS {}", keys(40))), Value::Integer(30));
    assert_eq!(client.run(&format!("DEL {}", keys(20_000))), Value::Integer(30));
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_last_setting_of_notifications_holds_for_all_writable_databases() {
    let mut cluster = start(1, &SINGLE);
    run(&cluster, "user create root --admin");
    let token = run(&cluster, "user create shop --write db0 --write db1 --write db2 --write db4");
    connect(cluster.node("n1"), 4).run("SET k v");
    let mut earlier = connect(cluster.node("n1"), 1);
    assert_eq!(earlier.run("CONFIG SET notify-keyspace-events Kl"), Value::ok());
    run(&cluster, "keyspace alter db4 --notifications=");
    let mut shop = connect(cluster.node("n1"), 0);
    assert_eq!(shop.call(&["AUTH", token.trim()]), Value::ok());
    assert_eq!(shop.run("CONFIG SET notify-keyspace-events Ex"), Value::ok());
    run(&cluster, "keyspace alter db0 --notifications=");
    let node = cluster.node_mut("n1");
    node.stop();
    node.restart();
    cluster.wait_until_up(1);
    for (database, letters) in (0..).zip(["", "xE", "xE", "lK", "xE"]) {
        let get = "CONFIG GET notify-keyspace-events";
        let setting = Value::bulks(&["notify-keyspace-events", letters]);
        let replies = connect(cluster.node("n1"), database).pipeline(&[get, "SET k v", get]);
        assert_eq!(replies, [setting.clone(), Value::ok(), setting], "db{database}");
    }
}

#[test]
fn the_cursor_of_a_script_works_as_a_number_outside_scripts_and_after_a_restart() {
    const PAGE: &str = "return redis.call('scan', tostring(tonumber(ARGV[1])), 'count', 1)";
    let mut cluster = start(1, &SINGLE);
    let mut client = connect(cluster.node("n1"), 0);
    client.run("MSET a 1 b 1 c 1");
    let first = client.call(&["EVAL", PAGE, "0", "0"]);
    let cursor = first.items()[0].text();
    cluster.node_mut("n1").stop();
    cluster.node_mut("n1").restart();
    cluster.wait_until_up(1);
    let mut client = connect(cluster.node("n1"), 0);
    assert_eq!(client.call(&["EVAL", PAGE, "0", &cursor]).items()[1], array("b"));
    assert_eq!(client.call(&["SCAN", &cursor]).items()[1], array("b c"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_script_creates_its_database_only_if_it_writes() {
    let cluster = start(1, &SINGLE);
    let exists = |name: &str| run(&cluster, "keyspace list").contains(name);
    let mut client = connect(cluster.node("n1"), 7);
    assert_eq!(client.call(&["EVAL", "return 1", "0"]), Value::Integer(1));
    assert!(client.call(&["EVAL", "return redis.call('get', 'k')", "0"]).is_null());
    let replies = client.pipeline(&["MULTI", "EVAL return(2) 0", "EXEC"]);
    assert_eq!(replies[2].items(), [Value::Integer(2)]);
    assert!(!exists("db7"));

    let guarded = "redis.pcall('incr', 'k') return redis.call('incr', 'k')";
    assert_eq!(client.call(&["EVAL", guarded, "0"]), Value::Integer(2));
    assert!(exists("db7"));
    let mut subscriber = subscribe(cluster.node("n1"), "news");
    connect(cluster.node("n1"), 8).call(&["EVAL", "redis.call('publish', 'news', 'tea')", "0"]);
    assert_eq!(subscriber.read(), array("message news tea"));
}
