//! Full disks: a node resumes automatically once space is freed.

use kvorum_client::{Client, Config, Error, Route};
use tokio::task::JoinSet;

use crate::harness::{
    Cluster, SmallDisk, WAIT_TIMEOUT, assert_equal_replicas, assert_success, block_on, client,
    kvctl, skip_without_privilege, wait_for, wait_until_no_hints,
};

const FLAGS: &[&str] = &["--memory", "64MiB"];

/// Mounts a small file system, or prints a skip notice if that is not possible.
pub(super) fn mount(at: &std::path::Path, mebibytes: usize) -> Option<SmallDisk> {
    let disk = SmallDisk::mount(at, mebibytes << 10);
    if disk.is_none() {
        skip_without_privilege("mount a file system");
    }
    disk
}

fn status(cluster: &Cluster, node: &str) -> serde_json::Value {
    cluster.json(node, &["status"])
}

pub(super) fn wait_for_low(cluster: &Cluster, is_low: bool) {
    let wanted = f64::from(u8::from(is_low));
    wait_for("the node detects the change in free space", || {
        (cluster.node("n1").metric("kvorum_disk_low") == wanted).then_some(())
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn low_disk_space_makes_a_node_read_only_until_space_is_freed() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = mount(temp.path(), 200) else { return };
    let mut cluster = Cluster::single_in(temp.path(), FLAGS);
    let process = cluster.node_mut("n1").process().id();
    cluster.run("n1", &["put", "k", "v"]);
    for _ in 0..2 {
        let critical_readings =
            || cluster.node("n1").log().matches("rejects writes and deletes").count();
        let before = critical_readings();
        disk.fill(10 << 10);
        wait_for_low(&cluster, true);
        // A reading during the fill can find the disk low, but with room for deletes.
        wait_for("the node finds no room for deletes", || {
            (critical_readings() > before).then_some(())
        });
        for write in [&["put", "k", "w"][..], &["del", "k"]] {
            let refused = cluster.kvctl("n1", write);
            let printed = String::from_utf8(refused.stderr).unwrap();
            assert_eq!(refused.status.code(), Some(3), "{printed}");
            assert!(
                printed.contains("n1: its disk is almost full")
                    && printed.contains("free up space"),
                "{printed}"
            );
        }
        assert_eq!(cluster.run("n1", &["get", "k"]), "v\n");
        let ready = cluster.node("n1").http("/readyz");
        assert!(
            ready.starts_with("HTTP/1.1 200")
                && ready.contains("ready for reads: its disk is almost full")
        );
        wait_for("status reports the low disk space", || {
            (status(&cluster, "n1")["members"][0]["disk_low"] == true).then_some(())
        });
        assert!(cluster.run("n1", &["status"]).contains("warning: n1: its disk is almost full"));

        disk.free_space();
        wait_for("the node accepts writes", || {
            cluster.kvctl("n1", &["put", "k", "v"]).status.success().then_some(())
        });
        wait_for_low(&cluster, false);
        assert!(cluster.node("n1").http("/readyz").ends_with("\r\n\r\nready\n"));
    }
    assert_eq!(cluster.node_mut("n1").process().id(), process);
    assert!(
        !cluster.node("n1").log().contains("has stopped serving data"),
        "{}",
        cluster.node("n1").log()
    );
    drop(cluster);
    drop(disk);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_with_a_full_disk_catches_up_once_space_is_freed() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = mount(temp.path(), 200) else { return };
    let cluster = Cluster::with_first_data_in(temp.path(), 3, FLAGS);
    cluster.run("n2", &["put", "k", "before", "-w", "all"]);
    disk.fill(10 << 10);
    wait_for_low(&cluster, true);

    let keys: Vec<String> = (0..20).map(|n| format!("k{n}")).collect();
    for (key, node) in keys.iter().zip(["n2", "n3"].iter().cycle()) {
        cluster.run(node, &["put", key, "meanwhile"]);
    }
    cluster.run("n3", &["put", "k", "meanwhile"]);
    assert_eq!(
        cluster.run("n1", &["get", "k"]),
        "meanwhile\n",
        "n1 must serve reads, including writes that it missed"
    );
    assert_eq!(cluster.kvctl("n1", &["put", "k", "here"]).status.code(), Some(3));
    let either = format!("{},{}", cluster.node("n1").client, cluster.node("n2").client);
    assert_success(
        &kvctl(&either, &["put", "k", "elsewhere"], b""),
        "a client with another endpoint writes there",
    );
    let reported_low = || {
        status(&cluster, "n3")["members"]
            .as_array()?
            .iter()
            .find(|it| it["name"] == "n1")?
            .get("disk_low")?
            .as_bool()
    };
    wait_for("another node reports the low disk space", || reported_low().filter(|low| *low));

    disk.free_space();
    block_on(async {
        let client = client(&cluster, &["n2"]);
        wait_until_no_hints(&client).await;
        for key in keys.iter().map(String::as_str).chain(["k"]) {
            assert_equal_replicas(key, &client.admin().why(key.to_owned()).await.unwrap(), 3);
        }
    });
    drop(cluster);
    drop(disk);
}

/// Starts a node, makes its store fail on a full disk, and then frees the space.
fn after_a_failure(at: &std::path::Path, disk: &SmallDisk, flags: &[&str]) -> Cluster {
    let cluster = Cluster::single_in(at, flags);
    cluster.run("n1", &["keyspace", "create", "old"]);
    cluster.run("n1", &["put", "k", "v"]);
    let file = cluster.path("old.tsv");
    let lines: Vec<String> = (0..9000).map(|n| format!("k{n}\t{n:020}\n")).collect();
    std::fs::write(&file, lines.concat()).unwrap();
    cluster.run("n1", &["import", "-k", "old", "--timeout", "60s", file.to_str().unwrap()]);
    // Deleting so many keys flushes the memtable. Leave less space than that needs.
    disk.fill(64);
    wait_for_low(&cluster, true);
    cluster.run("n1", &["keyspace", "drop", "old", "--yes"]);
    wait_for("the store has failed", || {
        cluster
            .node("n1")
            .log()
            .contains("cannot remove the data of a dropped or truncated keyspace")
            .then_some(())
    });
    assert!(cluster.node("n1").log().contains("No space left"), "{}", cluster.node("n1").log());
    disk.free_space();
    cluster
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_failed_store_with_relaxed_durability_needs_recovery() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = mount(temp.path(), 200) else { return };
    let flags = [FLAGS, &["--durability", "interval"]].concat();
    let cluster = after_a_failure(temp.path(), &disk, &flags);
    wait_for("the store is reopened and recovers", || {
        // The store reports its failure on the next write.
        cluster.kvctl("n1", &["put", "more", "v", "--timeout", "500ms"]);
        cluster.node("n1").log().contains("recovering: its store had failed").then_some(())
    });
    drop(cluster);
    drop(disk);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_store_that_failed_on_a_full_disk_reopens_once_space_is_freed() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = mount(temp.path(), 200) else { return };
    let mut cluster = after_a_failure(temp.path(), &disk, FLAGS);
    let process = cluster.node_mut("n1").process().id();
    wait_for("the node accepts writes", || {
        cluster.kvctl("n1", &["put", "more", "v"]).status.success().then_some(())
    });
    cluster.wait_until_up(1);
    assert_eq!(cluster.run("n1", &["get", "k"]), "v\n");
    assert!(
        cluster.node("n1").log().contains("reopening the store"),
        "{}",
        cluster.node("n1").log()
    );
    assert_eq!(cluster.node_mut("n1").process().id(), process);
    drop(cluster);
    drop(disk);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_node_rejects_writes_before_it_fills_its_disk() {
        let temp = tempfile::tempdir().unwrap();
        let Some(disk) = mount(temp.path(), 400) else { return };
        disk.fill(150 << 10);
        let cluster = Cluster::single_in(temp.path(), FLAGS);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let node = cluster.node("n1");
        let config =
            Config::new([node.client.clone()]).route(Route::Endpoints).timeout(WAIT_TIMEOUT);
        // Values that compress poorly.
        let value = |n: usize| {
            let mut state = n as u64 + 1;
            let letter = |_| {
                state =
                    state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
                char::from(b'a' + (state >> 60) as u8)
            };
            (0..9000).map(letter).collect::<String>()
        };
        let acknowledged = runtime.block_on(async {
            let client = Client::connect(config).await.unwrap();
            let mut writers = JoinSet::new();
            for writer in 0..16 {
                let client = client.clone();
                writers.spawn(async move {
                    let mut acknowledged = Vec::new();
                    for n in (writer..100_000).step_by(16) {
                        match client.put(format!("k{n}"), value(n)).await {
                            Ok(_) => acknowledged.push(n),
                            Err(error) => return (acknowledged, error),
                        }
                    }
                    panic!("900 MB fitted into 150 MiB");
                });
            }
            let mut acknowledged = Vec::new();
            while let Some(ended) = writers.join_next().await {
                let (mut of_writer, error) = ended.unwrap();
                assert!(
                    matches!(error, Error::Rejected { .. }),
                    "no write may be indeterminate: {error}"
                );
                acknowledged.append(&mut of_writer);
            }
            acknowledged
        });
        println!("{} writes were acknowledged", acknowledged.len());
        assert!(acknowledged.len() > 2000);
        assert_eq!(node.metric("kvorum_store_failed"), 0.0);

        disk.free_space();
        wait_for("the node accepts writes", || {
            cluster.kvctl("n1", &["put", "one", "more"]).status.success().then_some(())
        });
        let exported = cluster.run("n1", &["export", "--format", "tsv"]);
        let stored: std::collections::HashMap<&str, &str> =
            exported.lines().map(|line| line.split_once('\t').unwrap()).collect();
        for n in acknowledged {
            assert!(
                stored.get(format!("k{n}").as_str()) == Some(&value(n).as_str()),
                "k{n} was acknowledged"
            );
        }
        drop(cluster);
        drop(disk);
    }
}
