//! Splits and merges, by an operator and by the nodes.

use std::thread;

use kvorum_client::{WatchError, WatchOptions};
use serde_json::{Value, json};

use super::admin::{column, distinct, ranges};
use crate::harness::{Cluster, SharedCluster, block_on, client, wait_for};
use crate::placement::{assert_refused, json, run};
use crate::redis::harness::{Raw, Value as Reply, random, start};

static CLUSTER: SharedCluster = SharedCluster::new(|| start(3, &["--partitions", "8"]));

pub(super) fn connect(cluster: &Cluster, node: &str, database: u8) -> Raw {
    let mut client = Raw::connect(&cluster.node(node).redis);
    assert_eq!(client.run(&format!("SELECT {database}")), Reply::ok());
    client
}

/// Text that does not compress.
pub(super) fn noise(seed: usize, length: usize) -> String {
    (0..length).map(|index| char::from(b'0' + (random((seed, index)) % 64) as u8)).collect()
}

/// Stores values of 1,000 bytes under `PREFIX000` and so on.
pub(super) fn fill(client: &mut Raw, prefix: &str, count: usize) {
    let set = |key| format!("SET {prefix}{key:03} {}", noise(key, 1000));
    let sets: Vec<_> = (0..count).map(set).collect();
    assert!(client.pipeline(&sets).iter().all(|reply| *reply == Reply::ok()));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn clients_do_not_notice_a_conversion_a_split_and_a_merge() {
    let cluster = CLUSTER.get();
    let [mut client, mut worker, mut watcher, mut counter] =
        ["n1", "n2", "n3", "n3"].map(|node| connect(&cluster, node, 0));
    let jobs: Vec<_> = (0..500).map(|number| format!("{number:0200}")).collect();
    client.run(&format!("RPUSH queue {}", jobs.join(" ")));
    client.pipeline(&["MSET ada 1 visits 0", "SET session v EX 9000", "SET watched 1"]);
    let expiry = client.run("PEXPIRETIME session");
    worker.send(&["BLPOP", "urgent", "0"]);

    let mut visits = 0;
    for (command, boundaries) in [
        ("convert db0 --placement range --yes", json!([""])),
        ("split db0 m", json!(["", "m"])),
        ("split db0 m", json!(["", "m"])),
        ("split db0 t", json!(["", "m", "t"])),
        ("merge db0 m", json!(["", "t"])),
    ] {
        assert_eq!(watcher.run("WATCH watched"), Reply::ok());
        thread::scope(|scope| {
            let operator = scope.spawn(|| run(&cluster, &format!("keyspace {command}")));
            while !operator.is_finished() {
                let reply = counter.run("INCR visits");
                if !reply.is_retryable() {
                    visits += 1;
                    assert_eq!(reply, Reply::Integer(visits), "{command}");
                }
            }
        });
        let listed = ranges(&cluster, "db0");
        assert_eq!(column(&listed, "from"), boundaries, "{command}");
        assert_eq!(distinct(&listed, "partition"), listed.len(), "{command}");
        assert_eq!(client.run("DBSIZE"), Reply::Integer(5), "{command}");
        assert_eq!(client.run("PEXPIRETIME session"), expiry, "{command}");
        assert!(client.run("LRANGE queue 0 -1") == Reply::bulks(&jobs), "{command}");
        assert!(!watcher.pipeline(&["MULTI", "INCR ada", "EXEC"])[2].is_null(), "{command}");
    }
    assert_eq!(column(&ranges(&cluster, "db0"), "keys"), json!([3, 2]));
    client.run("RPUSH urgent job");
    assert_eq!(worker.read(), Reply::bulks(&["urgent", "job"]));

    assert_refused(&cluster, "keyspace convert db0 --placement key --yes", "--placement single");
    assert_refused(&cluster, "keyspace split default m", "has placement `key`");
    assert_refused(&cluster, "keyspace alter db0 --split-size 1kB", "64");
    assert_refused(&cluster, "keyspace alter default --split-size 1GB", "range");
    assert_eq!(cluster.kvctl("n1", &["keyspace", "merge", "db0", "x"]).status.code(), Some(1));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn watches_and_their_cursors_survive_a_split_and_a_merge() {
    let cluster = CLUSTER.get();
    run(&cluster, "keyspace create watched --mode strong --placement range");
    block_on(async {
        let client = client(&cluster, &["n2"]).in_keyspace("watched");
        client.put("zoe", "old").await.unwrap();
        let mut of_all = client.watch(WatchOptions::new()).await.unwrap();
        let start = of_all.cursor().clone();
        let partial = WatchOptions::new().from(start.clone()).partial();
        let mut of_partition = client.watch(partial).await.unwrap();
        let mut of_rest = client.watch(WatchOptions::new().prefix("a")).await.unwrap();
        client.admin().split_range("watched", "m", |_| {}).await.unwrap();
        let mut of_moved = client.watch(WatchOptions::new().prefix("z")).await.unwrap();
        client.put("zoe", "new").await.unwrap();
        client.put("ada", "new").await.unwrap();

        let error = of_partition.next_event().await.unwrap_err();
        assert!(matches!(error, WatchError::Expired { .. }), "{error}");
        assert_eq!(of_rest.next_event().await.unwrap().key, "ada");
        assert_eq!(of_moved.next_event().await.unwrap().value.unwrap().value, "new");

        client.admin().merge_range("watched", "m", |_| {}).await.unwrap();
        client.put("zoe", "last").await.unwrap();
        assert_eq!(of_moved.next_event().await.unwrap().value.unwrap().value, "last");
        let mut resumed = client.watch(WatchOptions::new().from(start)).await.unwrap();
        for watch in [&mut of_all, &mut resumed] {
            let mut values = Vec::new();
            for _ in 0..3 {
                let event = watch.next_event().await.unwrap();
                if event.key == "zoe" {
                    values.push(event.value.unwrap().value);
                }
            }
            assert_eq!(values, ["new", "last"]);
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn sessions_spread_by_themselves_and_status_names_a_key_that_cannot() {
    let cluster = CLUSTER.get();
    for database in ["db1", "db2"] {
        run(&cluster, &format!("keyspace create {database} --mode strong --placement range"));
        let altered = json(&cluster, &format!("keyspace alter {database} --split-size 64KiB"));
        assert_eq!(altered["split_size_bytes"], 65536);
    }
    let mut queue = connect(&cluster, "n1", 2);
    for _ in 0..2 {
        queue.run(&format!("RPUSH queue {}", vec!["j".repeat(200); 250].join(" ")));
    }
    let mut sessions = connect(&cluster, "n2", 1);
    fill(&mut sessions, "session:", 150);

    let is_small = |range: &Value| range["bytes"].as_u64().is_some_and(|bytes| bytes <= 65536);
    let listed = wait_for("no range is too large", || {
        Some(ranges(&cluster, "db1")).filter(|listed| listed.iter().all(is_small))
    });
    assert!(distinct(&listed, "partition") >= 3, "{listed:?}");
    assert_eq!(sessions.run("DBSIZE"), Reply::Integer(150));

    let warnings = || cluster.json("n3", &["status"])["warnings"].to_string();
    let warning = "of db2 is too large or too busy, and cannot be split: one key";
    wait_for("status names the queue", || warnings().find(warning));
    run(&cluster, "keyspace alter db2 --split-size off");
    wait_for("the warning is gone", || (!warnings().contains(warning)).then_some(()));
}

mod acceptance {
    use super::*;
    use crate::harness::kvctl;
    use crate::ranges::acceptance::{start_transfers, stop};

    /// Enough for a few seconds at the limited rate.
    const KEYS: usize = 900;

    fn copied_keys(cluster: &Cluster) -> Option<u64> {
        let output = cluster.kvctl("n1", &["keyspace", "ranges", "db0", "-o", "json"]).stdout;
        serde_json::from_slice::<Value>(&output).ok()?["moves"][0]["keys"].as_u64()
    }

    /// The live bytes of all replicas. Rows or pages that stay behind count as live.
    fn live_bytes(cluster: &Cluster) -> u64 {
        for node in &cluster.nodes {
            run(cluster, &format!("compact {}", node.name));
        }
        let disk = json(cluster, "disk -k db0");
        let nodes = disk["nodes"].as_array().unwrap().iter();
        nodes.filter_map(|node| node["keyspaces"]["db0"]["live"].as_u64()).sum()
    }

    /// Each node dies once during a copy, and once right after a handover. The handover itself is
    /// too short to aim at, so that is left to the next test.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_move_survives_the_death_of_each_node_and_leaves_nothing_behind() {
        let mut cluster = start(4, &["--partitions", "8", "--redis-placement", "range"]);
        let mut client = connect(&cluster, "n1", 0);
        fill(&mut client, "session:", KEYS);
        let jobs: Vec<_> = (0..2000).map(|number| noise(KEYS + number, 200)).collect();
        for chunk in jobs.chunks(500) {
            client.run(&format!("RPUSH waiting {}", chunk.join(" ")));
        }
        client.run("SET ada 1");
        let one_copy = 3 * (KEYS as u64 * 1000 + 2000 * 200);
        run(&cluster, "layout rate 300kB");

        for (victim, verb) in ["n1", "n2", "n3", "n4"].into_iter().zip(["split", "merge"].repeat(2))
        {
            let endpoint = cluster.node(if victim == "n2" { "n3" } else { "n2" }).client.clone();
            thread::scope(|scope| {
                // Its result is left open, because the nodes must finish the move without it.
                scope.spawn(|| kvctl(&endpoint, &["keyspace", verb, "db0", "m"], b""));
                wait_for("the copy has begun", || copied_keys(&cluster).filter(|keys| *keys > 0));
                cluster.node_mut(victim).kill();
            });
            cluster.node_mut(victim).restart();
            let count = if verb == "split" { 2 } else { 1 };
            wait_for("the move is done", || (ranges(&cluster, "db0").len() == count).then_some(()));
            cluster.node_mut(victim).kill();
            cluster.node_mut(victim).restart();
            cluster.wait_until_up(4);

            let mut client = connect(&cluster, victim, 0);
            let mut read = |command: &str| {
                wait_for(command, || Some(client.run(command)).filter(|got| !got.is_retryable()))
            };
            assert_eq!(read("DBSIZE"), Reply::Integer(KEYS as i64 + 2));
            assert_eq!(read("KEYS session:*").items().len(), KEYS);
            assert!(read("LRANGE waiting 0 -1") == Reply::bulks(&jobs));
        }
        wait_for("one copy is left", || {
            let percent = 100 * live_bytes(&cluster) / one_copy;
            println!("{percent}% of one copy are live");
            Some(()).filter(|()| (90..125).contains(&percent))
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn no_write_is_lost_or_repeated_while_nodes_die_amid_constant_handovers() {
        let mut cluster = start(4, &["--partitions", "8", "--redis-placement", "range"]);
        cluster.move_ranges_at_random();
        run(&cluster, "keyspace create bank --mode strong --placement range --split-at m");
        let kvbench = start_transfers(&cluster, 8);
        let moves = |cluster: &Cluster| -> f64 {
            cluster.nodes.iter().map(|node| node.metric("kvorum_range_moves_total")).sum()
        };
        for victim in ["n1", "n2", "n3", "n4"].repeat(2) {
            let before = moves(&cluster);
            wait_for("ranges move", || (moves(&cluster) > before + 10.0).then_some(()));
            cluster.node_mut(victim).kill();
            cluster.node_mut(victim).restart();
            cluster.wait_until_up(4);
        }
        let verdict = stop(kvbench);
        assert_eq!(verdict["clean"], true, "{verdict}");
    }
}
