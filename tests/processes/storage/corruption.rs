//! Corrupt table files: every reader detects the corruption, no client gets a wrong result, and a
//! node repairs itself from other replicas.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use kvorum_client::{Client, Retry};
use serde_json::Value;

use crate::harness::{
    Cluster, Node, assert_equal_replicas, block_on, client, config, wait_for, wait_until_no_hints,
};
use crate::storage::data_loss::readers::Readers;
use crate::storage::data_loss::{
    BALLAST, KEYS, assert_stores_all_locally, put_all, put_ballast, start, wait_until_recovered,
};

/// The tables of a node, the largest last.
fn tables(node: &Node) -> Vec<PathBuf> {
    let files = fs::read_dir(node.data().join("lsm")).unwrap().map(|it| it.unwrap().path());
    let mut tables: Vec<_> =
        files.filter(|path| path.extension() == Some("table".as_ref())).collect();
    tables.sort_by_key(|path| fs::metadata(path).unwrap().len());
    tables
}

/// Kills and restarts a node, which flushes its write-ahead log to tables. Returns the largest
/// table.
fn restart_with_tables(node: &mut Node) -> PathBuf {
    node.kill();
    node.restart();
    tables(node).pop().expect("the node should have a table")
}

/// Flips one bit in the middle of a file, in place.
fn corrupt(table: &Path) {
    let file: File = OpenOptions::new().read(true).write(true).open(table).unwrap();
    let middle = file.metadata().unwrap().len() / 2;
    let mut byte = [0];
    file.read_exact_at(&mut byte, middle).unwrap();
    file.write_all_at(&[byte[0] ^ 1], middle).unwrap();
}

fn name(table: &Path) -> &str {
    table.file_name().unwrap().to_str().unwrap()
}

fn verify(cluster: &Cluster, through: &str) -> (Option<i32>, Value, String) {
    let Output { status, stdout, stderr } = cluster.kvctl(through, &["verify", "-o", "json"]);
    let (report, printed) = (serde_json::from_slice(&stdout), String::from_utf8(stderr).unwrap());
    (status.code(), report.unwrap_or_else(|error| panic!("{error}: {printed}")), printed)
}

fn assert_intact(cluster: &Cluster, nodes: usize) {
    let (code, report, printed) = verify(cluster, "n1");
    assert_eq!(code, Some(0), "{report}, {printed}");
    assert_eq!(
        (&report["sound"], report["nodes"].as_array().unwrap().len()),
        (&true.into(), nodes)
    );
}

/// Asserts that the table was moved to `damaged/`, and that the node logged and counted this once.
fn assert_set_aside(node: &Node, table: &Path) {
    let log = node.log();
    assert!(!table.exists() && table.with_file_name("damaged").join(name(table)).exists(), "{log}");
    let report = log.lines().filter(|line| line.contains("the table is set aside")).count();
    assert_eq!(report, 1, "{log}");
    assert!(log.contains("recovering: a table of its store was corrupt"), "{log}");
    assert_eq!(node.metric("kvorum_damaged_tables_total"), 1.0);
}

/// Waits until a node has reopened its store after corruption, and then until it has recovered.
fn wait_until_repaired(cluster: &Cluster, name: &str) {
    wait_for("the node reopens its store and starts recovery", || {
        let is_reopened = cluster.node(name).log().contains("recovering: a table of its store");
        (is_reopened && cluster.kvctl(name, &["status"]).status.success()).then_some(())
    });
    wait_until_recovered(cluster, name);
}

