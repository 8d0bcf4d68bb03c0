//! `WAIT`, `WAITAOF` and `ROLE`. Replication is synchronous and hidden from the client.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_cluster::{PoolId, View};
use kvorum_frontend::Durability;
use kvorum_redis::number::parse_integer;
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::Database;

use super::Server;
use crate::discovery::Directory;
use crate::settings::RedisPort;

/// Never waits: every write that the connection has had acknowledged is on a majority already.
pub(super) fn wait(server: &Server, replicas: &[u8], timeout: &[u8]) -> Result<Reply, Error> {
    parse_integer(replicas)?;
    match parse_integer(timeout) {
        Err(_) => Err(Error::fixed("ERR timeout is not an integer or out of range")),
        Ok(..0) => Err(Error::fixed("ERR timeout is negative")),
        Ok(_) => Ok(Reply::count(server.host.with_view(further_copies))),
    }
}

/// `WAITAOF`. Those copies are on their disks if the nodes sync before they acknowledge.
pub(super) fn wait_for_disks(server: &Server, args: &[Bytes]) -> Result<Reply, Error> {
    if !(0..=1).contains(&parse_integer(&args[0])?) {
        return Err(Error::fixed("ERR value is out of range, value must between 0 and 1"));
    }
    let replicas = wait(server, &args[1], &args[2])?;
    Ok(Reply::Array(match server.host.facts().durability {
        Some(Durability::Always) => vec![Reply::Integer(1), replicas],
        _ => vec![Reply::Integer(0); 2],
    }))
}

pub(super) fn role(directory: &Directory, port: RedisPort) -> Reply {
    if let Some(master) = directory.upstream(port) {
        return Reply::Array(vec![
            Reply::bulk("slave"),
            Reply::bulk(master.host.to_owned()),
            Reply::Integer(master.port.into()),
            Reply::bulk(if master.is_linked { "connected" } else { "connect" }),
            Reply::Integer(0),
        ]);
    }
    Reply::Array(vec![Reply::bulk("master"), Reply::Integer(0), Reply::Array(Vec::new())])
}

/// The number of copies that any acknowledged write has, apart from the one that stands for the
/// primary. Replicas that are being moved do not count. A connection may have written to any
/// database, so the one with the fewest replicas decides.
fn further_copies(view: &View) -> usize {
    let catalog = &view.catalog;
    let databases = Database::all().filter_map(|database| catalog.by_name(database.keyspace()));
    let databases: Vec<_> = databases.map(|keyspace| keyspace.id).collect();
    let Some(layout) = &view.layout else { return 0 };
    let mut pools: BTreeSet<_> = databases.iter().map(|id| catalog.pool(*id)).collect();
    if pools.is_empty() || databases.iter().any(|id| catalog.ranges_outside_pool(*id) > 0) {
        pools.insert(PoolId::SHARED);
    }
    let partitions = pools.into_iter().flat_map(|pool| layout.partitions_of(pool));
    let settled = partitions.map(|partition| {
        view.replicas(partition).filter(|replica| !replica.joins && !replica.leaves).count()
    });
    // A majority of n is n / 2 + 1.
    settled.min().unwrap_or(0) / 2
}
