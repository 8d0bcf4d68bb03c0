//! The replies of the Cluster port. Nodes that own no slot appear as replicas, so that clients know
//! whom to ask after a failure.

use std::fmt::Write;
use std::time::Duration;

use bytes::Bytes;
use kvorum_record::NodeId;
use kvorum_redis::{Error, Reply};
use kvorum_ring::Placement;

use super::directory::{Directory, Health, SLOT_BITS, long_id};
use super::{subcommand, unknown_subcommand};
use crate::settings::RedisPort::Cluster;

const SLOTS: u16 = 1 << SLOT_BITS;
/// Nodes that still disagree on an owner would redirect a client in circles.
const REDIRECT_AFTER: Duration = Duration::from_secs(30);
const DOWN: Error = Error::fixed("CLUSTERDOWN this node does not reach a majority; try another");

/// Why a client should send a command on these keys to another node.
pub(crate) fn redirection<'a>(
    directory: &Directory,
    keys: impl Iterator<Item = &'a Bytes>,
    now: Duration,
) -> Option<Error> {
    let mut slots = keys.map(|key| slot_of(key));
    let slot = slots.next()?;
    let owner = directory.owner(slot)?;
    if !is_up(directory) {
        return Some(DOWN);
    }
    let is_moved = owner != directory.me
        && now >= directory.since + REDIRECT_AFTER
        && directory.health(owner) == Health::Ready
        && slots.all(|other| other == slot);
    if !is_moved {
        return None;
    }
    let (host, port) = directory.address(owner, Cluster);
    Some(Error::new(format!("MOVED {slot} {host}:{port}")))
}

/// Runs `CLUSTER`.
pub(crate) fn run(directory: &Directory, args: &[Bytes]) -> Result<Reply, Error> {
    let (name, rest) = subcommand(args);
    Ok(match (&name[..], rest) {
        (b"slots" | b"shards" | b"nodes", []) if !is_up(directory) => return Err(DOWN),
        (b"slots", []) => slots(directory),
        (b"shards", []) => {
            Reply::Array(shards(directory).iter().map(|shard| describe(directory, shard)).collect())
        }
        (b"nodes", []) => nodes(directory),
        (b"info", []) => info(directory),
        (b"myid", []) => Reply::bulk(long_id(directory.me)),
        (b"keyslot", [key]) => Reply::Integer(slot_of(key).into()),
        _ => return Err(unknown_subcommand("SLOTS, SHARDS, NODES, INFO, MYID and KEYSLOT")),
    })
}

struct Shard {
    /// The owner, and then its replicas.
    nodes: Vec<NodeId>,
    /// The first and last slot of each.
    ranges: Vec<[u16; 2]>,
}

fn shards(directory: &Directory) -> Vec<Shard> {
    let mut shards = Vec::<Shard>::new();
    let width = (usize::from(SLOTS) / directory.owners.len().max(1)).max(1);
    for first in (0..SLOTS).step_by(width) {
        let Some(owner) = directory.owner(first) else { break };
        let last = first + width as u16 - 1;
        match shards.iter_mut().find(|shard| shard.nodes[0] == owner) {
            None => shards.push(Shard { nodes: vec![owner], ranges: vec![[first, last]] }),
            Some(shard) => match shard.ranges.last_mut() {
                Some([_, end]) if *end + 1 == first => *end = last,
                _ => shard.ranges.push([first, last]),
            },
        }
    }
    if let Some(first) = shards.first_mut() {
        let is_listed = |id: &NodeId| *id == directory.me || directory.health(*id) == Health::Ready;
        first.nodes.extend(
            directory.with(Cluster).filter(is_listed).filter(|id| !directory.owners.contains(id)),
        );
    }
    shards
}

fn slots(directory: &Directory) -> Reply {
    let node = |id: &NodeId| {
        let (host, port) = directory.address(*id, Cluster);
        Reply::Array(vec![
            Reply::bulk(host.to_owned()),
            Reply::Integer(port.into()),
            Reply::bulk(long_id(*id)),
            Reply::Map(Vec::new()),
        ])
    };
    let shards = shards(directory);
    let mut ranges: Vec<_> = shards
        .iter()
        .flat_map(|shard| shard.ranges.iter().map(|range| (range, &shard.nodes)))
        .collect();
    ranges.sort_unstable();
    let rows = ranges.into_iter().map(|(range, nodes)| {
        let ends = range.iter().map(|slot| Reply::Integer((*slot).into()));
        Reply::Array(ends.chain(nodes.iter().map(node)).collect())
    });
    Reply::Array(rows.collect())
}

fn describe(directory: &Directory, shard: &Shard) -> Reply {
    let node = |id: &NodeId| {
        let (host, port) = directory.address(*id, Cluster);
        map([
            ("id", Reply::bulk(long_id(*id))),
            ("port", Reply::Integer(port.into())),
            ("ip", Reply::bulk(host.to_owned())),
            ("endpoint", Reply::bulk(host.to_owned())),
            ("role", Reply::bulk(if *id == shard.nodes[0] { "master" } else { "replica" })),
            ("replication-offset", Reply::Integer(0)),
            ("health", Reply::bulk("online")),
        ])
    };
    let slots = shard.ranges.iter().flatten().map(|slot| Reply::Integer((*slot).into()));
    map([
        ("slots", Reply::Array(slots.collect())),
        ("nodes", Reply::Array(shard.nodes.iter().map(node).collect())),
    ])
}

fn nodes(directory: &Directory) -> Reply {
    let mut text = String::new();
    for Shard { nodes, ranges } in shards(directory) {
        for &id in &nodes {
            let (host, port) = directory.address(id, Cluster);
            let myself = if id == directory.me { "myself," } else { "" };
            let role = if id == nodes[0] {
                let ranges: Vec<_> =
                    ranges.iter().map(|[first, last]| format!("{first}-{last}")).collect();
                format!("master - 0 0 0 connected {}", ranges.join(" "))
            } else {
                format!("slave {} 0 0 0 connected", long_id(nodes[0]))
            };
            let _ = writeln!(text, "{} {host}:{port}@0 {myself}{role}", long_id(id));
        }
    }
    Reply::Text(text.into())
}

fn info(directory: &Directory) -> Reply {
    let shards = shards(directory);
    let served = if is_up(directory) { SLOTS } else { 0 };
    let text = format!(
        "cluster_state:{}\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{served}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\ncluster_known_nodes:{}\r\n\
         cluster_size:{}\r\ncluster_current_epoch:0\r\ncluster_my_epoch:0\r\n",
        if served > 0 { "ok" } else { "fail" },
        SLOTS - served,
        shards.iter().map(|shard| shard.nodes.len()).sum::<usize>(),
        shards.len()
    );
    Reply::Text(text.into())
}

fn is_up(directory: &Directory) -> bool {
    directory.masters.first().is_some_and(|master| master.has_quorum)
}

fn slot_of(key: &[u8]) -> u16 {
    Placement::Tag.token_of(key).map_or(0, |token| (token.0 >> (u64::BITS - SLOT_BITS)) as u16)
}

fn map<const N: usize>(fields: [(&'static str, Reply); N]) -> Reply {
    Reply::Map(fields.map(|(name, value)| (Reply::bulk(name), value)).into())
}
