//! Backups of a keyspace while money moves between its ranges.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;

use kvorum_client::{Client, Step, Transaction};

use super::reads::{BOUNDARIES, create};
use crate::harness::{Cluster, block_on, client, has_random_moves, wait_for};
use crate::placement::{json, run};
use crate::redis::harness::random;

const ACCOUNTS: u64 = 80;
const WRITERS: usize = 6;
const BACKUPS: usize = 2;

/// Makes the writers stop, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Balances start at 0, so their sum stays 0.
async fn transfer(client: &Client, number: u64) {
    let account = |side: u8| format!("k{}", 10 + random((number, side)) % ACCOUNTS);
    let amount = 1 + (random(number) % 1000) as i64;
    let transaction = Transaction::new()
        .then(Step::increment(account(0), -amount))
        .then(Step::increment(account(1), amount));
    client.transact(&transaction).await.unwrap();
}

fn balances(cluster: &Cluster, keyspace: &str) -> Vec<i64> {
    let lines = run(cluster, &format!("-k {keyspace} scan"));
    lines.lines().map(|line| line.split_once('\t').unwrap().1.parse().unwrap()).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_backup_during_transfers_restores_with_the_right_total() {
    let cluster = Cluster::start(3, &["--partitions", "8"]);
    create(&cluster, "bank");
    let location = cluster.path("backups").display().to_string();
    let back_up = || json(&cluster, &format!("backup create {location}"));
    let is_stopped = AtomicBool::new(false);
    let started = AtomicU64::new(0);
    let mut backups = Vec::new();
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        for _ in 0..WRITERS {
            scope.spawn(|| {
                block_on(async {
                    let client = client(&cluster, &["n1", "n2", "n3"]).in_keyspace("bank");
                    while !is_stopped.load(Relaxed) {
                        transfer(&client, started.fetch_add(1, Relaxed)).await;
                    }
                });
            });
        }
        for _ in 0..BACKUPS {
            let wanted = started.load(Relaxed) + 30;
            wait_for("money has moved", || Some(()).filter(|()| started.load(Relaxed) > wanted));
            backups.push(back_up());
        }
    });

    for (index, backup) in backups.iter().enumerate() {
        let id = backup["id"].as_str().unwrap();
        let name = format!("bank{index}");
        run(&cluster, &format!("restore {location} --backup {id} -k bank --into {name}"));
        let restored = balances(&cluster, &name);
        assert!(restored.iter().any(|balance| *balance != 0));
        assert_eq!(restored.iter().sum::<i64>(), 0, "backup {index} is torn: {restored:?}");
        let manifest = std::fs::read(format!("{location}/backups/{id}.manifest")).unwrap();
        assert_eq!(manifest[4..6], 3_u16.to_be_bytes(), "the format");
    }
    if !has_random_moves() {
        let ranges = json(&cluster, "keyspace ranges bank0");
        let later = &ranges["ranges"].as_array().unwrap()[1..];
        assert_eq!(Vec::from_iter(later.iter().map(|range| range["from"].clone())), BOUNDARIES);
    }

    for index in 1..BACKUPS {
        run(&cluster, &format!("keyspace drop bank{index} --yes"));
    }
    back_up();
    assert_eq!(back_up()["written_bytes"], 0, "an unchanged keyspace needs no pack");
    run(&cluster, &format!("backup prune {location} --keep 1"));
    run(&cluster, &format!("backup verify {location}"));
    run(&cluster, &format!("restore {location} -k bank --into bank0 --replace --yes"));
    assert_eq!(balances(&cluster, "bank0"), balances(&cluster, "bank"));
}