/// Fills the cluster, and returns a table of n2 that its restart no longer needs to read.
fn settled_table(cluster: &mut Cluster) -> PathBuf {
    put_all(cluster, "n1", "v");
    put_ballast(cluster);
    let table = restart_with_tables(cluster.node_mut("n2"));
    cluster.wait_until_up(3);
    // This builds the missing trees at once.
    cluster.run("n1", &["repair", "--watch"]);
    wait_for("n2 has no partition left to verify", || {
        (cluster.node("n2").metric("kvorum_verify_partitions_due") == 0.0).then_some(())
    });
    table
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn background_verification_heals_a_flipped_bit_that_no_client_reads() {
    let mut cluster = start(&[]);
    let table = settled_table(&mut cluster);
    let node = cluster.node_mut("n2");
    node.stop();
    node.variables.push(("KVORUM_VERIFY_INTERVAL", "2s".to_owned()));
    node.restart();
    // The next pass must not rely on blocks that this one has cached.
    node.wait_until_verified();
    corrupt(&table);
    wait_until_repaired(&cluster, "n2");
    assert_set_aside(cluster.node("n2"), &table);
    assert_intact(&cluster, 3);
    assert_stores_all_locally(&mut cluster, "n2", "v");
    let count = cluster.run("n2", &["count", "--prefix", "ballast", "-r", "one"]);
    assert_eq!(count.trim(), BALLAST.to_string());
}

#[test]
fn verify_finds_latent_corruption_and_the_node_recovers() {
    let mut cluster = start(&[]);
    let table = settled_table(&mut cluster);
    assert_intact(&cluster, 3);
    corrupt(&table);
    let (code, report, printed) = verify(&cluster, "n3");
    assert_eq!((code, &report["sound"]), (Some(5), &false.into()), "{report}, {printed}");
    assert!(printed.contains("corruption found on `n2`"), "{printed}");
    let damaged = report["nodes"][1]["damage"][0].as_str().unwrap();
    assert!(damaged.contains(name(&table)) && damaged.contains("is corrupt at byte"), "{report}");
    wait_until_repaired(&cluster, "n2");
    assert_set_aside(cluster.node("n2"), &table);
    assert_intact(&cluster, 3);

    let node = cluster.node_mut("n3");
    node.kill();
    let (code, report, printed) = verify(&cluster, "n1");
    assert_eq!((code, &report["silent"][0]), (Some(3), &"n3".into()), "{report}, {printed}");
}

/// Reads all large entries through n1, and returns how many reads fail. The others must be right.
fn failed_reads(cluster: &Cluster) -> usize {
    block_on(async {
        let client = Client::lazy(config(cluster, &["n1"]).retry(Retry::OnceAround)).unwrap();
        let mut failed = 0;
        for n in 0..BALLAST {
            match client.get(format!("ballast{n}")).await {
                Ok(got) => assert_eq!(got.value().unwrap().len(), 3000, "ballast{n}"),
                Err(_) => failed += 1,
            }
        }
        failed
    })
}

/// The partitions that a member has streamed, and those that it must stream, as n1 knows them.
fn streamed(cluster: &Cluster, name: &str) -> Option<(u64, u64)> {
    let status = cluster.kvctl("n1", &["status", "-o", "json"]);
    let status: Value = serde_json::from_slice(&status.stdout).ok()?;
    let member = status["members"].as_array()?.iter().find(|member| member["name"] == name)?;
    Some((member["pulled"].as_u64()?, member["to_pull"].as_u64()?))
}

#[test]
fn a_bad_block_stops_only_its_partitions_while_another_node_is_down() {
    let mut cluster = start(&[]);
    let table = settled_table(&mut cluster);
    cluster.node_mut("n3").stop();
    corrupt(&table);
    let (code, report, printed) = verify(&cluster, "n1");
    assert_eq!(code, Some(5), "{report}, {printed}");
    let (_, recovering) = wait_for("n2 waits for n3 to resync", || {
        streamed(&cluster, "n2").filter(|(_, to_pull)| *to_pull > 0)
    });
    assert!(recovering <= 2, "{recovering} of 16 partitions are recovering");
    wait_for("the other partitions serve reads", || {
        (failed_reads(&cluster) < BALLAST / 4).then_some(())
    });
    cluster.node_mut("n3").restart();
    wait_until_repaired(&cluster, "n2");
    assert_stores_all_locally(&mut cluster, "n2", "v");
    let count = cluster.run("n2", &["count", "--prefix", "ballast", "-r", "one"]);
    assert_eq!(count.trim(), BALLAST.to_string());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_last_copy_hands_off_its_intact_keys_and_an_operator_gives_up_the_rest() {
    let mut cluster = Cluster::bootstrap(1, &["--partitions", "16", "--replication", "1"], &[]);
    put_all(&cluster, "n1", "v");
    put_ballast(&cluster);
    let table = restart_with_tables(cluster.node_mut("n1"));
    corrupt(&table);
    let assert_damage_is_named = |cluster: &Cluster| {
        wait_for("health names the damage", || {
            cluster.kvctl("n1", &["verify"]);
            let health = cluster.kvctl("n1", &["health", "-o", "json"]).stdout;
            let damage = "n1 has lost corrupt blocks of keyspace default in partition";
            String::from_utf8(health).unwrap().contains(damage).then_some(())
        });
        wait_for("only the reads of its partitions fail", || {
            (1..BALLAST / 4).contains(&failed_reads(cluster)).then_some(())
        });
    };
    assert_damage_is_named(&cluster);
    cluster.node_mut("n1").kill();
    cluster.node_mut("n1").restart();
    assert_damage_is_named(&cluster);

    cluster.join(&["--join", "manual"]);
    wait_for("n2 starts to replace n1", || {
        cluster.kvctl("n1", &["node", "replace", "n1", "n2"]).status.success().then_some(())
    });
    wait_for("n2 has copied all that is left, and only the damaged partitions wait", || {
        let moves = cluster.json("n1", &["layout", "show"])["moves"].as_array().unwrap().len();
        let (pulled, to_pull) = streamed(&cluster, "n2")?;
        ((1..=2).contains(&moves) && to_pull > 0 && pulled == to_pull).then_some(())
    });
    assert_damage_is_named(&cluster);

    cluster.run("n1", &["cluster", "accept-data-loss", "--yes"]);
    wait_for("the move ends", || {
        cluster.run("n2", &["layout", "show"]).contains("nothing moves").then_some(())
    });
    cluster.wait_until_healthy();
    let count: usize = cluster.run("n2", &["count"]).trim().parse().unwrap();
    assert!((1..50).contains(&(KEYS + BALLAST - count)), "{count} keys are left");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_recovers_from_a_table_missing_at_startup() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    let table = restart_with_tables(cluster.node_mut("n2"));
    let node = cluster.node_mut("n2");
    node.kill();
    fs::remove_file(&table).unwrap();
    node.restart();
    wait_until_repaired(&cluster, "n2");
    assert!(cluster.node("n2").log().contains("the table is missing"));
    assert_stores_all_locally(&mut cluster, "n2", "v");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_recovers_from_corruption_found_by_compaction() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    put_ballast(&cluster);
    let table = restart_with_tables(cluster.node_mut("n2"));
    cluster.wait_until_up(3);
    // The new versions overlap the table, so a compaction has to read it.
    put_all(&cluster, "n1", "v");
    // n2 restarts with empty caches, and without peers that could read from it.
    cluster.nodes.iter_mut().for_each(Node::kill);
    corrupt(&table);
    cluster.node_mut("n2").restart();
    let compacted = cluster.kvctl("n2", &["compact", "n2"]);
    wait_for(&format!("the table is set aside after {compacted:?}"), || {
        cluster.node("n2").log().contains("the table is set aside").then_some(())
    });
    for name in ["n1", "n3"] {
        cluster.node_mut(name).restart();
    }
    wait_until_repaired(&cluster, "n2");
    assert_set_aside(cluster.node("n2"), &table);
    assert_intact(&cluster, 3);
    assert_stores_all_locally(&mut cluster, "n2", "v");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn reads_stay_correct_during_recovery_from_corruption() {
    let mut cluster = start(&[]);
    put_all(&cluster, "n1", "v");
    put_ballast(&cluster);
    let table = restart_with_tables(cluster.node_mut("n2"));
    cluster.wait_until_up(3);
    // A running node may have cached the intact block.
    cluster.node_mut("n2").kill();
    corrupt(&table);
    cluster.node_mut("n2").launch();
    let readers = Readers::start(&cluster, &["n1", "n2", "n3"], "v");
    wait_for("a read hits the corruption", || {
        cluster.kvctl("n1", &["export", "-r", "all"]);
        cluster.node("n2").log().contains("the table is set aside").then_some(())
    });
    wait_until_repaired(&cluster, "n2");
    let (succeeded, errors) = readers.end();
    eprintln!("{succeeded} reads succeeded, errors: {errors:?}");
    assert!(succeeded > 0);
    assert_set_aside(cluster.node("n2"), &table);
    assert_intact(&cluster, 3);
    block_on(async {
        let client = client(&cluster, &["n1"]);
        wait_until_no_hints(&client).await;
        for key in (0..KEYS).map(|n| format!("k{n}")) {
            assert_equal_replicas(&key, &client.admin().why(key.clone()).await.unwrap(), 3);
        }
    });
    assert_stores_all_locally(&mut cluster, "n2", "v");
}
