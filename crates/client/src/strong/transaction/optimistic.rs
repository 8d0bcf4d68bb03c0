//! Transactions as closures, by optimistic concurrency control (Kung and Robinson, 1981): writes
//! are buffered, and commit if all keys that were read still have their versions.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::Write;
use crate::retry::backoff::Backoff;
use crate::strong::update::{INITIAL_BACKOFF, MAX_BACKOFF};
use crate::{Client, Error, Got, Step, Transaction};

/// The reads and buffered writes of one run of [`Client::transaction`].
#[derive(Debug)]
pub struct OptimisticTransaction {
    client: Client,
    reads: BTreeMap<Bytes, Got>,
    writes: BTreeMap<Bytes, Step>,
}

impl OptimisticTransaction {
    /// Reads a key, or returns the value that this run has already read or written.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get(&mut self, key: impl Into<Bytes>) -> Result<Option<Bytes>, Error> {
        let key: Bytes = key.into();
        if let Some(step) = self.writes.get(&key) {
            let Some(Write::Put(value)) = &step.0.write else { return Ok(None) };
            return Ok(Some(value.clone()));
        }
        if let Some(got) = self.reads.get(&key) {
            return Ok(got.try_value()?.cloned());
        }
        let got = self.client.get(key.clone()).await?;
        Ok(self.reads.entry(key).or_insert(got).try_value()?.cloned())
    }

    /// Stores a value at the commit, with the keyspace's TTL.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.write(Step::put(key, value));
    }

    /// Stores a value at the commit, with this TTL.
    pub fn put_with_ttl(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>, ttl: Duration) {
        self.write(Step::put(key, value).ttl(ttl));
    }

    /// Deletes a key at the commit.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.write(Step::delete(key));
    }

    fn write(&mut self, step: Step) {
        self.writes.insert(step.0.key.clone(), step);
    }

    /// Returns false after a conflict.
    async fn commit(self) -> Result<bool, Error> {
        if self.reads.is_empty() && self.writes.is_empty() {
            return Ok(true);
        }
        let mut transaction = self.writes.into_values().fold(Transaction::new(), Transaction::then);
        for (key, got) in self.reads {
            transaction = transaction.if_version(key, got.version());
        }
        Ok(self.client.transact(&transaction).await?.succeeded)
    }
}

impl Client {
    /// Runs `body` as one [transaction](Client::transact). If another writer changes a key that it
    /// has read, it runs again after a random delay, so it should have no side effects.
    ///
    /// A run can see keys at different instants, and must not panic on that. Its result, even an
    /// error, is returned only if all its reads were current at one instant. An error discards its
    /// writes.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// let publish = client.transaction(async |tx| {
    ///     let Some(text) = tx.get("draft").await? else { return Ok(false) };
    ///     tx.put("page", text);
    ///     tx.delete("draft");
    ///     Ok::<_, kvorum_client::Error>(true)
    /// });
    /// let is_published = publish.await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of `body` and [`Client::transact`]. [`Error::Contended`] if a conflict comes after the
    /// client's timeout.
    pub async fn transaction<T, E: From<Error>>(
        &self,
        mut body: impl AsyncFnMut(&mut OptimisticTransaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let deadline = Instant::now() + self.timeout();
        let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        let mut conflicts = 0;
        loop {
            let mut run = OptimisticTransaction {
                client: self.clone(),
                reads: BTreeMap::new(),
                writes: BTreeMap::new(),
            };
            let result = body(&mut run).await;
            if result.is_err() {
                run.writes.clear();
            }
            if run.commit().await? {
                return result;
            }
            conflicts += 1;
            let pause = backoff.pause();
            if Instant::now() + pause >= deadline {
                return Err(Error::Contended { conflicts }.into());
            }
            sleep(pause).await;
        }
    }
}
