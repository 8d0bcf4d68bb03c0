//! Looks for another program's data that a load or a run would overwrite or evict.

use bytes::Bytes;
use kvorum_client::{Client, GetOptions, Level, ScanOptions};
use tokio::task::JoinSet;

use super::connections::open_stores;
use super::store::{RequestOptions, Store};
use super::{Backend, Connections, Target};
use crate::Error;
use crate::workload::Dataset;
use crate::workload::keys::Keys;
use crate::workload::values::is_generated;

const CONCURRENT_READS: usize = 64;
const ADVICE: &str = "nothing was written. Use another keyspace or server, or pass --force";

/// Whether a store has listed its keys. If not, every record of the dataset must be read.
#[derive(PartialEq)]
enum Listing {
    Complete,
    Unavailable,
}

impl Target {
    /// Checks that writing `dataset` would harm no application. It reads every key that is named
    /// like a record, or in a store that does not list its keys, every record of the dataset. In a
    /// Redis database with a memory limit, it checks the names of all keys. Without the right to
    /// read, it finds nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] if another program has written one of these keys; the target is
    /// unreachable.
    pub async fn check_for_foreign_data(&self, dataset: Dataset) -> Result<(), Error> {
        self.validate()?;
        dataset.validate()?;
        if self.backend == Backend::Cassandra {
            // The records have a table of their own.
            return Ok(());
        }
        let servers = if self.backend.has_independent_servers() { self.endpoints.len() } else { 1 };
        for store in open_stores(self, Connections::PerNode, servers, true).await? {
            let mut keys = Keys::new(store.placement(&self.keyspace).await, dataset.key_prefix);
            let listing = match &store {
                Store::Kvorum(client) => check_keyspace(client, &keys).await?,
                #[cfg(feature = "redis")]
                Store::Redis(redis) => check_database(redis, &store, &keys).await?,
                _ => Listing::Unavailable,
            };
            if listing == Listing::Unavailable {
                check_keys(&store, (0..dataset.records).map(|record| keys.key(record))).await?;
            }
        }
        Ok(())
    }
}

async fn check_keyspace(client: &Client, keys: &Keys) -> Result<Listing, Error> {
    let mut scan = client.scan(ScanOptions::new().prefix(keys.common_start()));
    loop {
        let page = match scan.next_page().await {
            Ok(Some(page)) => page,
            Ok(None) => return Ok(Listing::Complete),
            Err(_) => return Ok(Listing::Unavailable),
        };
        for row in page.rows.iter().filter(|row| keys.may_generate(&row.key)) {
            for version in &row.versions {
                check_value(&row.key, &version.value)?;
            }
        }
    }
}

#[cfg(feature = "redis")]
async fn check_database(
    redis: &super::redis::Redis,
    store: &Store,
    keys: &Keys,
) -> Result<Listing, Error> {
    for primary in redis.primaries() {
        // With a memory limit, the records would displace keys of any name.
        let is_cache = primary.has_memory_limit().await;
        let mut cursor = "0".to_owned();
        loop {
            let (next, listed) = match primary.scan(&cursor).await {
                Ok(page) => page,
                Err(error) if is_cache => return Err(Error::client("list the keys", &error)),
                Err(_) => return Ok(Listing::Unavailable),
            };
            let foreign = listed.iter().find(|key| !crate::workload::keys::is_generated(key));
            if is_cache && let Some(key) = foreign {
                return Err(Error::Invalid(format!(
                    "the database has a memory limit, and holds another program's keys, such as \
                     {}, which could be evicted; {ADVICE}",
                    key.escape_ascii()
                )));
            }
            let records = listed.into_iter().filter(|key| keys.may_generate(key));
            check_keys(store, records.map(Bytes::from)).await?;
            if next == "0" {
                break;
            }
            cursor = next;
        }
    }
    Ok(Listing::Complete)
}

async fn check_keys(store: &Store, mut keys: impl Iterator<Item = Bytes>) -> Result<(), Error> {
    let reading = GetOptions::new().level(Level::One);
    let options = RequestOptions { reading, ..RequestOptions::default() };
    loop {
        let mut reads = JoinSet::new();
        for key in keys.by_ref().take(CONCURRENT_READS) {
            let store = store.clone();
            let options = options.clone();
            reads.spawn(async move { (key.clone(), store.get(key, &options).await) });
        }
        if reads.is_empty() {
            return Ok(());
        }
        for (key, result) in reads.join_all().await {
            match result {
                Ok(None) => {}
                Ok(Some(value)) => check_value(&key, &value)?,
                Err(error) if error.is_denied() => return Ok(()),
                Err(source) => {
                    let context = "cannot check the records before writing them".to_owned();
                    return Err(Error::Load { context, source });
                }
            }
        }
    }
}

fn check_value(key: &[u8], value: &[u8]) -> Result<(), Error> {
    if is_generated(value) {
        return Ok(());
    }
    let key = key.escape_ascii();
    Err(Error::Invalid(format!(
        "the key {key} holds another program's value, which would be overwritten; {ADVICE}"
    )))
}

#[cfg(test)]
mod tests {
    use kvorum_client::Placement;

    use super::*;

    #[test]
    fn a_listed_key_is_checked_if_any_record_could_have_it() {
        let prefix = Dataset::new(1).key_prefix;
        for placement in [Placement::Key, Placement::Tag] {
            let mut keys = Keys::new(placement, prefix);
            for record in [0, 777, Dataset::MAX_RECORDS - 1] {
                let key = keys.key(record);
                assert!(keys.may_generate(&key), "{key:?}");
            }
            for key in ["user:1", "user777", "user0000000007770", "auser000000000777"] {
                assert!(!keys.may_generate(key.as_bytes()), "{key}");
            }
        }
    }
}
