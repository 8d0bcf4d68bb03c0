//! The ways back from a split: automatic merges, cancelling, and the conversion to `single`.

use std::thread;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::admin::{column, ranges};
use super::moves::{connect, fill, noise};
use crate::harness::{Cluster, wait_for};
use crate::placement::{json, run};
use crate::redis::harness::{Value as Reply, start};

fn start_with_ranges(partitions: &str) -> Cluster {
    start(3, &["--partitions", partitions, "--redis-placement", "range"])
}

fn moves(cluster: &Cluster) -> Vec<Value> {
    json(cluster, "keyspace ranges db0")["moves"].as_array().unwrap().clone()
}

/// With all journals in use, a merge does not wait for its half minute.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn only_unpinned_boundaries_go_and_a_restore_keeps_them_apart() {
    let cluster = start(3, &["--partitions", "4"]);
    run(&cluster, "keyspace create db0 --mode strong --placement range --split-at c --split-at m");
    run(&cluster, "keyspace alter db0 --split-size off");
    connect(&cluster, "n1", 0).run("MSET ada 1 dan 2 mia 3 zoe 4");
    run(&cluster, "keyspace split db0 t");
    let listed = json(&cluster, "keyspace unpin db0 m")["ranges"].as_array().unwrap().clone();
    assert_eq!(column(&listed, "automatic"), json!([false, false, true, false]));

    let location = cluster.path("backups").display().to_string();
    run(&cluster, &format!("backup create {location}"));
    assert_eq!(ranges(&cluster, "db0").len(), 4, "nothing merges with a split size of `off`");
    run(&cluster, &format!("restore {location} -k db0 --into copy --yes"));
    assert_eq!(column(&ranges(&cluster, "copy"), "automatic"), column(&listed, "automatic"));

    run(&cluster, "keyspace alter db0 --split-size 1MiB");
    let merged = wait_for("two ranges merge", || {
        Some(ranges(&cluster, "db0")).filter(|listed| listed.len() < 4)
    });
    assert_eq!(column(&merged, "from"), json!(["", "c", "t"]));
    let values = connect(&cluster, "n2", 0).run("MGET ada dan mia zoe");
    assert_eq!(values, Reply::bulks(&["1", "2", "3", "4"]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_slow_split_says_why_can_be_cancelled_and_outlasts_a_flush() {
    let cluster = start_with_ranges("8");
    let mut client = connect(&cluster, "n1", 0);
    fill(&mut client, "s", 500);
    // The pause after each page is then long enough to count as a wait.
    run(&cluster, "layout rate 1KiB");
    let split = || cluster.kvctl("n2", &["keyspace", "split", "db0", "m"]);

    let cancelled = thread::scope(|scope| {
        let operator = scope.spawn(split);
        wait_for("the listing names the rate", || {
            moves(&cluster).first()?["obstacle"].as_str()?.find("layout rate")
        });
        let elsewhere = cluster.kvctl("n3", &["keyspace", "cancel", "db0", "a"]);
        assert_eq!(elsewhere.status.code(), Some(1));
        assert_eq!(json(&cluster, "keyspace cancel db0 s1")[0]["from"], "m");
        operator.join().unwrap()
    });
    let said = String::from_utf8_lossy(&cancelled.stderr);
    assert!(!cancelled.status.success() && said.contains("was cancelled"), "{said}");
    assert_eq!((moves(&cluster).len(), ranges(&cluster, "db0").len()), (0, 1));
    assert_eq!(client.run("DBSIZE"), Reply::Integer(500));

    let flushed = thread::scope(|scope| {
        let operator = scope.spawn(split);
        wait_for("the move runs again", || moves(&cluster).pop());
        assert_eq!(client.run("FLUSHDB"), Reply::ok());
        run(&cluster, "layout rate 64MiB");
        operator.join().unwrap()
    });
    assert!(flushed.status.success(), "{}", String::from_utf8_lossy(&flushed.stderr));
    assert_eq!(column(&ranges(&cluster, "db0"), "from"), json!(["", "m"]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_split_outlasts_a_stall_that_is_shorter_than_its_timeout() {
    let cluster = start_with_ranges("8");
    connect(&cluster, "n1", 0).run("MSET ada 1 zoe 2");
    let signal = |signal| {
        for name in ["n2", "n3"] {
            cluster.node(name).process.as_ref().unwrap().signal(signal);
        }
    };
    let split = |key, timeout| {
        cluster.kvctl("n1", &["keyspace", "split", "db0", key, "--timeout", timeout])
    };

    signal(Signal::STOP);
    let (impatient, patient) = thread::scope(|scope| {
        let patient = scope.spawn(|| split("m", "120s"));
        let impatient = split("t", "5s");
        signal(Signal::CONT);
        (impatient, patient.join().unwrap())
    });
    assert!(!impatient.status.success());
    assert!(patient.status.success(), "{}", String::from_utf8_lossy(&patient.stderr));
    assert_eq!(column(&ranges(&cluster, "db0"), "from"), json!(["", "m"]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_conversion_leads_back_to_one_journal_and_on_to_ranges_again() {
    let cluster = start_with_ranges("8");
    let mut client = connect(&cluster, "n1", 0);
    fill(&mut client, "key:", 400);
    let jobs: Vec<_> = (0..500).map(|number| noise(number, 200)).collect();
    client.run(&format!("RPUSH queue {}", jobs.join(" ")));
    client.run("SET session v EX 9000");
    let expiry = client.run("PEXPIRETIME session");
    for key in ["key:200", "l", "m", "s"] {
        run(&cluster, &format!("keyspace split db0 {key}"));
    }

    for (command, placement) in [
        ("convert db0 --placement single --yes", "single"),
        ("convert db0 --placement range --yes", "range"),
        ("split db0 m", "range"),
    ] {
        run(&cluster, &format!("keyspace {command}"));
        assert_eq!(json(&cluster, "keyspace show db0")["placement"], placement);
        let mut client = connect(&cluster, "n3", 0);
        assert_eq!(client.run("DBSIZE"), Reply::Integer(402), "{command}");
        assert_eq!(client.run("KEYS key:*").items().len(), 400, "{command}");
        assert_eq!(client.run("PEXPIRETIME session"), expiry, "{command}");
        assert!(client.run("LRANGE queue 0 -1") == Reply::bulks(&jobs), "{command}");
        assert_eq!(client.run("SET key:000 new"), Reply::ok(), "{command}");
    }
    assert_eq!(column(&ranges(&cluster, "db0"), "keys"), json!([400, 2]));
}
