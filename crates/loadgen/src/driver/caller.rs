//! Executes one client's operations: calls the store, validates the response, and records both in
//! the history, if enabled.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use kvorum_client::{Error, Outcome, Placement};

use crate::driver::workers::Job;
use crate::report::history_file::{End, Events};
use crate::target::store::Store;
use crate::workload::Operation;
use crate::workload::keys::Keys;
use crate::workload::random::Random;
use crate::workload::values::{Finding, identity};

/// One client and its connection to the store.
pub(crate) struct Caller {
    pub(crate) job: Arc<Job>,
    pub(crate) store: Store,
    pub(crate) number: usize,
}

/// Why an operation failed.
pub(crate) enum Problem {
    Error(Error),
    /// The value of this key failed its checksum.
    Corrupt(Bytes),
    /// An acknowledged put did not reach every watcher in time.
    Undelivered,
    /// No consumer acknowledged a job in time.
    #[cfg(feature = "redis")]
    Unacknowledged,
    /// The run ended before the operation completed.
    Abandoned,
}

impl Caller {
    /// `start` is the operation's scheduled start, if it is measured.
    pub(crate) async fn perform(
        &self,
        operation: Operation,
        record: u64,
        start: Option<Instant>,
        keys: &mut Keys,
        random: &mut Random,
    ) -> Result<Finding, Problem> {
        match operation {
            Operation::Read => self.read(keys.key(record)).await,
            Operation::Update | Operation::Insert => self.write(keys.key(record), random).await,
            Operation::Modify => {
                let key = keys.key(record);
                let finding = self.read(key.clone()).await?;
                self.write(key, random).await.map(|_| finding)
            }
            Operation::Delete => self.delete(keys.key(record)).await,
            Operation::Scan if self.job.placement != Placement::Key => {
                let key = keys.key(record);
                self.range(keys.group(&key), key, random).await
            }
            Operation::Scan => self.scan(keys.key(record), random).await,
            Operation::Cas => {
                let record = self.job.versions.owned_by(self.number, record);
                self.compare_and_set(record, keys.key(record), random).await
            }
            Operation::Transact => {
                // Groups have an even size, so these neighbours share one.
                let pairs = [record, record ^ 1].map(|record| {
                    let key = keys.key(record);
                    let value = self.job.values.draw(&key, random);
                    (key, value)
                });
                let exists = self.store.put_both(pairs).await.map_err(Problem::Error)?;
                Ok(if exists { Finding::Intact } else { Finding::Missing })
            }
            Operation::Watch => {
                let watchers = self.job.watchers.as_ref().expect("the workload has watchers");
                let key = keys.key(record);
                let value = self.job.values.draw(&key, random);
                Box::pin(watchers.put(self, key, value, start)).await
            }
            #[cfg(feature = "redis")]
            Operation::Queue => {
                let consumers = self.job.consumers.as_ref().expect("the workload has consumers");
                Box::pin(consumers.push(self, start, random)).await
            }
            #[cfg(not(feature = "redis"))]
            Operation::Queue => unreachable!("only the Redis targets accept this workload"),
            Operation::Increment => {
                let added = self.store.increment(keys.counter(record), &self.job.request_options);
                added.await.map(|()| Finding::Intact).map_err(Problem::Error)
            }
        }
    }

    /// Sends one request. If the version is out of date, the response has the current one.
    async fn compare_and_set(
        &self,
        record: u64,
        key: Bytes,
        random: &mut Random,
    ) -> Result<Finding, Problem> {
        let Job { values, versions, request_options, .. } = &*self.job;
        let value = values.draw(&key, random);
        let swap = self.store.compare_and_set(key, versions.get(record), value, request_options);
        let swap = swap.await.map_err(Problem::Error)?;
        versions.set(record, swap.version);
        Ok(if swap.is_applied { Finding::Intact } else { Finding::Conflict })
    }

    /// Scans a random number of records, starting at `key`.
    async fn scan(&self, key: Bytes, random: &mut Random) -> Result<Finding, Problem> {
        let limit = 1 + random.below(self.job.workload.longest_scan);
        let found = self.store.scan(key, limit, &self.job.request_options, random).await;
        for (key, value) in found.map_err(Problem::Error)? {
            if self.job.values.check(&key, &value) == Finding::Corrupt {
                return Err(Problem::Corrupt(key));
            }
        }
        Ok(Finding::Intact)
    }

