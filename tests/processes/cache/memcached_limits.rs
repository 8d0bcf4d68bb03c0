//! The memcached port with large requests, and the figures that it reports.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::{SHARED, Text, noise, start};
use crate::harness::wait_for;
use crate::redis::harness::words;

fn stat(client: &mut Text, name: &str) -> u64 {
    let stats = client.run("stats");
    let prefix = format!("STAT {name} ");
    let value = stats.split('|').find_map(|line| line.strip_prefix(&prefix));
    value.unwrap_or_else(|| panic!("there is no {name}: {stats}")).parse().unwrap()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_large_append_and_a_long_get_are_served() {
    let cluster = SHARED.get();
    // One of the two nodes has to forward the commands.
    for name in ["n1", "n2"] {
        let mut text = Text::connect(cluster.node(name).memcached());
        let tail = noise(1_500_000, 0);
        let append = format!("set log 0 0 1|x|append log 0 0 {}|{tail}", tail.len());
        assert_eq!(text.run(&append), "STORED|STORED");
        assert!(text.run("mg log v") == format!("VA 1500001|x{tail}"));
    }
    let keys = String::from_iter((0..9000).map(|number| format!(" {number:0250}")));
    let mut text = Text::connect(cluster.node("n1").memcached());
    assert_eq!(
        text.run(&format!("set last 0 0 1|x|get{keys} last")),
        "STORED|VALUE last 0 1|x|END"
    );
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_large_item_is_read_while_it_keeps_changing() {
    let cluster = SHARED.get();
    let connect = || Text::connect(cluster.node("n1").memcached());
    let value = noise(1_100_000, 0);
    let mut reader = connect();
    assert_eq!(reader.run(&format!("set options 0 0 {}|{value}", value.len())), "STORED");
    let is_done = AtomicBool::new(false);
    let reads = thread::scope(|scope| {
        // An invalidation changes the cas value as a `set` does, and takes far less time.
        for _ in 0..2 {
            scope.spawn(|| {
                let mut writer = connect();
                while !is_done.load(Ordering::Relaxed) {
                    assert_eq!(writer.run("md options I"), "HD");
                }
            });
        }
        let reads = [(); 3].map(|()| reader.run("get options"));
        is_done.store(true, Ordering::Relaxed);
        reads
    });
    for read in reads {
        assert!(read == format!("VALUE options 0 {}|{value}|END", value.len()), "{read:.100}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_statistics_of_the_nodes_add_up_and_can_be_reset() {
    let cluster = start(2, &[]);
    let mut clients = ["n1", "n2"].map(|name| Text::connect(cluster.node(name).memcached()));
    assert_eq!(clients[0].run("set a 0 0 1|1|set b 0 0 1|2|set c 0 0 1|3"), "STORED|STORED|STORED");
    for (name, total) in [("curr_items", 3), ("limit_maxbytes", 1 << 30)] {
        wait_for("the shares add up", || {
            let sum: u64 = clients.iter_mut().map(|client| stat(client, name)).sum();
            (sum == total).then_some(())
        });
    }
    let [client, _] = &mut clients;
    assert_eq!(stat(client, "cluster_curr_items"), 3);
    assert_eq!(stat(client, "cmd_set"), 3);
    assert!(stat(client, "bytes_read") > 0 && stat(client, "bytes_written") > 0);
    assert_eq!(client.run("stats reset"), "RESET");
    assert_eq!(stat(client, "cmd_set"), 0);
    assert_eq!(stat(client, "curr_connections"), 1);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_failed_add_is_a_use_of_its_key() {
    let cluster = start(1, &[]);
    cluster.run("n1", &words("keyspace create memcached --max-size 1MB --eviction lru"));
    let mut text = Text::connect(cluster.node("n1").memcached());
    // A leader begins to note uses once it has counted the keys.
    let mut number = 0;
    let key = wait_for("a new key is unused", || {
        number += 1;
        let key = format!("lock{number}");
        (text.run(&format!("set {key} 0 0 1|a|mg {key} h u")) == "STORED|HD h0").then_some(key)
    });
    assert_eq!(text.run(&format!("add {key} 0 0 1|b|mg {key} h u")), "NOT_STORED|HD h1");
}
