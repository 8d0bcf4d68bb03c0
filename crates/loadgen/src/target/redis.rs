//! The Redis commands of the workloads, for one server or for a Redis Cluster.

mod cluster;
mod server;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_client::Error;
use redis::{Cmd, FromRedisValue};

use super::Target;
use super::endpoint::Endpoint;
use cluster::Cluster;
use server::{Asking, Call, Server};

/// How long a consumer blocks on an empty queue before it asks again.
const BLOCK: Duration = Duration::from_secs(1);

/// Clones share their connections.
#[derive(Debug, Clone)]
pub(crate) struct Redis(Servers);

#[derive(Debug, Clone)]
enum Servers {
    One(Arc<Server>),
    Cluster(Arc<Cluster>),
}

impl Redis {
    pub(super) async fn connect(target: &Target, endpoint: &Endpoint) -> Result<Redis, Error> {
        let server = Server::new(endpoint.clone(), target.credentials.clone(), target.timeout);
        server.connect().await?;
        Ok(Redis(Servers::One(Arc::new(server))))
    }

    pub(super) async fn connect_cluster(target: &Target) -> Result<Redis, Error> {
        Ok(Redis(Servers::Cluster(Cluster::connect(target).await?)))
    }

    /// A client of each server that holds a part of the keys.
    pub(super) fn primaries(&self) -> Vec<Redis> {
        match &self.0 {
            Servers::One(_) => vec![self.clone()],
            Servers::Cluster(cluster) => {
                cluster.primaries().into_iter().map(|server| Redis(Servers::One(server))).collect()
            }
        }
    }

    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, Error> {
        let value: Option<Vec<u8>> = self.read(&key, redis::cmd("GET").arg(&key[..])).await?;
        Ok(value.map(Bytes::from))
    }

    pub(super) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let mut set = redis::cmd("SET");
        set.arg(&key[..]).arg(&value[..]);
        if let Some(ttl) = ttl {
            set.arg("PX").arg(ttl.as_millis() as u64);
        }
        self.write(&key, &set).await
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<(), Error> {
        self.write(&key, redis::cmd("DEL").arg(&key[..])).await
    }

    pub(super) async fn increment(&self, key: Bytes) -> Result<(), Error> {
        self.write(&key, redis::cmd("INCR").arg(&key[..])).await
    }

    pub(super) async fn push(&self, list: &[u8], element: &[u8]) -> Result<(), Error> {
        self.write(list, redis::cmd("LPUSH").arg(list).arg(element)).await
    }

    /// Moves the oldest element of `from` to `to`, and returns it. Blocks for up to a second, and
    /// holds up the other commands of its connection meanwhile.
    pub(super) async fn take(&self, from: &[u8], to: &[u8]) -> Result<Option<Bytes>, Error> {
        let mut command = redis::cmd("BLMOVE");
        command.arg(from).arg(to).arg("RIGHT").arg("LEFT").arg(BLOCK.as_secs());
        let call = Call { command: &command, is_write: true, blocks_for: BLOCK };
        let element: Option<Vec<u8>> = self.call(from, call).await?;
        Ok(element.map(Bytes::from))
    }

    pub(super) async fn remove(&self, list: &[u8], element: &[u8]) -> Result<(), Error> {
        self.write(list, redis::cmd("LREM").arg(list).arg(1).arg(element)).await
    }

    /// False also if the server does not tell, as managed services do not.
    pub(super) async fn has_memory_limit(&self) -> bool {
        let reply = self.read(b"", redis::cmd("CONFIG").arg("GET").arg("maxmemory")).await;
        reply.is_ok_and(|(_, bytes): (String, u64)| bytes > 0)
    }

    /// One step of a scan of all keys. Returns the next cursor, which is `0` at the end.
    pub(super) async fn scan(&self, cursor: &str) -> Result<(String, Vec<Vec<u8>>), Error> {
        self.read(b"", redis::cmd("SCAN").arg(cursor).arg("COUNT").arg(1000)).await
    }

    async fn read<T: FromRedisValue>(&self, key: &[u8], command: &Cmd) -> Result<T, Error> {
        self.call(key, Call { command, is_write: false, blocks_for: Duration::ZERO }).await
    }

    async fn write(&self, key: &[u8], command: &Cmd) -> Result<(), Error> {
        self.call(key, Call { command, is_write: true, blocks_for: Duration::ZERO }).await
    }

    async fn call<T: FromRedisValue>(&self, key: &[u8], call: Call<'_>) -> Result<T, Error> {
        match &self.0 {
            Servers::One(server) => server.decode(server.send(call, Asking::No).await?, call),
            Servers::Cluster(cluster) => {
                let (server, reply) = Box::pin(cluster.send(key, call)).await?;
                server.decode(reply, call)
            }
        }
    }
}
