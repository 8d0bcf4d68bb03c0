//! Nodes whose data was lost, rolled back or replaced. They detect it, accept writes but serve no
//! reads from local data, and resync from the other replicas. Meanwhile, strict reads miss no
//! acknowledged write.

pub(crate) mod readers;

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, assert_success, block_on, client, kvctl, scan_one, wait_for};

use readers::Readers;

/// Number of keys that are written once and read continuously.
pub(crate) const KEYS: usize = 300;
/// Number of large entries, which make a resync take longer.
pub(crate) const BALLAST: usize = 1000;

/// Starts three nodes with few partitions, which resync quickly.
pub(crate) fn start(flags: &[&str]) -> Cluster {
    Cluster::bootstrap(3, &["--partitions", "16"], flags)
}

pub(crate) fn put_all(cluster: &Cluster, node: &str, value: &str) {
    let pairs: String = (0..KEYS).map(|n| format!("k{n}\t{value}\n")).collect();
    import(cluster, node, &pairs);
}

pub(crate) fn put_ballast(cluster: &Cluster) {
    let value = "b".repeat(3000);
    let pairs: String = (0..BALLAST).map(|n| format!("ballast{n}\t{value}\n")).collect();
    import(cluster, "n1", &pairs);
}

/// Writes to all replicas, so that any node may be killed next.
fn import(cluster: &Cluster, node: &str, pairs: &str) {
    let import = ["import", "-", "-w", "all", "--timeout", "60s"];
    assert_success(&kvctl(&cluster.node(node).client, &import, pairs.as_bytes()), "import");
}

/// The status of member `name`, as `witness` reports it.
fn member(cluster: &Cluster, witness: &str, name: &str) -> Value {
    let status: Value = serde_json::from_str(&cluster.run(witness, &["-o", "json", "status"]))
        .expect("the output should be JSON");
    let members = status["members"].as_array().unwrap();
    let named: Vec<_> = members.iter().filter(|member| member["name"] == name).collect();
    assert_eq!(named.len(), 1, "{status}");
    named[0].clone()
}

/// Waits until a node has recovered and all nodes know it. Prints the progress that it observed.
pub(crate) fn wait_until_recovered(cluster: &Cluster, name: &str) {
    let mut progress = Vec::new();
    wait_for("the node has recovered", || {
        let member = member(cluster, name, name);
        let (pulled, to_pull) =
            (member["pulled"].as_u64().unwrap(), member["to_pull"].as_u64().unwrap());
        if to_pull > 0 && progress.last() != Some(&(pulled, to_pull)) {
            progress.push((pulled, to_pull));
        }
        (member["in_doubt"] == false).then_some(())
    });
    eprintln!("{name} has resynced; observed progress: {progress:?}");
    assert!(progress.is_sorted(), "{progress:?}");
    wait_for("the metric and the log show the recovery", || {
        let node = cluster.node(name);
        let line = "recovery complete: all data that may have been lost is resynced";
        (node.metric("kvorum_in_doubt") == 0.0 && node.log().contains(line)).then_some(())
    });
    for witness in ["n1", "n2", "n3"] {
        wait_for("all nodes see the recovery", || {
            (member(cluster, witness, name)["in_doubt"] == false).then_some(())
        });
    }
    wait_for("status warns of no recovery", || {
        (!cluster.run("n1", &["status"]).contains("recovering")).then_some(())
    });
    cluster.wait_until_up(3);
    // R = all needs every replica to be readable.
    assert_eq!(
        cluster
            .run("n1", &["export", "--format", "tsv", "-r", "all"])
            .lines()
            .filter(|line| line.starts_with('k'))
            .count(),
        KEYS
    );
}

