//! Looks for another program's data that a load or a run would overwrite or evict.

use kvorum_client::{GetOptions, Level};
use tokio::task::JoinSet;

use super::connections::open_stores;
use super::store::{RequestOptions, Store};
use super::{Backend, Connections, Target};
use crate::Error;
use crate::workload::Dataset;
use crate::workload::keys::Keys;
use crate::workload::values::{TRAILER, is_generated};

/// The number of records that are read at the start of a dataset, and again across its rest.
/// Reading all would double the time of a load, and warm the caches before a run.
const SAMPLE: u64 = 500;
const CONCURRENT_READS: usize = 32;
const ADVICE: &str = "nothing was written. Use another keyspace or server, or pass --force";

impl Target {
    /// Checks that writing `dataset` would harm no application. It reads up to 1,000 of the
    /// records, and the first keys of a Redis database that has a memory limit. Without the right
    /// to read, it finds nothing.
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
            #[cfg(feature = "redis")]
            if let Store::Redis(redis) = &store {
                for primary in redis.primaries() {
                    check_cache(&primary).await?;
                }
            }
            check_records(&store, &self.keyspace, dataset).await?;
        }
        Ok(())
    }
}

async fn check_records(store: &Store, keyspace: &str, dataset: Dataset) -> Result<(), Error> {
    let mut keys = Keys::new(store.placement(keyspace).await, dataset.key_prefix);
    let reading = GetOptions::new().level(Level::One);
    let options = RequestOptions { reading, ..RequestOptions::default() };
    let mut has_short_records = false;
    for records in sample(dataset.records).chunks(CONCURRENT_READS) {
        let mut reads = JoinSet::new();
        for record in records {
            let key = keys.key(*record);
            let store = store.clone();
            let options = options.clone();
            reads.spawn(async move { (key.clone(), store.get(key, &options).await) });
        }
        for (key, result) in reads.join_all().await {
            match result {
                Ok(None) => {}
                // Short values are slow to recognise, so the first stands for all.
                Ok(Some(value)) if value.len() < TRAILER && has_short_records => {}
                Ok(Some(value)) if is_generated(&value) => {
                    has_short_records |= value.len() < TRAILER;
                }
                Ok(Some(_)) => {
                    let key = key.escape_ascii();
                    return Err(Error::Invalid(format!(
                        "the key {key} holds another program's value, which would be overwritten; \
                         {ADVICE}"
                    )));
                }
                Err(error) if error.is_denied() => return Ok(()),
                Err(source) => {
                    let context = "cannot check the records before writing them".to_owned();
                    return Err(Error::Load { context, source });
                }
            }
        }
    }
    Ok(())
}

/// In a database with a memory limit, the records would displace keys of any name.
#[cfg(feature = "redis")]
async fn check_cache(redis: &super::redis::Redis) -> Result<(), Error> {
    if !redis.has_memory_limit().await {
        return Ok(());
    }
    let keys = redis.first_keys().await.map_err(|error| Error::client("list the keys", &error))?;
    match keys.iter().find(|key| !crate::workload::keys::is_generated(key)) {
        Some(key) => Err(Error::Invalid(format!(
            "the database has a memory limit, and holds another program's keys, such as {}, which \
             could be evicted; {ADVICE}",
            key.escape_ascii()
        ))),
        None => Ok(()),
    }
}

/// The numbers of the records to read.
fn sample(records: u64) -> Vec<u64> {
    let step = records.saturating_sub(SAMPLE).div_ceil(SAMPLE).max(1);
    let rest = (SAMPLE..records).step_by(step as usize);
    (0..records.min(SAMPLE)).chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_dataset_is_read_whole_and_a_large_one_throughout() {
        for records in [1, 500, 1000] {
            assert_eq!(sample(records), Vec::from_iter(0..records));
        }
        let large = sample(Dataset::MAX_RECORDS);
        assert_eq!(large.len(), 1000);
        assert!(large[999] > Dataset::MAX_RECORDS / 100 * 99);
    }
}
