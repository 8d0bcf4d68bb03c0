//! Corrupt table files: every reader detects the corruption, no client gets a wrong result, and a
//! node repairs itself from other replicas.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use kvorum_client::{Client, Error, Retry};
use serde_json::Value;

use crate::harness::{
    Cluster, Node, assert_equal_replicas, block_on, client, config, wait_for, wait_until_no_hints,
};
use crate::storage::data_loss::readers::Readers;
use crate::storage::data_loss::{
    BALLAST, KEYS, assert_holds_all_itself, put_all, put_ballast, wait_until_it_knows,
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

/// Flips bits in the middle of a file, in place.
fn damage(table: &Path) {
    let file: File = OpenOptions::new().read(true).write(true).open(table).unwrap();
    let (mut bytes, middle) = ([0; 16], file.metadata().unwrap().len() / 2);
    file.read_exact_at(&mut bytes, middle).unwrap();
    file.write_all_at(&bytes.map(|byte| !byte), middle).unwrap();
}

fn name(table: &Path) -> &str {
    table.file_name().unwrap().to_str().unwrap()
}

fn verify(cluster: &Cluster, through: &str) -> (Option<i32>, Value, String) {
    let Output { status, stdout, stderr } = cluster.kvctl(through, &["verify", "-o", "json"]);
    let (told, said) = (serde_json::from_slice(&stdout), String::from_utf8(stderr).unwrap());
    (status.code(), told.unwrap_or_else(|error| panic!("{error}: {said}")), said)
}

fn assert_sound(cluster: &Cluster, nodes: usize) {
    let (code, told, said) = verify(cluster, "n1");
    assert_eq!(code, Some(0), "{told}, {said}");
    assert_eq!((&told["sound"], told["nodes"].as_array().unwrap().len()), (&true.into(), nodes));
}

/// Asserts that the table was moved to `damaged/`, and that the node logged and counted this once.
fn assert_set_aside(node: &Node, table: &Path) {
    let log = node.log();
    assert!(!table.exists() && table.with_file_name("damaged").join(name(table)).exists(), "{log}");
    let told = log.lines().filter(|line| line.contains("the table is set aside")).count();
    assert_eq!(told, 1, "{log}");
    assert!(log.contains("in doubt: a table of its store was damaged"), "{log}");
    assert_eq!(node.figure("kvorum_damaged_tables_total"), 1.0);
}

/// Waits until a node has reopened its store after corruption, and then until it has recovered.
fn wait_until_healed(cluster: &Cluster, name: &str) {
    wait_for("the node reopens its store and starts recovery", || {
        let is_anew = cluster.node(name).log().contains("in doubt: a table of its store");
        (is_anew && cluster.kvctl(name, &["status"]).status.success()).then_some(())
    });
    wait_until_it_knows(cluster, name);
}

#[test]
fn verify_finds_damage_that_nobody_reads_and_the_node_heals() {
    let mut cluster = Cluster::start(3, &[]);
    put_all(&cluster, "n1", "v");
    put_ballast(&cluster);
    let table = restart_with_tables(cluster.node_mut("n2"));
    cluster.wait_until_up(3);
    assert_sound(&cluster, 3);
    wait_for("n2 has read all its data for anti-entropy", || {
        (cluster.node("n2").figure("kvorum_partitions_in_step") == 256.0).then_some(())
    });
    damage(&table);
    let (code, told, said) = verify(&cluster, "n3");
    assert_eq!((code, &told["sound"]), (Some(5), &false.into()), "{told}, {said}");
    assert!(said.contains("damage was found on `n2`"), "{said}");
    let damaged = told["nodes"][1]["damage"][0].as_str().unwrap();
    assert!(damaged.contains(name(&table)) && damaged.contains("is damaged at byte"), "{told}");
    wait_until_healed(&cluster, "n2");
    assert_set_aside(cluster.node("n2"), &table);
    assert_sound(&cluster, 3);

    let node = cluster.node_mut("n3");
    node.kill();
    let (code, told, said) = verify(&cluster, "n1");
    assert_eq!((code, &told["silent"][0]), (Some(3), &"n3".into()), "{told}, {said}");
}

/// Counts the readable and the unreadable keys.
async fn read_each(client: &Client) -> (usize, usize) {
    let (mut read, mut damaged) = (0, 0);
    for n in 0..BALLAST {
        match client.get(format!("ballast{n}")).await {
            Ok(got) => {
                assert_eq!(got.value().unwrap().len(), 3000, "ballast{n}");
                read += 1;
            }
            Err(Error::Rejected { message, .. }) if message.contains("n1 failed") => damaged += 1,
            Err(error) => panic!("ballast{n}: {error}"),
        }
    }
    (read, damaged)
}

#[test]
fn a_node_alone_keeps_a_damaged_table_and_says_what_can_be_done() {
    let mut cluster = Cluster::start(1, &[]);
    put_all(&cluster, "n1", "v");
    put_ballast(&cluster);
    let table = restart_with_tables(cluster.node_mut("n1"));
    damage(&table);
    for process in 1..=2 {
        let (code, told, said) = verify(&cluster, "n1");
        assert_eq!(code, Some(5), "{told}, {said}");
        wait_for("each process logs the corruption once", || {
            let log = cluster.node("n1").log();
            (log.matches("no other node holds this data").count() == process).then_some(())
        });
        let log = cluster.node("n1").log();
        assert!(!log.contains("is set aside") && !log.contains("in doubt"), "{log}");
        assert!(table.exists());
        let (read, damaged) = block_on(async {
            let config = config(&cluster, &["n1"]).retry(Retry::OnceAround);
            read_each(&Client::lazy(config).unwrap()).await
        });
        assert!(read > BALLAST / 2 && damaged > 0, "{read} keys can be read, {damaged} cannot");
        cluster.node_mut("n1").kill();
        cluster.node_mut("n1").restart();
    }
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_node_that_lacks_a_table_when_it_starts_heals_too() {
        let mut cluster = Cluster::start(3, &[]);
        put_all(&cluster, "n1", "v");
        let table = restart_with_tables(cluster.node_mut("n2"));
        let node = cluster.node_mut("n2");
        node.kill();
        fs::remove_file(&table).unwrap();
        node.restart();
        wait_until_healed(&cluster, "n2");
        assert!(cluster.node("n2").log().contains("the table is missing"));
        assert_holds_all_itself(&mut cluster, "n2", "v");
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_node_heals_from_damage_that_a_compaction_finds() {
        let mut cluster = Cluster::start(3, &[]);
        put_all(&cluster, "n1", "v");
        put_ballast(&cluster);
        let table = restart_with_tables(cluster.node_mut("n2"));
        damage(&table);
        // Each restart adds a table, until there are enough for a compaction.
        for round in 0.. {
            let log = cluster.node("n2").log();
            if log.contains("the table is set aside") {
                break;
            }
            assert!(round < 8, "{log}");
            cluster.wait_until_up(3);
            put_all(&cluster, "n1", "v");
            restart_with_tables(cluster.node_mut("n2"));
        }
        wait_until_healed(&cluster, "n2");
        assert_set_aside(cluster.node("n2"), &table);
        assert_sound(&cluster, 3);
        assert_holds_all_itself(&mut cluster, "n2", "v");
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn while_a_damaged_table_is_set_aside_clients_get_no_wrong_answer_and_then_replicas_are_equal()
    {
        let mut cluster = Cluster::start(3, &[]);
        put_all(&cluster, "n1", "v");
        put_ballast(&cluster);
        let table = restart_with_tables(cluster.node_mut("n2"));
        cluster.wait_until_up(3);
        let readers = Readers::start(&cluster, &["n1", "n2", "n3"], "v");
        damage(&table);
        wait_for("a read hits the corruption", || {
            cluster.kvctl("n1", &["export", "-r", "all"]);
            cluster.node("n2").log().contains("the table is set aside").then_some(())
        });
        wait_until_healed(&cluster, "n2");
        let (answered, refused) = readers.end();
        eprintln!("{answered} reads succeeded, errors: {refused:?}");
        assert!(answered > 0);
        assert_set_aside(cluster.node("n2"), &table);
        assert_sound(&cluster, 3);
        block_on(async {
            let client = client(&cluster, &["n1"]);
            wait_until_no_hints(&client).await;
            for key in (0..KEYS).map(|n| format!("k{n}")) {
                assert_equal_replicas(&key, &client.why(key.clone()).await.unwrap(), 3);
            }
        });
        assert_holds_all_itself(&mut cluster, "n2", "v");
    }
}
