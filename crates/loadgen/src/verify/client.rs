//! One client of a verification. It writes its own keys, reads the keys of all clients, and has the
//! ledger check each result.

use std::sync::Arc;

use kvorum_client::{Client, Error, GetOptions, Outcome, PutOptions};
use tokio::time::{Duration, sleep};

use super::Mode;
use super::cell::Newest;
use super::ledger::Ledger;
use crate::Observer;
use crate::report::history_file::{End, Events};
use crate::workload::random::Random;

/// How long a client waits after an error, so that it does not flood a cluster that rejects
/// requests immediately.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(10);

/// State shared by all clients.
pub(crate) struct Job {
    pub(crate) mode: Mode,
    pub(crate) reading: GetOptions,
    pub(crate) writing: PutOptions,
    pub(crate) ledger: Ledger,
    pub(crate) history: Option<Events>,
    pub(crate) progress: Arc<dyn Observer>,
}

/// One client. It reads and writes through different nodes, so that reads may hit a lagging one.
pub(crate) struct Worker {
    pub(crate) job: Arc<Job>,
    pub(crate) number: usize,
    pub(crate) writing: Client,
    pub(crate) reading: Client,
    /// The preferred endpoint for reads.
    pub(crate) reads_from: String,
}

impl Worker {
    /// Runs until `is_done` returns true.
    pub(crate) async fn work(&self, mut random: Random, is_done: impl Fn() -> bool) {
        let ledger = &self.job.ledger;
        let mut own = None;
        while !is_done() {
            let mut to_read = ledger.choose(&mut random);
            if random.below(2) == 0 {
                own = own.or_else(|| ledger.add());
                if let Some(cell) = own {
                    let written = self.write(cell).await;
                    // A set element is written only once, and no write may follow an indeterminate
                    // one.
                    if written == End::Unknown || self.job.mode == Mode::Set {
                        own = None;
                    }
                    if written != End::Done {
                        sleep(RETRY_DELAY).await;
                        continue;
                    }
                    to_read = Some(cell);
                }
            }
            let succeeded = match to_read {
                Some(cell) if self.job.mode == Mode::Counter => self.read_all(cell).await,
                Some(cell) => self.read(cell).await,
                None => false,
            };
            if !succeeded {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn write(&self, cell: usize) -> End {
        let (job, key) = (&*self.job, self.job.ledger.key(cell));
        let number = job.ledger.begin(cell).to_string();
        self.record(|history| history.begin(self.number, "write", &key, &number));
        let written = self.writing.put_with(key, number.clone(), &job.writing).await;
        let end = match &written {
            Ok(_) => End::Done,
            Err(error) if error.outcome() == Outcome::NotApplied => End::Failed,
            Err(_) => End::Unknown,
        };
        written.err().into_iter().for_each(|error| self.report("write", &error));
        match end {
            End::Done => job.ledger.acknowledge(cell),
            End::Failed => job.ledger.reject(cell),
            End::Unknown => job.ledger.record_indeterminate(),
        }
        self.record(|history| history.end(self.number, "write", end, &number));
        end
    }

    /// Reads and checks a key. Returns whether the read succeeded.
    async fn read(&self, cell: usize) -> bool {
        let before = self.job.ledger.newest(cell);
        match self.get(cell).await {
            Ok(found) => self.check_read(cell, before, found),
            Err(error) => {
                self.report("read", &error);
                self.job.ledger.fail();
                return false;
            }
        }
        true
    }

    /// Reads every key, because the counter's value is the sum over all clients' keys.
    async fn read_all(&self, first: usize) -> bool {
        for cell in (first..self.job.ledger.keys()).chain(0..first) {
            if !self.read(cell).await {
                return false;
            }
        }
        true
    }

    pub(crate) fn check_read(&self, cell: usize, before: Newest, found: u32) {
        let reader = || format!("client {}, via {},", self.number, self.reads_from);
        if let Some(wrong) = self.job.ledger.check_read(cell, before, found, reader) {
            self.job.progress.warn(&wrong);
        }
    }

    /// Reads a key without checking the result. Returns 0 if it has no value.
    pub(crate) async fn get(&self, cell: usize) -> Result<u32, Error> {
        let key = self.job.ledger.key(cell);
        self.record(|history| history.begin(self.number, "read", &key, "null"));
        let got = self.reading.get_with(key, &self.job.reading).await;
        // A key has one writer, so in a causal keyspace its last write is the newest sibling.
        let found = got.map(|got| got.newest().map_or(0, |value| number(value)));
        self.record(|history| match &found {
            Ok(0) => history.end(self.number, "read", End::Done, "null"),
            Ok(found) => history.end(self.number, "read", End::Done, &found.to_string()),
            Err(_) => history.end(self.number, "read", End::Failed, "null"),
        });
        found
    }

    fn report(&self, action: &str, error: &Error) {
        let message = format!("{action} failed: {error}");
        if self.job.ledger.should_report_error(&message) {
            self.job.progress.warn(&message);
        }
    }

    fn record(&self, event: impl FnOnce(&Events)) {
        if let Some(history) = &self.job.history {
            event(history);
        }
    }
}

/// Parses a value. Invalid text becomes `u32::MAX`, which is never written.
fn number(value: &[u8]) -> u32 {
    str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(u32::MAX)
}
