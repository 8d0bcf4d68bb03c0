//! Which blocked client gets an element, and what else ends its wait.

use std::time::{Duration, Instant};

use super::{SHARED, array, block, client_flags, connect};
use crate::harness::wait_for;
use crate::redis::harness::{Raw, Value};

#[test]
fn the_clients_of_a_node_are_served_in_the_order_in_which_they_blocked() {
    let cluster = SHARED.get();
    let mut producer = connect(cluster.node("n2"), 0);
    for node in &cluster.nodes {
        let waiters = [(); 8].map(|()| block(node, 0, "BLPOP urgent jobs 0").0);
        producer.pipeline(&["RPUSH jobs 0", "RPUSH jobs 1 2 3 4 5 6 7 left"]);
        let expected: [_; 8] = std::array::from_fn(|job| array(&format!("jobs {job}")));
        assert_eq!(waiters.map(|mut waiter| waiter.read()), expected, "{}", node.name);
        assert_eq!(producer.run("LPOP jobs 9"), array("left"));
    }
}

#[test]
fn a_wait_outlasts_a_flush_other_types_and_elements_that_a_transaction_takes_back() {
    let cluster = SHARED.get();
    let mut client = connect(cluster.node("n1"), 1);
    let (mut mover, _) = block(cluster.node("n2"), 1, "BLMOVE a b LEFT LEFT 0");
    let (mut popper, _) = block(cluster.node("n3"), 1, "BRPOP b 0");
    let (mut ranker, _) = block(cluster.node("n2"), 1, "BZPOPMIN a 0");
    popper.send(&["EXISTS", "a", "b"]);

    let replies = client.pipeline(&["MULTI", "RPUSH a x", "BLPOP a 0", "BLPOP a 0", "EXEC"]);
    assert_eq!(replies[4].items(), [Value::Integer(1), array("a x"), Value::NullArray]);
    assert_eq!(client.pipeline(&["SET a text", "FLUSHDB"]), [Value::ok(), Value::ok()]);
    client.run("ZADD a 1 first");
    assert_eq!(ranker.read(), array("a first 1"));
    client.pipeline(&["RPUSH new job", "RENAME new a"]);
    assert_eq!(mover.read(), Value::bulk("job"));
    assert_eq!([popper.read(), popper.read()], [array("b job"), Value::Integer(0)]);
}

#[test]
fn a_client_pops_nothing_after_its_timeout_an_unblock_or_a_disconnection() {
    let cluster = SHARED.get();
    let node = cluster.node("n3");
    let mut client = connect(node, 2);
    let (mut released, id) = block(node, 2, "BLPOP jobs 0");
    assert_eq!(client.run(&format!("CLIENT UNBLOCK {id}")), Value::Integer(1));
    assert_eq!(released.read(), Value::NullArray);
    assert_eq!(client.run(&format!("CLIENT UNBLOCK {id}")), Value::Integer(0));

    let (mut failed, id) = block(node, 2, "BLPOP jobs 0");
    client.run(&format!("CLIENT UNBLOCK {id} ERROR"));
    failed.read().assert_error("UNBLOCKED");

    let start = Instant::now();
    assert_eq!(client.run("BLPOP jobs 0.2"), Value::NullArray);
    assert!(start.elapsed() >= Duration::from_millis(200));

    let (mut gone, id) = block(node, 2, "BLPOP jobs 0");
    // Input that waits for its turn must not hide the end of the stream.
    gone.send(&["PING"]);
    drop(gone);
    wait_for("the connection has ended", || client_flags(node, id).is_none().then_some(()));

    let (mut last, _) = block(node, 2, "BLPOP jobs 0");
    client.run("RPUSH jobs first second");
    assert_eq!(last.read(), array("jobs first"));
    assert_eq!(client.run("LRANGE jobs 0 -1"), array("second"));
}

#[test]
fn a_new_entry_reaches_every_reader_and_one_consumer_of_a_group() {
    let cluster = SHARED.get();
    let mut producer = connect(cluster.node("n1"), 9);
    producer.pipeline(&["XADD log 1 job old", "XGROUP CREATE log workers $"]);
    let on_all =
        |command: &str| ["n1", "n2", "n3"].map(|node| block(cluster.node(node), 9, command).0);
    let first_id = |mut client: Raw| {
        let streams = client.read();
        let entries = &streams.items()[0].items()[1];
        entries.items()[0].items()[0].text()
    };
    let consume = "XREADGROUP GROUP workers ada COUNT 1 BLOCK 0 STREAMS log >";
    let readers = on_all("XREAD BLOCK 0 STREAMS none log $ $");
    let consumers = on_all(consume);
    producer.pipeline(&["XDEL log 1", "XADD log 2 job a"]);
    assert_eq!(readers.map(first_id), ["2-0"; 3]);
    producer.pipeline(&["XADD log 3 job b", "XADD log 4 job c"]);
    let mut delivered = consumers.map(first_id);
    delivered.sort();
    assert_eq!(delivered, ["2-0", "3-0", "4-0"]);
    assert_eq!(producer.run("XACK log workers 2 3 4"), Value::Integer(3));

    let consumers = on_all(consume);
    producer.run("DEL log");
    for mut consumer in consumers {
        consumer.read().assert_error("NOGROUP No such key 'log' or consumer group 'workers'");
    }
}

#[test]
fn a_client_that_returns_a_token_does_not_get_it_back_while_another_waits() {
    let cluster = SHARED.get();
    for node in &cluster.nodes {
        let (mut waiter, _) = block(node, 2, "BLPOP token 0");
        let mut holder = connect(node, 2);
        holder.send_bytes(b"LPUSH token first\r\nBLPOP token 0\r\n");
        assert_eq!(waiter.read(), array("token first"));
        waiter.run("LPUSH token second");
        assert_eq!([holder.read(), holder.read()], [Value::Integer(1), array("token second")]);
    }
}