/// Asserts that a node stores all keys. Kills all other nodes, so that a scan with R = 1 is local.
pub(crate) fn assert_stores_all_locally(cluster: &mut Cluster, name: &str, value: &str) {
    for other in cluster.nodes.iter_mut().filter(|node| node.name != name) {
        other.kill();
    }
    let found = block_on(async { scan_one(&client(cluster, &[name])).await });
    let right = found.iter().filter(|(key, found)| key.starts_with('k') && found == value).count();
    assert_eq!(right, KEYS, "{name} is missing keys that it had");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_killed_node_resyncs_writes_that_sled_had_not_flushed() {
    let mut cluster = start(&["--engine", "sled", "--durability", "interval"]);
    assert!(cluster.node("n2").log().contains("if the process or the machine crashes"));
    put_all(&cluster, "n1", "v");
    let node = cluster.node_mut("n2");
    node.kill();
    node.restart();
    wait_until_recovered(&cluster, "n2");
    let log = cluster.node("n2").log();
    assert!(log.contains("recovering: its process was not stopped cleanly"), "{log}");
    cluster.wait_until_up(3);
    assert_stores_all_locally(&mut cluster, "n2", "v");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn nodes_recover_automatically_from_a_cluster_wide_power_failure() {
    let mut cluster = start(&["--durability", "interval"]);
    put_all(&cluster, "n1", "v");
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        // Simulate a reboot.
        let path = node.data().join("identity.toml");
        let identity = fs::read_to_string(&path).unwrap();
        let is_of_machine = |line: &&str| line.starts_with("machine = ");
        let machine =
            identity.lines().find(is_of_machine).expect("the file should record the boot id");
        fs::write(&path, identity.replace(machine, "machine = \"another\"")).unwrap();
        node.launch();
    }
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).wait_until_ready();
        let log = cluster.node(name).log();
        assert!(log.contains("recovering: its machine went down"), "{log}");
    }
    wait_for("no node is recovering", || {
        let is_recovered = |name| member(&cluster, name, name)["in_doubt"] == false;
        ["n1", "n2", "n3"].into_iter().all(is_recovered).then_some(())
    });
    for name in ["n1", "n2", "n3"] {
        wait_until_recovered(&cluster, name);
    }
    cluster.run("n2", &["put", "k", "v", "-w", "all"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_restored_from_an_old_backup_resyncs() {
    // More partitions leave the readers time during the resync.
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "64"], &[]);
    put_all(&cluster, "n1", "old");
    let copy = cluster.path("copy");
    cluster.node("n2").copy_data(&copy);
    let ceiling =
        |cluster: &Cluster| fs::read(cluster.node("n2").data().join("clock.ceiling")).unwrap();
    put_all(&cluster, "n2", "new");
    // Let the clock high-water mark advance twice. By the second step, the peers know of the
    // first.
    for _ in 0..2 {
        let before = ceiling(&cluster);
        wait_for("the clock high-water mark rises", || (ceiling(&cluster) != before).then_some(()));
    }
    let readers = Readers::start(&cluster, &["n1", "n3"], "new");
    let node = cluster.node_mut("n2");
    node.kill();
    fs::remove_dir_all(node.data()).unwrap();
    fs::rename(&copy, node.data()).unwrap();
    node.restart();
    wait_for("n2 detects the rollback", || {
        cluster.node("n2").log().contains("its data directory is an older copy").then_some(())
    });
    let through_it = Readers::start(&cluster, &["n2"], "new");
    wait_until_recovered(&cluster, "n2");
    let (succeeded, errors) = readers.end();
    let (through_it, _) = through_it.end();
    eprintln!("{succeeded} reads through n1 and n3, {through_it} through n2, errors: {errors:?}");
    assert!(succeeded > 0 && through_it > 0 && errors.is_empty());
    cluster.wait_until_up(3);
    assert_stores_all_locally(&mut cluster, "n2", "new");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_is_restored_while_all_are_down_resyncs() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "old");
    let copy = cluster.path("copy");
    cluster.node("n2").copy_data(&copy);
    put_all(&cluster, "n2", "new");
    // Two steps of n2's mark, and then a save of n1, which knows at least the first.
    for (name, file) in [("n2", "clock.ceiling"), ("n2", "clock.ceiling"), ("n1", "peers.ceiling")]
    {
        let read = || fs::read(cluster.node(name).data().join(file)).ok();
        let before = read();
        wait_for("the marks are saved", || (read() != before).then_some(()));
    }
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).kill();
    }
    fs::remove_dir_all(cluster.node("n2").data()).unwrap();
    fs::rename(&copy, cluster.node("n2").data()).unwrap();
    for name in ["n1", "n3", "n2"] {
        cluster.node_mut(name).restart();
    }
    wait_for("n2 detects the rollback", || {
        cluster.node("n2").log().contains("its data directory is an older copy").then_some(())
    });
    wait_until_recovered(&cluster, "n2");
    cluster.wait_until_up(3);
    assert_stores_all_locally(&mut cluster, "n2", "new");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn recovery_waits_for_a_replica_that_is_down() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    for name in ["n2", "n3"] {
        cluster.node_mut(name).kill();
    }
    let node = cluster.node_mut("n2");
    fs::remove_dir_all(node.data().join("lsm")).unwrap();
    // The recovering state survives a restart.
    for _ in 0..2 {
        cluster.node_mut("n2").restart();
        wait_for("n1 sees n2 recovering, with all partitions to resync", || {
            let member = member(&cluster, "n1", "n2");
            (member["in_doubt"] == true && member["pulled"] == 0 && member["to_pull"] == 16)
                .then_some(())
        });
        assert_eq!(cluster.node("n2").metric("kvorum_in_doubt"), 1.0);
        let status = cluster.run("n1", &["status"]);
        assert!(
            status.contains("warning: n2 is recovering: ") && status.contains("resynced 0 of 16"),
            "{status}"
        );
        for node in ["n1", "n2"] {
            wait_for("n3 is down", || {
                let states = cluster.states(node)?;
                states.iter().any(|(name, state)| name == "n3" && state == "down").then_some(())
            });
            // Only one replica is readable.
            for counting in ["--strict", "--sloppy"] {
                let output = cluster.kvctl(node, &["get", "k7", counting]);
                let message = String::from_utf8(output.stderr).unwrap();
                assert!(
                    output.status.code() == Some(3) && message.contains("n2 is recovering"),
                    "{message}"
                );
            }
            assert_eq!(cluster.run(node, &["get", "k8", "-r", "one"]), "v\n");
            // A recovering node stores writes as safely as any other. But after a start with
            // too few peers to check its clock, it may need a few seconds before it coordinates
            // any.
            wait_for("the node accepts writes", || {
                cluster
                    .kvctl(node, &["put", "meanwhile", node, "-w", "two", "--sloppy"])
                    .status
                    .success()
                    .then_some(())
            });
            // By default a write must also be newer than all acknowledged ones, and n3 may have
            // the only copy of the newest.
            assert_eq!(cluster.kvctl(node, &["put", "refused", "v"]).status.code(), Some(3));
        }
        cluster.node_mut("n2").kill();
    }
    cluster.node_mut("n2").restart();
    cluster.node_mut("n3").restart();
    wait_until_recovered(&cluster, "n2");
    assert_eq!(cluster.run("n3", &["get", "meanwhile", "--strict"]), "n2\n");
    cluster.wait_until_up(3);
    assert_stores_all_locally(&mut cluster, "n2", "v");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_key_only_on_a_lost_store_and_a_hung_node_is_not_reported_absent() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    cluster.node_mut("n3").kill();
    cluster.run("n1", &["put", "fresh", "v", "-w", "two"]);
    let node = cluster.node_mut("n2");
    node.kill();
    fs::remove_dir_all(node.data().join("lsm")).unwrap();
    // n1 stores the hint for n3, and cannot deliver it while paused.
    cluster.node_mut("n1").process().signal(Signal::STOP);
    for name in ["n2", "n3"] {
        cluster.node_mut(name).launch();
    }
    for name in ["n2", "n3"] {
        cluster.node_mut(name).wait_until_ready();
    }
    let rejects = |node: &str| {
        for counting in ["--strict", "--sloppy"] {
            let output = cluster.kvctl(node, &["--timeout", "1s", "get", "fresh", counting]);
            let message = String::from_utf8(output.stderr).unwrap();
            assert_eq!(
                output.status.code(),
                Some(3),
                "n2 lost the write, and n3 missed it: {message}"
            );
            if !message.contains("n2 is recovering") {
                return None;
            }
        }
        Some(())
    };
    for node in ["n2", "n3"] {
        wait_for("the error names the recovering node", || rejects(node));
    }
    cluster.node_mut("n1").process().signal(Signal::CONT);
    wait_until_recovered(&cluster, "n2");
    for node in ["n1", "n2", "n3"] {
        assert_eq!(cluster.run(node, &["get", "fresh", "--strict"]), "v\n");
    }
}

