//! Strong keyspaces with placement `tag` or `single`: transactions, watches, and all that other
//! strong keyspaces offer.

#[cfg(feature = "slow")]
mod acceptance;
mod commands;
#[cfg(feature = "slow")]
mod histories;
#[cfg(feature = "slow")]
mod readers;
mod transactions;
mod watch;

use kvorum_client::{Step, Transaction};

use crate::harness::{Cluster, Process, REDIS, SharedCluster, binary, block_on, client, wait_for};
use crate::placement::run;

const PLACEMENTS: [&str; 2] = ["tag", "single"];
const NODES: [&str; 3] = ["n1", "n2", "n3"];

static MIXED: SharedCluster = SharedCluster::new(start_mixed);

/// Each node has another engine.
fn start_mixed() -> Cluster {
    let flags: [&[&str]; 3] = [
        &["--engine", "lsm", "--shards", "2", REDIS[0], REDIS[1]],
        &["--engine", "sled", "--shards", "3"],
        &["--engine", "memory"],
    ];
    Cluster::of(&flags, &["--partitions", "8"], None)
}

fn create(cluster: &Cluster, keyspace: &str, placement: &str) {
    run(cluster, &format!("keyspace create {keyspace} --mode strong --placement {placement}"));
}

/// A running node that leads a journal.
pub(crate) fn leader(cluster: &Cluster) -> String {
    wait_for("a journal has a leader", || {
        let mut running = cluster.nodes.iter().filter(|node| node.process.is_some());
        running.find(|node| node.metric("kvorum_journals") > 0.0).map(|node| node.name.clone())
    })
}

/// The current cursor of the group `{a}`.
fn cursor(cluster: &Cluster, keyspace: &str) -> String {
    block_on(async {
        let client = client(cluster, &["n1"]).in_keyspace(keyspace);
        let read = Transaction::new().then(Step::get("{a}"));
        client.transact(&read).await.unwrap().snapshot.to_string()
    })
}

/// Starts a `kvctl watch` that prints all later changes of a `single` keyspace as JSON.
fn start_watch(cluster: &Cluster, node: &str, keyspace: &str) -> Process {
    let mut kvctl = binary("kvctl");
    kvctl.args(["-e", &cluster.node(node).client, "-k", keyspace, "--timeout", "60s"]);
    kvctl.args(["watch", "-o", "json", "--from", &cursor(cluster, keyspace)]);
    Process::start("kvctl watch", kvctl)
}

fn number(value: &[u8]) -> i64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}
