//! More copies than the cluster's, and a change of their number under writes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;

use crate::harness::{Cluster, wait_for};
use crate::placement::{json, run};
use crate::redis::harness::{Raw, Value, start};

const SMALL: [&str; 4] = ["--partitions", "4", "--shards", "1"];

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_ledger_with_five_copies_goes_on_while_two_nodes_are_dead() {
    let mut cluster = Cluster::start(5, &[&SMALL[..], &["--engine", "memory"]].concat());
    run(&cluster, "keyspace create ledger --mode strong --placement tag --replication 5");
    let accounts = ["a", "b", "c", "d", "e", "f"];
    for account in accounts {
        run(&cluster, &format!("-k ledger put {account} 1"));
    }
    for victim in ["n4", "n5"] {
        cluster.node_mut(victim).kill();
    }
    for account in accounts {
        assert_eq!(run(&cluster, &format!("-k ledger incr {account}")), "2\n");
    }
}

/// Makes the writer stop, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_database_with_ranges_takes_writes_while_it_moves_to_its_own_replicas() {
    let cluster = start(3, &[&SMALL[..], &["--replication", "2"]].concat());
    run(&cluster, "keyspace create db0 --mode strong --placement range --split-at m");
    let is_stopped = AtomicBool::new(false);
    let written = AtomicU64::new(0);
    let key = |number: u64| format!("{}{number}", if number.is_multiple_of(2) { 'a' } else { 'z' });
    let wait_for_writes = || {
        let wanted = written.load(Relaxed) + 20;
        wait_for("keys are written", || Some(()).filter(|()| written.load(Relaxed) > wanted));
    };
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        scope.spawn(|| {
            let mut redis = Raw::resp3(&cluster.node("n2").redis);
            while !is_stopped.load(Relaxed) {
                if redis.call(&["SET", &key(written.load(Relaxed)), "v"]) == Value::ok() {
                    written.fetch_add(1, Relaxed);
                }
            }
        });
        wait_for_writes();
        // Without --yes, this would fail if it had to reject writes.
        run(&cluster, "keyspace alter db0 --replication 3");
        wait_for_writes();
    });
    let ranges = json(&cluster, "keyspace ranges db0");
    for range in ranges["ranges"].as_array().unwrap() {
        assert!((4..8).contains(&range["partition"].as_u64().unwrap()), "{ranges}");
    }
    let listed = run(&cluster, "-k db0 scan --keys-only");
    let listed: BTreeSet<&str> = listed.lines().collect();
    for number in 0..written.into_inner() {
        assert!(listed.contains(&*key(number)), "{} is lost", key(number));
    }
}
