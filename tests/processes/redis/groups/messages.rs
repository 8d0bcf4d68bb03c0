//! A subscriber on any node gets every message in order, or is disconnected.

use super::{SHARED, SINGLE, array, block, connect, subscribe};
use crate::harness::{Cluster, Network, REDIS, wait_for};
use crate::redis::harness::{Raw, Value, start};

#[test]
fn messages_and_counts_cover_all_nodes_and_databases() {
    let cluster = SHARED.get();
    let mut client = connect(cluster.node("n1"), 7);
    let mut plain = subscribe(cluster.node("n2"), "room:1");
    let mut mixed = Raw::resp3(&cluster.node("n3").redis);
    mixed.pipeline(&["SUBSCRIBE room:1", "PSUBSCRIBE room:*", "SSUBSCRIBE room:2"]);
    let count = |channel, count| Value::Array(vec![Value::bulk(channel), Value::Integer(count)]);
    for (command, reply) in [
        ("PUBLISH room:1 a", Value::Integer(3)),
        ("SPUBLISH room:1 b", Value::Integer(0)),
        ("SPUBLISH room:2 c", Value::Integer(1)),
        ("PUBSUB CHANNELS room:*", array("room:1")),
        ("PUBSUB SHARDCHANNELS", array("room:2")),
        ("PUBSUB NUMSUB room:1", count("room:1", 2)),
        ("PUBSUB SHARDNUMSUB room:2", count("room:2", 1)),
        ("PUBSUB NUMPAT", Value::Integer(1)),
    ] {
        assert_eq!(client.run(command), reply, "{command}");
    }
    assert_eq!(plain.read(), array("message room:1 a"));
    for message in ["message room:1 a", "pmessage room:* room:1 a", "smessage room:2 c"] {
        assert_eq!(mixed.read(), Value::Push(array(message).items().into()));
    }
    assert_eq!(mixed.run("RESET"), Value::status("RESET"));
    assert_eq!(client.run("PUBLISH room:1 d"), Value::Integer(1));
    drop(plain);
    wait_for("no subscriber is left", || {
        client.run("PUBSUB CHANNELS room:*").items().is_empty().then_some(())
    });
}

#[test]
fn the_messages_of_a_connection_keep_their_order_around_transactions_and_scripts() {
    let cluster = SHARED.get();
    let mut subscribers = Vec::from_iter(cluster.nodes.iter().map(|node| subscribe(node, "order")));
    // Message 3 waits behind several frames, so that 4 could overtake it.
    let padding = "redis.call('publish','padding',string.rep('x',140000));".repeat(6);
    let commands = format!(
        "PUBLISH order 0|MULTI|INCR result|PUBLISH order 1|EXEC|PUBLISH order 2|\
        EVAL {padding}redis.call('publish','order',3) 0|\
        MULTI|PUBLISH order never|DISCARD|PUBLISH order 4"
    );
    for node in &cluster.nodes {
        connect(node, 8).pipeline(&Vec::from_iter(commands.split('|')).repeat(3));
        for subscriber in &mut subscribers {
            for number in 0..15 {
                assert_eq!(subscriber.read(), array(&format!("message order {}", number % 5)));
            }
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn only_a_subscriber_that_does_not_read_is_disconnected() {
    let cluster = start(1, &["--memory", "128MiB"]);
    let node = cluster.node("n1");
    let mut slow = subscribe(node, "news");
    let mut fast = subscribe(node, "news");
    let mut client = connect(node, 0);
    let payload = "x".repeat(256 << 10);
    let is_dropped = (0..256).any(|_| {
        let receivers = client.call(&["PUBLISH", "news", &payload]).integer();
        assert!(fast.read().items()[2].text() == payload);
        receivers == 1
    });
    assert!(is_dropped, "the node holds 64 MiB for a subscriber");
    while !slow.is_closed() {}
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_is_cut_off_disconnects_its_subscribers_and_the_others_go_on() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &[REDIS, SINGLE, ["--partitions", "8"]].concat());
    assert_eq!(connect(cluster.node("n1"), 0).run("SET created 1"), Value::ok());
    let leader = cluster.node(&crate::journal::leader(&cluster));
    let others = Vec::from_iter(cluster.nodes.iter().filter(|node| node.name != leader.name));
    let mut lost = subscribe(leader, "news");
    let mut kept = subscribe(others[0], "news");
    let (mut waiter, _) = block(others[0], 0, "BLPOP jobs 0");
    network.cut(&[&leader.name], &[&others[0].name, &others[1].name]);
    assert!(lost.is_closed());

    let mut client = connect(others[1], 0);
    wait_for("there is a new leader", || {
        (client.run("GET created") == Value::bulk("1")).then_some(())
    });
    client.pipeline(&["MULTI", "RPUSH jobs a", "PUBLISH news pushed", "EXEC"]);
    assert_eq!(waiter.read(), array("jobs a"));
    assert_eq!(kept.read(), array("message news pushed"));

    network.heal();
    cluster.wait_until_up(3);
    // Another channel, because the earlier message may still be on its way to that node.
    let back = subscribe(leader, "later");
    assert_eq!(kept.run("SUBSCRIBE later").items()[2], Value::Integer(2));
    assert_eq!(client.run("PUBLISH later healed"), Value::Integer(2));
    for mut subscriber in [kept, back] {
        assert_eq!(subscriber.read(), array("message later healed"));
    }
}
