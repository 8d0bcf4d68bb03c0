//! Transfers under faults, during a long outage, and across the failover of a large group.

mod bank;

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::{NODES, PLACEMENTS, create, leader, start_watch};
use crate::harness::{
    Cluster, Network, Node, Process, assert_success, binary, run_alone, wait_for,
};
use crate::placement::run;
use bank::{Bank, assert_balanced, stored};

fn setting(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn transfers_survive_faults_with_one_shard() {
    for placement in PLACEMENTS {
        transfer_under_faults(placement, "1");
    }
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn transfers_survive_faults_with_four_shards() {
    for placement in PLACEMENTS {
        transfer_under_faults(placement, "4");
    }
}

fn transfer_under_faults(placement: &str, shards: &str) {
    let flags = ["--partitions", "16", "--shards", shards];
    let network = Network::new();
    let mut cluster = Cluster::behind(&network, 3, &flags);
    create(&cluster, "bank", placement);
    let bank = Bank::open(&cluster);
    let spare = Cluster::start(1, &["--partitions", "4", "--replication", "1"]);
    let location = spare.path("backups").display().to_string();
    let check = |cluster: &Cluster, through: &str, situation: &str| {
        let transfers = bank.wait_for_progress(&format!("{placement}: {situation}"));
        cluster.run(through, &["backup", "create", &location]);
        run(&spare, &format!("restore {location} -k bank --replace --yes"));
        assert!(assert_balanced(&stored(&spare, "n1")) >= transfers, "the backup is stale");
    };

    let mut members = NODES.to_vec();
    for fault in ["killed", "paused", "cut off"].repeat(2) {
        let node = leader(&cluster);
        let others: Vec<&str> = NODES.into_iter().filter(|other| *other != node).collect();
        match fault {
            "killed" => cluster.node_mut(&node).kill(),
            "paused" => cluster.node_mut(&node).process().signal(Signal::STOP),
            _ => network.cut(&[&node], &others),
        }
        check(&cluster, others[0], &format!("{node} is {fault}"));
        match fault {
            "killed" => cluster.node_mut(&node).restart(),
            "paused" => cluster.node_mut(&node).process().signal(Signal::CONT),
            _ => network.heal(),
        }
        cluster.wait_until_up(3);
        bank.wait_for_progress(&format!("{node} is back"));
    }
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::launch);
    cluster.nodes.iter_mut().for_each(Node::wait_until_ready);
    cluster.wait_until_up(3);
    check(&cluster, "n1", "all nodes have restarted");

    for node in ["n4", "n5"] {
        cluster.join(&flags);
        members.push(node);
        check(&cluster, "n1", &format!("{node} is joining"));
    }
    cluster.wait_until_rebalanced("n1", 5);

    let leaving = leader(&cluster);
    members.retain(|member| *member != leaving);
    cluster.run(members[0], &["node", "leave", &leaving, "--wait"]);
    cluster.node_mut(&leaving).kill();
    check(&cluster, members[0], &format!("{leaving} has left"));

    let lost = leader(&cluster);
    members.retain(|member| *member != lost);
    cluster.node_mut(&lost).kill();
    wait_for(&format!("{lost} is down"), || {
        cluster.states(members[0])?.contains(&(lost.clone(), "down".into())).then_some(())
    });
    cluster.run(members[0], &["node", "remove", "--lost", &lost, "--wait"]);
    check(&cluster, members[0], &format!("{lost} is removed"));
    bank.close(&cluster, members[0]);
}

/// The retention must fill up within the first half of the outage.
#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn memory_and_disk_use_level_off_while_a_node_is_down_and_a_watcher_is_stuck() {
    let outage = Duration::from_secs(60 * setting("JOURNAL_MINUTES", 20));
    let mut cluster = Cluster::start(3, &["--partitions", "16", "--memory", "256MiB"]);
    create(&cluster, "bank", "single");
    let bank = Bank::open(&cluster);
    let stuck = start_watch(&cluster, "n1", "bank");
    stuck.line("");
    stuck.signal(Signal::STOP);
    cluster.node_mut("n3").kill();

    let columns = ["memory", "store", "journal"];
    let mut samples = Vec::new();
    for _ in 0..40 {
        sleep(outage / 40);
        let mib = |bytes: fn(&Node) -> f64| {
            cluster.nodes[..2].iter().map(|node| bytes(node) as u64 >> 20).max().unwrap()
        };
        let sample = [
            mib(|node| node.process.as_ref().unwrap().memory("VmRSS") as f64),
            mib(|node| node.metric("kvorum_store_bytes")),
            mib(|node| node.metric("kvorum_journal_retained_bytes")),
        ];
        let transfers = bank.wait_for_progress(&format!("{columns:?} take {sample:?} MiB"));
        samples.push(sample);
        // Retained changes follow the write rate, which would rise when other tests end.
        if samples.len() == 20 {
            bank.limit_rate(transfers as f64 / (outage / 2).as_secs_f64());
        }
    }
    for (column, name) in columns.into_iter().enumerate() {
        // Steady growth would double the peak.
        let [early, late] = [&samples[..20], &samples[30..]]
            .map(|samples| samples.iter().map(|sample| sample[column]).max().unwrap());
        assert!(late <= early * 5 / 4 + 32, "{name} rose from {early} to {late} MiB");
    }
    cluster.node_mut("n3").restart();
    cluster.wait_until_up(3);
    cluster.node_mut("n1").kill();
    bank.wait_for_progress("every quorum needs n3");
    bank.close(&cluster, "n3");
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_large_busy_group_fails_over() {
    run_alone();
    let size_mib = setting("JOURNAL_MIB", 2048);
    let mut cluster = Cluster::start(3, &["--partitions", "16", "--memory", "512MiB"]);
    create(&cluster, "bank", "single");
    let endpoints = NODES.map(|node| cluster.node(node).client.as_str()).join(",");
    let kvbench = |command: &str| {
        let mut kvbench = binary("kvbench");
        kvbench.args(command.split(' ')).args(["-e", &endpoints, "-k", "bank"]);
        kvbench.args(["--records", &(size_mib << 10).to_string(), "--value-size", "1024"]);
        kvbench
    };
    assert_success(&kvbench("load --timeout 60s").output().unwrap(), "load");
    let updates = Process::start("kvbench", kvbench("run --workload a --duration 1h"));
    let bank = Bank::open(&cluster);
    for _ in 0..3 {
        bank.take_longest_pause();
        sleep(Duration::from_secs(10));
        let node = leader(&cluster);
        let usual = bank.take_longest_pause();
        cluster.node_mut(&node).kill();
        bank.wait_for_progress(&format!("{node} is killed"));
        let pause = bank.take_longest_pause();
        println!("{size_mib} MiB: transfers paused for {pause:.2?}; before, for {usual:.2?}");
        cluster.node_mut(&node).restart();
        cluster.wait_until_up(3);
    }
    assert_eq!(updates.ended(), None);
    bank.close(&cluster, "n1");
}