#[test]
fn a_wiped_node_resumes_its_identity_and_resyncs() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    let before = member(&cluster, "n1", "n3")["id"].clone();
    let readers = Readers::start(&cluster, &["n1", "n2"], "v");
    let node = cluster.node_mut("n3");
    node.kill();
    fs::remove_dir_all(node.data()).unwrap();
    // The node waits until the others see the member with its name as down.
    node.restart();
    assert!(cluster.node("n3").log().contains("takes its place"), "{}", cluster.node("n3").log());
    wait_until_recovered(&cluster, "n3");
    let (succeeded, errors) = readers.end();
    assert!(succeeded > 0 && errors.is_empty(), "{succeeded} reads succeeded, errors: {errors:?}");
    assert_eq!(member(&cluster, "n1", "n3")["id"], before, "the layout must not change");
    cluster.wait_until_up(3);
    assert_stores_all_locally(&mut cluster, "n3", "v");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_memory_cluster_serves_again_after_all_nodes_restart() {
    let mut cluster = start(&["--engine", "memory"]);
    put_all(&cluster, "n1", "v");
    for node in &mut cluster.nodes {
        node.kill();
    }
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).restart();
    }
    cluster.wait_until_up(3);
    for name in ["n1", "n2", "n3"] {
        wait_for("the node has recovered", || {
            (cluster.node(name).metric("kvorum_in_doubt") == 0.0).then_some(())
        });
        wait_for("the recovery is logged", || {
            cluster.node(name).log().contains("recovery complete").then_some(())
        });
        wait_for("n3 sees the recovery", || {
            (member(&cluster, "n3", name)["in_doubt"] == false).then_some(())
        });
    }
    cluster.run("n2", &["put", "k", "v", "-w", "all"]);
    assert_eq!(cluster.run("n3", &["get", "k", "-r", "all"]), "v\n");
}

