//! `WAIT` and `ROLE`. Replication is synchronous and hidden from the client.

use kvorum_node::View;
use kvorum_redis::number::parse_integer;
use kvorum_redis::{Error, Reply};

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
/// primary. Replicas that are being moved do not count.
fn further_copies(view: &View) -> usize {
    let partitions = view.layout.iter().flat_map(|layout| layout.table().rows());
    let settled = partitions.map(|(partition, _)| {
        view.replicas(partition).filter(|replica| !replica.joins && !replica.leaves).count()
    });
    // A majority of n is n / 2 + 1.
    settled.min().unwrap_or(0) / 2
}
