//! Transfers between ranges on six nodes, while each leader in turn is killed, paused and cut off.

use std::time::{Duration, Instant};

use kvorum_client::{Client, Config, Step, Transacted, Transaction};
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Network, Process, binary, block_on, config, wait_for};
use crate::placement::{json, run};

const NODES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];
/// There is a range for each node to lead, and so each node coordinates transfers.
const BOUNDARIES: [&str; 5] = ["e", "i", "m", "q", "u"];
/// `kvbench` has four banks of ten accounts.
const ACCOUNTS: usize = 40;
const TOTAL: i64 = 4000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    Cut,
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn transfers_keep_the_total_and_leave_no_lock_while_nodes_fail() {
    let network = Network::new();
    let mut cluster = Cluster::behind(&network, NODES.len(), &["--partitions", "32"]);
    let splits = BOUNDARIES.map(|key| format!("--split-at {key}")).join(" ");
    run(&cluster, &format!("keyspace create bank --mode strong --placement range {splits}"));
    let kvbench = start_transfers(&cluster, 64);
    let accounts = wait_for("the accounts are open", || {
        let listed = cluster.kvctl("n1", &["scan", "-k", "bank"]).stdout;
        let listed = String::from_utf8(listed).unwrap();
        let keys = listed.lines().filter_map(|line| Some(line.split_once('\t')?.0.to_owned()));
        Some(keys.collect::<Vec<_>>()).filter(|keys| keys.len() == ACCOUNTS)
    });

    let location = cluster.path("backups").display().to_string();
    let mut backups = Vec::new();
    for (victim, fault) in NODES.into_iter().zip([Fault::Kill, Fault::Pause, Fault::Cut].repeat(2))
    {
        let others: Vec<_> = NODES.into_iter().filter(|node| *node != victim).collect();
        let auditor = impatient(&cluster, &others, "bank");
        wait_for_transfers(&auditor, &accounts);
        let began = Instant::now();
        match fault {
            Fault::Kill => cluster.node_mut(victim).kill(),
            Fault::Pause => cluster.node_mut(victim).process().signal(Signal::STOP),
            Fault::Cut => network.cut(&[victim], &others),
        }
        // An audit needs all keys, so it passes only once the victim's locks are released.
        wait_for("an audit passes", || audit(&auditor, &accounts));
        println!("{fault:?} {victim}: all keys are readable after {:.1?}", began.elapsed());
        wait_for_transfers(&auditor, &accounts);
        match fault {
            Fault::Kill => cluster.node_mut(victim).restart(),
            Fault::Pause => cluster.node_mut(victim).process().signal(Signal::CONT),
            Fault::Cut => network.heal(),
        }
        cluster.wait_until_up(NODES.len());
        backups.push(json(&cluster, &format!("backup create {location}"))["id"].take());
    }

    let verdict = stop(kvbench);
    println!("{verdict}");
    assert_eq!(verdict["clean"], true);
    let bank = impatient(&cluster, &NODES, "bank");
    for account in &accounts {
        // Even a shared lock would keep this write waiting.
        let write = Transaction::new().then(Step::increment(account.clone(), 0));
        wait_for("the account is unlocked", || transact(&bank, &write));
    }
    wait_for("the last audit passes", || audit(&bank, &accounts));
    for (index, id) in backups.iter().enumerate() {
        let id = id.as_str().unwrap();
        run(&cluster, &format!("restore {location} --backup {id} -k bank --into copy{index}"));
        let copy = impatient(&cluster, &NODES, &format!("copy{index}"));
        wait_for("the restored bank is audited", || audit(&copy, &accounts));
    }
}

pub(super) fn start_transfers(cluster: &Cluster, clients: usize) -> Process {
    let endpoints: Vec<_> = cluster.nodes.iter().map(|node| node.client.as_str()).collect();
    let mut command = binary("kvbench");
    let flags = "verify -k bank --mode transfer --duration 30m --timeout 20s -o json";
    command.args(flags.split(' ')).args(["-e", &endpoints.join(",")]);
    command.args(["--clients", &clients.to_string()]);
    Process::start("kvbench", command)
}

/// Ends the transfers, and returns the verdict of their audits.
pub(super) fn stop(kvbench: Process) -> Value {
    kvbench.signal(Signal::INT);
    kvbench.json()
}

/// For a client that gives up on a failed leader in time for further attempts.
fn impatient(cluster: &Cluster, nodes: &[&str], keyspace: &str) -> Config {
    config(cluster, nodes).keyspace(keyspace).timeout(Duration::from_secs(20))
}

fn transact(bank: &Config, transaction: &Transaction) -> Option<Transacted> {
    block_on(async { Client::lazy(bank.clone()).unwrap().transact(transaction).await.ok() })
}

/// Reads all accounts at one instant, and asserts their total. `None` if the read has failed.
fn audit(bank: &Config, accounts: &[String]) -> Option<Vec<i64>> {
    let gets = accounts.iter().cloned().map(Step::get);
    let found = transact(bank, &gets.fold(Transaction::new(), Transaction::then))?;
    let mut balances = Vec::new();
    for account in found.values {
        balances.push(str::from_utf8(&account.unwrap().value).unwrap().parse().unwrap());
    }
    assert_eq!(balances.iter().sum::<i64>(), TOTAL, "{balances:?}");
    Some(balances)
}

/// Waits until most accounts have changed.
fn wait_for_transfers(bank: &Config, accounts: &[String]) {
    let before = wait_for("an audit passes", || audit(bank, accounts));
    wait_for("money moves", || {
        let now = audit(bank, accounts)?;
        let changed = before.iter().zip(&now).filter(|(before, now)| before != now).count();
        if changed > ACCOUNTS / 2 { Some(()) } else { None }
    });
}