    /// Reads the newest records of a group, or a random number of them starting at `key`.
    async fn range(
        &self,
        group: Bytes,
        key: Bytes,
        random: &mut Random,
    ) -> Result<Finding, Problem> {
        let Job { workload, values, request_options, .. } = &*self.job;
        let options = request_options.ranging.clone().prefix(group);
        let options = match workload.newest {
            Some(limit) => options.reverse().limit(limit),
            None => options.start(key).limit(random.below(workload.longest_scan) + 1),
        };
        let client = self.store.kvorum().expect("only Kvorum has placements");
        let rows = client.range_rows(options).await.map_err(Problem::Error)?;
        for row in &rows {
            let mut versions = row.versions.iter();
            if versions.any(|version| values.check(&row.key, &version.value) == Finding::Corrupt) {
                return Err(Problem::Corrupt(row.key.clone()));
            }
        }
        Ok(if rows.is_empty() { Finding::Missing } else { Finding::Intact })
    }

    async fn delete(&self, key: Bytes) -> Result<Finding, Problem> {
        self.record(|events| events.begin(self.number, "write", text(&key), "null"));
        let deleted = self.store.delete(key, &self.job.request_options).await;
        self.record(|events| events.end(self.number, "write", end(&deleted), "null"));
        deleted.map(|()| Finding::Intact).map_err(Problem::Error)
    }

    async fn read(&self, key: Bytes) -> Result<Finding, Problem> {
        self.record(|events| events.begin(self.number, "read", text(&key), "null"));
        let got = self.store.get(key.clone(), &self.job.request_options).await;
        self.record(|events| match &got {
            Ok(value) => events.end(self.number, "read", End::Done, &found(value.as_ref())),
            Err(_) => events.end(self.number, "read", End::Failed, "null"),
        });
        let check = |value: Bytes| self.job.values.check(&key, &value);
        match got.map_err(Problem::Error)?.map_or(Finding::Missing, check) {
            Finding::Corrupt => Err(Problem::Corrupt(key)),
            finding => Ok(finding),
        }
    }

    async fn write(&self, key: Bytes, random: &mut Random) -> Result<Finding, Problem> {
        let value = self.job.values.draw(&key, random);
        let identity = self.job.history.as_ref().map_or_default(|_| identity(&value));
        self.record(|events| events.begin(self.number, "write", text(&key), &identity));
        let written = self.store.put(key, value, &self.job.request_options).await;
        self.record(|events| events.end(self.number, "write", end(&written), &identity));
        written.map(|()| Finding::Intact).map_err(Problem::Error)
    }

    /// Reads this client's share of the records. Notes their versions for compare-and-sets, or adds
    /// each existing value to the history as a completed write.
    pub(crate) async fn read_initial_state(
        &self,
        records: u64,
        clients: usize,
    ) -> Result<(), Error> {
        let mut keys = self.job.keys();
        for record in (self.number as u64..records).step_by(clients) {
            let key = keys.key(record);
            let options = &self.job.request_options;
            if self.job.workload.has(Operation::Cas) {
                self.job.versions.set(record, self.store.version(key, options).await?);
            } else if let Some(value) = self.store.get(key.clone(), options).await? {
                let value = identity(&value);
                self.record(|events| {
                    events.begin(self.number, "write", text(&key), &value);
                    events.end(self.number, "write", End::Done, &value);
                });
            }
        }
        Ok(())
    }

    fn record(&self, event: impl FnOnce(&Events)) {
        if let Some(events) = &self.job.history {
            event(events);
        }
    }
}

/// Classifies the result of a write for the history.
fn end(written: &Result<(), Error>) -> End {
    match written {
        Ok(_) => End::Done,
        Err(error) if error.outcome() == Outcome::NotApplied => End::Failed,
        Err(_) => End::Unknown,
    }
}

fn text(key: &Bytes) -> &str {
    str::from_utf8(key).expect("keys are ASCII")
}

/// The result of a read, as JSON.
fn found(value: Option<&Bytes>) -> String {
    value.map_or("null".into(), |value| identity(value))
}
