//! A release whose peer protocol this version does not speak is upgraded with all nodes stopped. A
//! node that is upgraded alone by mistake serves nothing, and can be rolled back.

use std::path::Path;

use anyhow::{Result, bail, ensure};

use super::redis::Increments;
use super::{
    Entries, KEYSPACES, Load, NODES, check_data, database, key, placement, wait_for_progress,
};
use crate::cluster::Cluster;
use crate::process::Programs;

/// The peer protocol of the first release with strong keyspaces and a Redis port.
const STRONG_RELEASE: u64 = 13;
/// The peer protocol of the first release with placements.
const PLACEMENT_RELEASE: u64 = 14;

/// `cluster` runs the `old` release with `protocol`, and holds `expected`.
pub(super) fn upgrade(
    mut cluster: Cluster,
    old: &Programs,
    new: &Programs,
    directory: &Path,
    mut expected: Entries,
    protocol: u64,
) -> Result<()> {
    let mut loads = vec![Load::start(&cluster, old, "--mode register", &directory.join("old"))?];
    let mut increments = Vec::new();
    if protocol >= STRONG_RELEASE {
        increments.push(Increments::start(&cluster, 0, directory)?);
    }
    wait_for_progress(&mut loads, &increments)?;

    println!("upgrading n1 alone");
    cluster.stop_node(0)?;
    cluster.start_node(0, new)?;
    wait_for_progress(&mut loads, &increments)?;
    let Err(unhealthy) = cluster.kvctl(new, 0, &["health"]) else {
        bail!("n1 is healthy among nodes of the old release");
    };
    ensure!(unhealthy.to_string().contains("start n2 and n3 with this version"), "{unhealthy}");
    cluster.stop_node(0)?;
    cluster.start_node(0, old)?;
    cluster.wait_until_settled(old)?;
    check_data(&cluster, old, 0, &expected)?;

    println!("stopping all nodes, with hints for n1");
    cluster.stop_node(0)?;
    for keyspace in KEYSPACES {
        cluster.kvctl(old, 1, &["-k", keyspace, "put", "missed", "value"])?;
        cluster.kvctl(old, 1, &["-k", keyspace, "del", &key(0)])?;
    }
    expected.insert("missed".to_owned(), "value".to_owned());
    expected.remove(&key(0));
    (1..NODES).try_for_each(|node| cluster.stop_node(node))?;
    (0..NODES).try_for_each(|node| cluster.start_node(node, new))?;
    cluster.wait_until_settled(new)?;

    // The old clients have run throughout, so their histories cover the upgrade.
    wait_for_progress(&mut loads, &increments)?;
    increments.into_iter().try_for_each(|increments| increments.finish(new))?;
    loads.into_iter().try_for_each(Load::finish)?;
    cluster.kvctl(new, 0, &["verify"])?;
    (0..NODES).try_for_each(|node| check_data(&cluster, new, node, &expected))?;
    println!("the cluster is healthy, and every node returns all {} keys", expected.len());

    if protocol < PLACEMENT_RELEASE {
        placement::check_old_client(&cluster, old, new, directory, &expected)?;
    }
    // Only the load on the Redis port has made the release create `db0`.
    let redis_placement = if protocol == STRONG_RELEASE { "key" } else { "single" };
    database::check(&cluster, new, directory, redis_placement)?;
    (0..NODES).try_for_each(|node| cluster.stop_node(node))
}
