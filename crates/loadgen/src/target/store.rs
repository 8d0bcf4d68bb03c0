//! One interface to all targets, so that the same loop measures them. Errors of the other clients
//! are mapped to those of Kvorum's client.

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{
    Client, Cursor, DeleteOptions, Error, Expected, GetOptions, Placement, PutOptions,
    RangeOptions, ScanOptions, Step, Transaction, UpdateOptions,
};

#[cfg(feature = "cassandra")]
use super::cassandra::Cassandra;
#[cfg(feature = "etcd")]
use super::etcd::Etcd;
use super::http::Http;
use super::memcached::Memcached;
#[cfg(feature = "redis")]
use super::redis::Redis;
use crate::workload::random::Random;

/// A client of the target. Clones share its connections.
#[derive(Debug, Clone)]
pub(crate) enum Store {
    Kvorum(Client),
    #[cfg(feature = "redis")]
    Redis(Redis),
    #[cfg(feature = "etcd")]
    Etcd(Etcd),
    Http(Http),
    Memcached(Memcached),
    #[cfg(feature = "cassandra")]
    Cassandra(Cassandra),
}

/// The options for each kind of request. All but `ttl` apply only to Kvorum.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestOptions {
    pub(crate) reading: GetOptions,
    pub(crate) writing: PutOptions,
    pub(crate) deleting: DeleteOptions,
    pub(crate) scanning: ScanOptions,
    pub(crate) ranging: RangeOptions,
    pub(crate) updating: UpdateOptions,
    /// The number of partitions. Each scan starts in a random one.
    pub(crate) partitions: u32,
    /// The TTL of written values.
    pub(crate) ttl: Option<Duration>,
}

/// The result of a compare-and-set.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Swap {
    pub(crate) is_applied: bool,
    /// The version that the key has now; 0 if it is absent.
    pub(crate) version: u64,
}

impl Store {
    pub(crate) fn kvorum(&self) -> Option<&Client> {
        match self {
            Store::Kvorum(client) => Some(client),
            _ => None,
        }
    }

    /// The client for commands on lists.
    #[cfg(feature = "redis")]
    pub(super) fn lists(&self) -> Result<&Redis, Error> {
        match self {
            Store::Redis(redis) => Ok(redis),
            _ => Err(unsupported("queues")),
        }
    }

    /// The placement of a keyspace; `key` if it is unknown, and for other systems.
    pub(crate) async fn placement(&self, name: &str) -> Placement {
        let Some(client) = self.kvorum() else { return Placement::Key };
        let Ok(listed) = client.admin().keyspaces().await else { return Placement::Key };
        let found = listed.keyspaces.iter().find(|described| described.name == name);
        found.map_or(Placement::Key, |described| described.placement)
    }

