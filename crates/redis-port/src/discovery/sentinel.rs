//! The replies and events of the Sentinel port. Each database is a master, and all other nodes are
//! its replicas.

use bytes::Bytes;
use kvorum_node::NodeId;
use kvorum_redis::{Error, Message, Reply};
use kvorum_redis_leader::Database;

use super::directory::{Directory, Health, Master, long_id};
use super::{subcommand, unknown_subcommand};
use crate::settings::RedisPort::{Sentinel, Standalone};

const NO_MASTER: Error =
    Error::fixed("ERR No such master with that name; use db0 to db15, or mymaster for db0");
const NO_QUORUM: Error = Error::fixed("NOQUORUM this node does not reach a majority; ask another");

/// The names of the masters, each with its database.
fn names() -> impl Iterator<Item = (&'static str, u8)> {
    Database::all()
        .map(|database| (database.keyspace(), database.number()))
        .chain([("mymaster", 0)])
}

pub(crate) fn role() -> Reply {
    Reply::Array(vec![
        Reply::bulk("sentinel"),
        Reply::Array(names().map(|(name, _)| Reply::bulk(name)).collect()),
    ])
}

/// Runs `SENTINEL`.
pub(crate) fn run(directory: &Directory, args: &[Bytes]) -> Result<Reply, Error> {
    let named =
        |wanted: &[u8]| names().find(|(name, _)| name.as_bytes() == wanted).ok_or(NO_MASTER);
    let master = |name: &[u8]| {
        let master = directory.masters.get(usize::from(named(name)?.1));
        master.filter(|master| master.has_quorum).map(|master| master.node).ok_or(NO_QUORUM)
    };
    let others = |port, own| directory.with(port).filter(move |id| *id != own);
    let describe_master = |name: &'static str| {
        let node = master(name.as_bytes())?;
        let sentinels = others(Sentinel, directory.me).count();
        let figures = [
            ("num-slaves", others(Standalone, node).count()),
            ("num-other-sentinels", sentinels),
            ("quorum", sentinels.div_ceil(2) + 1),
        ];
        Ok::<_, Error>(describe(
            directory,
            name,
            "master",
            node,
            &figures.map(|(field, count)| (field, count.to_string())),
        ))
    };
    let (name, rest) = subcommand(args);
    Ok(match (&name[..], rest) {
        (b"masters", []) => {
            Reply::Array(names().flat_map(|(name, _)| describe_master(name)).collect())
        }
        (b"master", [name]) => describe_master(named(name)?.0)?,
        (b"get-master-addr-by-name", [name]) if named(name).is_err() => Reply::NullArray,
        (b"get-master-addr-by-name", [name]) => {
            let (host, port) = directory.address(master(name)?, Standalone);
            Reply::Array(vec![Reply::bulk(host.to_owned()), Reply::bulk(port.to_string())])
        }
        (b"replicas" | b"slaves", [name]) => {
            let master = master(name)?;
            let (host, port) = directory.address(master, Standalone);
            let link = [
                ("master-link-status", "ok".to_owned()),
                ("master-host", host.to_owned()),
                ("master-port", port.to_string()),
            ];
            let replica =
                |id| describe(directory, &address(directory, id, ':'), "slave", id, &link);
            Reply::Array(others(Standalone, master).map(replica).collect())
        }
        (b"sentinels", [name]) => {
            named(name)?;
            let sentinel = |id| describe(directory, &long_id(id), "sentinel", id, &[]);
            Reply::Array(others(Sentinel, directory.me).map(sentinel).collect())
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

/// The events of a change, each with its database.
///
/// After any `+switch-master`, ioredis reconnects and repeats its unanswered writes. So there is
/// none unless the old master is down, and none for an unused database.
pub(super) fn events(old: &Directory, new: &Directory) -> Vec<(u8, Message)> {
    let mut events = Vec::new();
    for (name, database) in names() {
        let of = |directory: &Directory| directory.masters.get(usize::from(database)).copied();
        let (Some(Master { settled: former, .. }), Some(master)) = (of(old), of(new)) else {
            continue;
        };
        if !master.has_quorum || !master.exists && database > 0 {
            continue;
        }
        let mut emit = |channel: &'static str, text: String| {
            events.push((database, Message::new(channel.into(), text.into(), false)));
        };
        let from = address(old, former, ' ');
        let to = address(new, master.node, ' ');
        if new.health(former) == Health::Down && master.node != former {
            emit("+sdown", format!("master {name} {from}"));
            emit("+switch-master", format!("{name} {from} {to}"));
        }
        for id in new.with(Standalone).filter(|id| *id != former) {
            let is_down = new.health(id) == Health::Down;
            if is_down != (old.health(id) == Health::Down) {
                let [replica, at] = [':', ' '].map(|separator| address(new, id, separator));
                emit(
                    if is_down { "+sdown" } else { "-sdown" },
                    format!("slave {replica} {at} @ {name} {to}"),
                );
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
