//! An open cluster of 0.3.0, whose nodes and clients are on different hosts, follows the checklist
//! of the changelog under load: a hold, `open` on each upgraded node, a rollback, and the switch.

use std::fs;
use std::path::Path;

use anyhow::{Result, bail, ensure};

use super::redis::Increments;
use super::{
    Entries, Load, OLDEST_PROTOCOL, check_data, check_protocol, cluster_state, import,
    wait_for_progress,
};
use crate::archives::read_tree;
use crate::cluster::Cluster;
use crate::cluster::network::Network;
use crate::process::{Programs, retry};

/// With one more node than replicas, every partition has a fallback node.
const NODES: usize = 4;
const NEW_PROTOCOL: u64 = 16;
/// Of two keyspaces that 0.3.0 created with `--sloppy`, the new `kvctl` confirms that for one.
const CONFIRMED: &str = "confirmed";
const UNCONFIRMED: &str = "unconfirmed";
/// Half of the partitions have a replica on both of two nodes, so some of these keys do.
const PROBED_KEYS: usize = 16;

pub(super) fn check(old: &Programs, new: &Programs, directory: &Path) -> Result<()> {
    fs::create_dir(directory)?;
    let network = Network::new(NODES as u8)?;
    network.clients.run(|| {
        println!("starting {NODES} nodes in network namespaces");
        let cluster = Cluster::start_on(&network.nodes, old, directory, &["--partitions", "16"])?;
        let mut upgrade = Upgrade::begin(cluster, old, new, directory)?;
        upgrade.cluster.kvctl(new, 0, &["cluster", "upgrade", "hold"])?;
        upgrade.try_without_open()?;
        upgrade.restart_all(new, &["--open"])?;
        upgrade.restart_all(old, &[])?;
        upgrade.restart_all(new, &["--open"])?;
        upgrade.finish()
    })
}

/// A cluster under load.
struct Upgrade<'a> {
    cluster: Cluster,
    old: &'a Programs,
    new: &'a Programs,
    expected: Entries,
    loads: Vec<Load>,
    increments: Increments,
}

impl<'a> Upgrade<'a> {
    fn begin(
        cluster: Cluster,
        old: &'a Programs,
        new: &'a Programs,
        directory: &Path,
    ) -> Result<Self> {
        let expected = import(&cluster, old, directory)?;
        retry("the release's peer protocol", || check_protocol(&cluster, new))?;
        for keyspace in [CONFIRMED, UNCONFIRMED] {
            cluster.kvctl(old, 0, &["keyspace", "create", keyspace, "--sloppy"])?;
        }
        cluster.kvctl(old, 0, &["keyspace", "create", "counters", "--mode", "strong"])?;
        let counters = "-k counters --mode counter --retry";
        let loads = vec![
            Load::start(&cluster, old, "--mode register", &directory.join("old-register"))?,
            Load::start(&cluster, new, counters, &directory.join("new-counter"))?,
        ];
        let increments = Increments::start(&cluster, 0, directory)?;
        let mut upgrade = Self { cluster, old, new, expected, loads, increments };
        upgrade.wait_for_progress()?;
        Ok(upgrade)
    }

    /// The first node must stop with advice, and leave its data to the old version.
    fn try_without_open(&mut self) -> Result<()> {
        self.cluster.stop_node(0)?;
        let data = self.cluster.data_directory(0);
        let before = read_tree(&data)?;
        let started = self.cluster.start_node(0, self.new);
        ensure!(started.is_err(), "n1 has started without `open`");
        let log = fs::read_to_string(data.with_extension("log"))?;
        let advice = log.lines().last().unwrap_or_default();
        ensure!(advice.contains("--open"), "n1 has stopped without advice: {advice}");
        ensure!(read_tree(&data)? == before, "n1 has changed its data directory");
        println!("without `open`, n1 stops: {advice}");
        self.wait_for_progress()?;

        self.cluster.start_node(0, self.old)?;
        self.cluster.wait_until_settled(self.old)
    }

    /// Restarts one node after the other, and checks that the hold prevents the switch.
    fn restart_all(&mut self, programs: &Programs, flags: &[&str]) -> Result<()> {
        for node in 0..NODES {
            println!("restarting n{} from {} {flags:?}", node + 1, programs.directory().display());
            self.cluster.stop_node(node)?;
            self.wait_for_progress()?;
            self.cluster.start_node_with(node, programs, flags)?;
            self.cluster.wait_until_caught_up(self.new)?;
            check_data(&self.cluster, self.old, node, &self.expected)?;
        }
        self.wait_for_progress()?;
        let in_use = &cluster_state(&self.cluster, self.new)?["protocol"];
        ensure!(*in_use == OLDEST_PROTOCOL, "the cluster has switched to {in_use} under a hold");
        Ok(())
    }

    fn finish(mut self) -> Result<()> {
        let new = self.new;
        self.cluster.kvctl(new, 0, &["keyspace", "alter", CONFIRMED, "--sloppy"])?;
        self.cluster.kvctl(new, 0, &["cluster", "upgrade", "finish"])?;
        let in_use = retry("the new peer protocol", || check_protocol(&self.cluster, new))?;
        ensure!(in_use == NEW_PROTOCOL, "the cluster has switched to {in_use}");
        self.wait_for_progress()?;
        self.increments.finish(new)?;
        self.loads.into_iter().try_for_each(Load::finish)?;
        self.cluster.wait_until_settled(new)?;
        (0..NODES).try_for_each(|node| check_data(&self.cluster, new, node, &self.expected))?;
        check_fallbacks(&mut self.cluster, self.old)
    }

    fn wait_for_progress(&mut self) -> Result<()> {
        wait_for_progress(&mut self.loads, std::slice::from_ref(&self.increments))
    }
}

/// With two nodes down, only the confirmed keyspace reaches a quorum for all keys.
fn check_fallbacks(cluster: &mut Cluster, client: &Programs) -> Result<()> {
    cluster.stop_node(2)?;
    cluster.stop_node(3)?;
    let put = |keyspace: &str, number: usize| {
        cluster.kvctl(client, 0, &["-k", keyspace, "put", &super::key(number), "value"])
    };
    for number in 0..PROBED_KEYS {
        retry("a write that counts a fallback node", || put(CONFIRMED, number))?;
    }
    let refusal = (0..PROBED_KEYS).find_map(|number| put(UNCONFIRMED, number).err());
    let Some(refusal) = refusal else {
        bail!("keyspace `{UNCONFIRMED}` still counts fallback nodes");
    };
    println!("only keyspace `{CONFIRMED}` counts fallback nodes; the other: {refusal}");
    (0..2).try_for_each(|node| cluster.stop_node(node))
}