    /// The value of a key, if it has one.
    pub(crate) async fn get(
        &self,
        key: Bytes,
        request_options: &RequestOptions,
    ) -> Result<Option<Bytes>, Error> {
        match self {
            Store::Kvorum(client) => {
                let got = client.get_with(key, &request_options.reading).await?;
                // Writes are blind, so a causal keyspace has siblings. Each is a whole record.
                Ok(got.newest().cloned())
            }
            #[cfg(feature = "redis")]
            Store::Redis(redis) => redis.get(key).await,
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.get(key)).await,
            Store::Http(http) => Box::pin(http.get(key)).await,
            Store::Memcached(memcached) => Box::pin(memcached.get(key)).await,
            #[cfg(feature = "cassandra")]
            Store::Cassandra(cassandra) => Box::pin(cassandra.get(key)).await,
        }
    }

    pub(crate) async fn put(
        &self,
        key: Bytes,
        value: Bytes,
        request_options: &RequestOptions,
    ) -> Result<(), Error> {
        match self {
            Store::Kvorum(client) => {
                client.put_with(key, value, &request_options.writing).await.map(drop_written)
            }
            #[cfg(feature = "redis")]
            Store::Redis(redis) => redis.put(key, value, request_options.ttl).await,
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.put(key, value)).await,
            Store::Http(http) => Box::pin(http.put(key, value, request_options.ttl)).await,
            Store::Memcached(memcached) => {
                Box::pin(memcached.put(key, value, request_options.ttl)).await
            }
            #[cfg(feature = "cassandra")]
            Store::Cassandra(cassandra) => {
                Box::pin(cassandra.put(key, value, request_options.ttl)).await
            }
        }
    }

    pub(crate) async fn delete(
        &self,
        key: Bytes,
        request_options: &RequestOptions,
    ) -> Result<(), Error> {
        match self {
            Store::Kvorum(client) => {
                client.delete_with(key, &request_options.deleting).await.map(drop_written)
            }
            #[cfg(feature = "redis")]
            Store::Redis(redis) => redis.delete(key).await,
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.delete(key)).await,
            Store::Http(http) => Box::pin(http.delete(key)).await,
            Store::Memcached(memcached) => Box::pin(memcached.delete(key)).await,
            #[cfg(feature = "cassandra")]
            Store::Cassandra(cassandra) => Box::pin(cassandra.delete(key)).await,
        }
    }

    /// The version of a key; 0 if it is absent.
    pub(crate) async fn version(
        &self,
        key: Bytes,
        request_options: &RequestOptions,
    ) -> Result<u64, Error> {
        match self {
            Store::Kvorum(client) => {
                client.get_with(key, &request_options.reading).await.map(|got| got.version())
            }
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.version(key)).await,
            _ => Err(unsupported("compare-and-set")),
        }
    }

    /// Writes `value` if the key has this version.
    pub(crate) async fn compare_and_set(
        &self,
        key: Bytes,
        version: u64,
        value: Bytes,
        request_options: &RequestOptions,
    ) -> Result<Swap, Error> {
        match self {
            Store::Kvorum(client) => {
                let (expected, options) = (Expected::Version(version), &request_options.updating);
                let compared = client.compare_and_set_with(key, expected, value, options).await?;
                Ok(Swap { is_applied: compared.is_applied, version: compared.version })
            }
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.compare_and_set(key, version, value)).await,
            _ => Err(unsupported("compare-and-set")),
        }
    }

    /// Writes both pairs in one transaction if the first key exists, and returns whether it does.
    pub(crate) async fn put_both(&self, pairs: [(Bytes, Bytes); 2]) -> Result<bool, Error> {
        match self {
            Store::Kvorum(client) => {
                let condition = Transaction::new().if_present(pairs[0].0.clone());
                let [first, second] = pairs.map(|(key, value)| Step::put(key, value));
                Ok(client.transact(&condition.then(first).then(second)).await?.succeeded)
            }
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.put_both(pairs)).await,
            _ => Err(unsupported("transactions")),
        }
    }

    /// Adds 1 to a decimal counter.
    pub(crate) async fn increment(
        &self,
        key: Bytes,
        request_options: &RequestOptions,
    ) -> Result<(), Error> {
        match self {
            Store::Kvorum(client) => {
                client.increment_with(key, 1, &request_options.updating).await.map(drop)
            }
            #[cfg(feature = "redis")]
            Store::Redis(redis) => redis.increment(key).await,
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.increment(key)).await,
            Store::Http(http) => Box::pin(http.increment(key, request_options.ttl)).await,
            Store::Memcached(memcached) => Box::pin(memcached.increment(key)).await,
            #[cfg(feature = "cassandra")]
            Store::Cassandra(_) => Err(unsupported("increments")),
        }
    }

    /// Reads up to `limit` records, starting at `key`. Kvorum has no key order across partitions,
    /// so it starts in a random partition.
    pub(crate) async fn scan(
        &self,
        key: Bytes,
        limit: u64,
        request_options: &RequestOptions,
        random: &mut Random,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        match self {
            Store::Kvorum(client) => {
                let partition = random.below(u64::from(request_options.partitions.max(1))) as u32;
                let from = Cursor { partition, after: Some(key) };
                let mut scan =
                    client.scan(request_options.scanning.clone().from(from).limit(limit));
                let mut found = Vec::new();
                while let Some(page) = scan.next_page().await? {
                    for row in page.rows {
                        let values = row.versions.into_iter().map(|version| version.value);
                        found.extend(values.map(|value| (row.key.clone(), value)));
                    }
                }
                Ok(found)
            }
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => Box::pin(etcd.scan(key, limit)).await,
            _ => Err(unsupported("ordered scans")),
        }
    }
}

fn unsupported(what: &str) -> Error {
    Error::Config(format!("the target does not support {what}"))
}

fn drop_written(_: kvorum_client::Written) {}

/// The error for a request that a server did not complete: indeterminate for a write, and a
/// timeout for a read.
pub(super) fn no_response(endpoint: &str, is_write: bool, message: String) -> Error {
    let endpoint = endpoint.to_owned();
    if is_write {
        Error::Indeterminate { endpoint, message }
    } else {
        Error::TimedOut { endpoint, message }
    }
}

/// The error for a request without a response within the timeout.
pub(super) fn timed_out(endpoint: &str, is_write: bool) -> Error {
    no_response(endpoint, is_write, format!("{endpoint} did not respond within --timeout"))
}