#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_node_resyncs_a_deleted_store_and_no_read_misses_a_write() {
        // More partitions leave the readers time during the resync.
        let mut cluster = Cluster::bootstrap(3, &["--partitions", "64"], &[]);
        put_all(&cluster, "n1", "v");
        put_ballast(&cluster);
        assert_eq!(member(&cluster, "n1", "n2")["in_doubt"], false);
        let readers = Readers::start(&cluster, &["n1", "n3"], "v");
        let node = cluster.node_mut("n2");
        node.kill();
        fs::remove_dir_all(node.data().join("lsm")).unwrap();
        node.restart();
        // The recovering node still serves reads, from other replicas.
        let through_it = Readers::start(&cluster, &["n2"], "v");
        wait_until_recovered(&cluster, "n2");
        for (readers, which) in [(readers, "n1 and n3"), (through_it, "n2")] {
            let (succeeded, errors) = readers.end();
            eprintln!("{succeeded} reads through {which}, errors: {errors:?}");
            assert!(succeeded > 0, "nothing was read through {which}");
            assert!(errors.is_empty(), "two replicas were readable throughout: {errors:?}");
        }
        assert!(
            cluster.node("n2").log().contains(" recovering: its store is gone"),
            "{}",
            cluster.node("n2").log()
        );
        cluster.wait_until_up(3);
        assert_stores_all_locally(&mut cluster, "n2", "v");
    }
}
