//! A cluster that has grown from one node under 0.2.0 gets even leaders, and no request fails.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Load, NODES, wait_for_progress};
use crate::cluster::Cluster;
use crate::process::{Programs, retry};

pub(super) fn check(old: &Programs, new: &Programs, directory: &Path) -> Result<()> {
    fs::create_dir(directory)?;
    let mut cluster = Cluster::grow(old, 1, NODES, directory, &["--partitions", "32"])?;
    cluster.kvctl(old, 0, &["layout", "show", "--watch"])?;
    cluster.kvctl(old, 0, &["cluster", "upgrade", "hold"])?;
    for node in 0..NODES {
        cluster.stop_node(node)?;
        cluster.start_node(node, new)?;
        cluster.wait_until_settled(new)?;
    }
    ensure!(most_leads(&cluster, new)? == 32, "the first node should still lead every partition");

    let mut loads = vec![Load::start(&cluster, old, "--mode register", &directory.join("lww"))?];
    for name in ["key", "tag", "single"] {
        let create = ["keyspace", "create", name, "--mode", "strong", "--placement", name];
        cluster.kvctl(old, 0, &create)?;
        let flags = format!("-k {name} --mode counter");
        loads.push(Load::start(&cluster, old, &flags, &directory.join(name))?);
    }
    wait_for_progress(&mut loads, None)?;
    cluster.kvctl(new, 0, &["cluster", "upgrade", "finish"])?;
    retry("even leaders", || {
        ensure!(most_leads(&cluster, new)? == 11, "a node leads more than its share");
        Ok(())
    })?;
    wait_for_progress(&mut loads, None)?;
    for load in loads {
        let history = fs::read_to_string(&load.history)?;
        let is_failure =
            |line: &&str| line.contains(r#""type":"fail""#) || line.contains(r#""type":"info""#);
        let failure = history.lines().find(is_failure);
        ensure!(failure.is_none(), "{} has {failure:?}", load.history.display());
        load.finish()?;
    }
    println!("the leaders are even, and no request has failed");
    (0..NODES).try_for_each(|node| cluster.stop_node(node))
}

fn most_leads(cluster: &Cluster, programs: &Programs) -> Result<u64> {
    let shown = cluster.kvctl(programs, 0, &["layout", "show", "-o", "json"])?;
    let layout: Value = serde_json::from_str(&shown)?;
    let nodes = layout["workload"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node["leads"].as_u64()).max().context("`layout show` names no leaders")
}
