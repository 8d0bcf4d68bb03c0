//! The replies and events of the Sentinel port. A master is a name for the node that leads a
//! database. It lists no replicas, because clients check that those say so, and every node serves
//! as a master.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_record::NodeId;
use kvorum_redis::{Error, Message, Reply};

use super::directory::{Directory, Health, long_id};
use super::{subcommand, unknown_subcommand};
use crate::settings::RedisPort::{Sentinel, Standalone};

const NO_MASTER: Error = Error::fixed(
    "ERR No such master with that name; use db0 or mymaster, or add the name with \
     --redis-sentinel-masters, such as db1=db1, and select that database in the client",
);
const NO_QUORUM: Error = Error::fixed("NOQUORUM this node does not reach a majority; ask another");

/// The names of the masters, each with its database. A chosen one replaces a usual one.
pub(super) fn names(chosen: &BTreeMap<String, u8>) -> Arc<[(String, u8)]> {
    // Every master's address leads to database 0 until the client selects another. A client that
    // took a master `db1` for a server of its own would share, and flush, the keys of `db0`.
    let usual = ["db0", "mymaster"].into_iter().filter(|name| !chosen.contains_key(*name));
    usual.map(|name| (name.to_owned(), 0)).chain(chosen.clone()).collect()
}

pub(crate) fn role(directory: &Directory) -> Reply {
    let names = directory.names.iter().map(|(name, _)| Reply::bulk(name.clone()));
    Reply::Array(vec![Reply::bulk("sentinel"), Reply::Array(names.collect())])
}

/// What `INFO` says about each master.
pub(crate) fn info(directory: &Directory) -> Vec<String> {
    let sentinels = directory.with(Sentinel).count();
    let describe = |(name, database): &(String, u8)| {
        let master = directory.masters.get(usize::from(*database))?;
        let status = if master.has_quorum { "ok" } else { "odown" };
        let address = address(directory, master.node, ':');
        Some(format!(
            "name={name},status={status},address={address},slaves=0,sentinels={sentinels}"
        ))
    };
    directory.names.iter().filter_map(describe).collect()
}

/// Runs `SENTINEL`.
pub(crate) fn run(directory: &Directory, args: &[Bytes]) -> Result<Reply, Error> {
    let named = |wanted: &[u8]| {
        directory.names.iter().find(|(name, _)| name.as_bytes() == wanted).ok_or(NO_MASTER)
    };
    let master = |name: &[u8]| {
        let master = directory.masters.get(usize::from(named(name)?.1));
        master.filter(|master| master.has_quorum).map(|master| master.node).ok_or(NO_QUORUM)
    };
    let others = || directory.with(Sentinel).filter(|id| *id != directory.me);
    let describe_master = |(name, _): &(String, u8)| {
        let sentinels = others().count();
        let figures = [
            ("num-slaves", 0),
            ("num-other-sentinels", sentinels),
            ("quorum", sentinels.div_ceil(2) + 1),
        ];
        let figures = figures.map(|(field, count)| (field, count.to_string()));
        master(name.as_bytes()).map(|node| describe(directory, name, "master", node, &figures))
    };
    let (name, rest) = subcommand(args);
    Ok(match (&name[..], rest) {
        (b"masters" | b"primaries", []) => {
            Reply::Array(directory.names.iter().flat_map(describe_master).collect())
        }
        (b"master" | b"primary", [name]) => describe_master(named(name)?)?,
        (b"get-master-addr-by-name" | b"get-primary-addr-by-name", [name]) => {
            if named(name).is_err() {
                return Ok(Reply::NullArray);
            }
            let (host, port) = directory.address(master(name)?, Standalone);
            Reply::Array(vec![Reply::bulk(host.to_owned()), Reply::bulk(port.to_string())])
        }
        (b"replicas" | b"slaves", [name]) => master(name).map(|_| Reply::Array(Vec::new()))?,
        (b"sentinels", [name]) => {
            named(name)?;
            let sentinel = |id| describe(directory, &long_id(id), "sentinel", id, &[]);
            Reply::Array(others().map(sentinel).collect())
        }
        (b"ckquorum", [name]) => master(name).map(|_| Reply::OK)?,
        (b"myid", []) => Reply::bulk(long_id(directory.me)),
        _ => {
            return Err(unknown_subcommand(
                "MASTERS, MASTER, GET-MASTER-ADDR-BY-NAME, REPLICAS, SENTINELS, CKQUORUM and MYID",
            ));
        }
    })
}

/// Whether the connection is closed in place of this error. Predis and Ruby's `redis` 4 ask the
/// next Sentinel only then.
pub(crate) fn hangs_up(args: &[Bytes], error: &Error) -> bool {
    *error == NO_QUORUM && !matches!(&subcommand(args).0[..], b"ckquorum" | b"master" | b"primary")
}

/// The events of a change, each with its database.
///
/// Jedis leaves a node only after `+switch-master`. But after any such event, ioredis reconnects
/// and repeats its unanswered writes. So there is one exactly when a node goes down that was named,
/// and none for a database that neither exists nor has its bit in `asked_for`.
pub(super) fn events(old: &Directory, new: &Directory, asked_for: u16) -> Vec<(u8, Message)> {
    let mut events = Vec::new();
    for (name, database) in new.names.iter() {
        let index = usize::from(*database);
        let Some((before, master)) = old.masters.get(index).zip(new.masters.get(index)) else {
            continue;
        };
        let is_used = master.exists || index == 0 || asked_for & (1 << index) != 0;
        if !master.has_quorum || !is_used {
            continue;
        }
        let mut emit = |channel: &'static str, text: String| {
            events.push((*database, Message::new(channel.into(), text.into(), false)));
        };
        for &former in &before.named {
            if new.health(former) == Health::Down && master.node != former {
                let from = address(old, former, ' ');
                let to = address(new, master.node, ' ');
                emit("+sdown", format!("master {name} {from}"));
                emit("+switch-master", format!("{name} {from} {to}"));
            }
        }
    }
    events
}

fn address(directory: &Directory, id: NodeId, separator: char) -> String {
    let (host, port) = directory.address(id, Standalone);
    format!("{host}{separator}{port}")
}

fn describe(
    directory: &Directory,
    name: &str,
    role: &str,
    id: NodeId,
    more: &[(&'static str, String)],
) -> Reply {
    let (host, port) =
        directory.address(id, if role == "sentinel" { Sentinel } else { Standalone });
    let is_usable = role == "master" || directory.health(id) == Health::Ready;
    let fields = [
        ("name", name.to_owned()),
        ("ip", host.to_owned()),
        ("port", port.to_string()),
        ("runid", long_id(id)),
        ("flags", if is_usable { role.to_owned() } else { format!("s_down,{role}") }),
    ];
    let fields = fields.iter().chain(more);
    Reply::Map(
        fields.map(|(field, text)| (Reply::bulk(*field), Reply::bulk(text.clone()))).collect(),
    )
}
