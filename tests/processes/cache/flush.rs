//! Which writes a `flush_all` deletes.

use std::io::Write;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::packet::{Binary, FLUSH, GET, Packet, QUIET_FLUSH};
use super::{Text, start};
use crate::harness::{Cluster, wait_for};
use crate::redis::harness::{Raw, words};

fn connect(cluster: &Cluster, name: &str) -> Text {
    Text::connect(cluster.node(name).memcached())
}

/// Repeats a write while the journal changes its leader.
fn store(client: &mut Text, key: &str) {
    wait_for("the item is stored", || {
        Some(client.run(&format!("set {key} 0 0 1|x"))).filter(|reply| reply == "STORED")
    });
}

/// The paused node holds no replica, so that no election takes time. Its clock is ahead, which must
/// not make the later write look earlier.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_flush_that_waits_in_a_node_keeps_the_later_writes() {
    let mut cluster = start(2, &["--replication", "1"]);
    store(&mut connect(&cluster, "n1"), "earlier");
    let (leader, paused) = holder_and_other(&cluster);
    let node = cluster.node_mut(paused);
    node.stop();
    node.variables = vec![("KVORUM_TEST_CLOCK_OFFSET_MS", "5000".to_owned())];
    node.restart();
    cluster.wait_until_up(2);

    let mut writer = connect(&cluster, leader);
    store(&mut writer, "earlier");
    let mut texts = [(); 2].map(|()| connect(&cluster, paused));
    let mut binaries = [(); 2].map(|()| Binary::connect(cluster.node(paused).memcached()));
    for client in &mut texts {
        store(client, "earlier");
    }
    for client in &mut binaries {
        client.run(&Packet::new(GET, "earlier", ""));
    }

    cluster.node_mut(paused).process().signal(Signal::STOP);
    let send = |client: &mut Text, bytes: &[u8]| client.0.get_mut().write_all(bytes).unwrap();
    send(&mut texts[0], b"flush_all\r\n");
    send(&mut texts[1], b"set own 0 0 1 noreply\r\nx\r\nflush_all noreply\r\n");
    send(&mut binaries[0].0, &Packet::new(FLUSH, "", "").encode());
    send(&mut binaries[1].0, &Packet::new(QUIET_FLUSH, "", "").encode());
    store(&mut writer, "later");
    // A shorter pause is not told from the scheduling of a thread.
    thread::sleep(Duration::from_millis(100));
    cluster.node_mut(paused).process().signal(Signal::CONT);

    assert_eq!(texts.each_mut().map(|client| client.run("verbosity 0 noreply")), ["OK", ""]);
    let unknown = Packet::new(0x55, "", "");
    let statuses = binaries.map(|mut client| {
        Vec::from_iter(client.run(&unknown).iter().map(|response| response.status))
    });
    assert_eq!(statuses, [vec![0, 0x81], vec![0x81]]);
    assert_eq!(writer.run("get earlier own later"), "VALUE later 0 1|x|END");
}

/// Of two nodes, the one that has the only replica of the items, and the other.
fn holder_and_other(cluster: &Cluster) -> (&'static str, &'static str) {
    let located = cluster.json("n1", &words("ring earlier -k memcached"));
    if located["replicas"].to_string().contains("n1") { ("n1", "n2") } else { ("n2", "n1") }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_flush_empties_every_placement_at_once_or_after_its_delay() {
    let cluster = start(1, &["--partitions", "4"]);
    let mut client = connect(&cluster, "n1");
    // More than one step deletes, in each range.
    let keys = Vec::from_iter((0..2500).map(|number| format!("{{{}}}{number}", number / 250)));
    let get_all = format!("get {}", keys.join(" "));
    for changes in [
        &[][..],
        &["convert memcached --placement range --yes", "split memcached {5}"],
        &["convert memcached --placement single --yes", "convert memcached --placement tag --yes"],
    ] {
        for change in changes {
            cluster.run("n1", &words(&format!("keyspace {change}")));
        }
        store(&mut client, "first");
        let sets = keys.iter().map(|key| format!("set {key} 0 0 1 noreply|x|"));
        let flush = format!("{}flush_all|set next 0 0 1|y", String::from_iter(sets));
        assert_eq!(client.run(&flush), "OK|STORED", "{changes:?}");
        assert_eq!(client.run(&format!("{get_all} first next")), "VALUE next 0 1|y|END");
    }

    // A flush replaces the one that waits, and covers the writes until it is due.
    assert_eq!(client.run("flush_all 100000|get next"), "OK|VALUE next 0 1|y|END");
    assert_eq!(client.run("flush_all 1 noreply"), "");
    wait_for("the delayed flush has run", || {
        Some(client.run("get next")).filter(|reply| reply == "END")
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_delayed_flush_outlasts_its_node() {
    let mut cluster = start(1, &["--memcached-keyspace", "db0"]);
    let mut client = connect(&cluster, "n1");
    store(&mut client, "item");
    let mut redis = Raw::connect(&cluster.node("n1").redis);
    let members = String::from_iter((0..3000).map(|number| format!(" member-{number}")));
    redis.run(&format!("SADD set{members}"));
    redis.run("SET brief x EX 500");

    let before = client.run("gets item");
    assert_eq!(client.run("flush_all 1000"), "OK");
    assert_eq!(client.run("gets item"), before, "the item keeps its cas value until then");
    assert_eq!(redis.run("SMEMBERS set").items().len(), 3000);
    assert!((900..=1000).contains(&redis.run("TTL set").integer()));
    assert!(redis.run("TTL brief").integer() <= 500);

    assert_eq!(client.run("flush_all 3"), "OK");
    cluster.node_mut("n1").kill();
    cluster.node_mut("n1").restart();
    let mut client = connect(&cluster, "n1");
    wait_for("the item is gone", || Some(client.run("get item")).filter(|reply| reply == "END"));
}
