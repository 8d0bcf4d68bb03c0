//! One client of a strong keyspace. It makes the requests that [`Keys`] chooses.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvorum_client::{Client, Error, Expected, Outcome, PutOptions, UpdateOptions};
use tokio::time::sleep;

use super::key::{Reply, Request, Shown, Value};
use super::keys::{Ending, Keys, Turn};
use crate::Observer;
use crate::report::history_file::{End, Events};
use crate::verify::client::RETRY_DELAY;
use crate::workload::random::Random;

/// State shared by all clients.
pub(super) struct Job {
    pub(super) keys: Mutex<Keys>,
    pub(super) ttl: Duration,
    pub(super) history: Option<Events>,
    pub(super) progress: Arc<dyn Observer>,
}

impl Job {
    pub(super) fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone)]
pub(super) struct Worker {
    pub(super) job: Arc<Job>,
    pub(super) number: usize,
    pub(super) client: Client,
}

impl Worker {
    /// Runs until `is_done` returns true.
    pub(super) async fn work(self, mut random: Random, is_done: impl Fn() -> bool) {
        while !is_done() {
            let Some(turn) = self.job.keys().begin(self.number, &mut random) else { return };
            let ending = self.perform(turn).await;
            let is_retired = self.job.keys().end(turn, ending);
            // If the read fails, the key keeps its history until the final reads.
            if is_retired && let Some(value) = self.read_last(turn.key).await {
                self.check(turn.key, Some(value));
            }
            if !matches!(ending, Ending::Done(..)) {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Reads and checks each key. Returns how many could not be read by the deadline.
    pub(super) async fn read_finally(
        self,
        keys: impl Iterator<Item = usize>,
        deadline: Instant,
    ) -> usize {
        let mut unread = 0;
        for key in keys {
            let mut last = None;
            while last.is_none() && Instant::now() < deadline {
                last = self.read_last(key).await;
                if last.is_none() {
                    sleep(RETRY_DELAY).await;
                }
            }
            unread += usize::from(last.is_none());
            self.check(key, last);
        }
        unread
    }

    async fn read_last(&self, key: usize) -> Option<Value> {
        let turn = self.job.keys().begin_last_read(self.number, key);
        let ending = self.perform(turn).await;
        self.job.keys().end(turn, ending);
        if let Ending::Done(_, (value, _)) = ending { Some(value) } else { None }
    }

    fn check(&self, key: usize, last: Option<Value>) {
        let violation = self.job.keys().check(key, last);
        violation.inspect(|violation| self.job.progress.warn(violation));
    }

    /// Makes the request, and adds it to the history file.
    async fn perform(&self, turn: Turn) -> Ending {
        let (key, request) = (self.job.keys().name(turn.key), turn.request);
        let (history, name) = (self.job.history.as_ref(), request.name());
        history.inspect(|history| history.begin(self.number, name, &key, &request.argument()));
        let ending = self.send(key, request).await.unwrap_or_else(|error| {
            let message = format!("{name} failed: {error}");
            if self.job.keys().should_report_error(&message) {
                self.job.progress.warn(&message);
            }
            let has_no_effect = request == Request::Read || error.outcome() == Outcome::NotApplied;
            if has_no_effect { Ending::Failed } else { Ending::Indeterminate }
        });
        history.inspect(|history| {
            let end = |end, value: &str| history.end(self.number, name, end, value);
            match ending {
                Ending::Done(Reply::Value(value), _) => end(End::Done, &Shown(value).to_string()),
                Ending::Done(Reply::Written, _) => end(End::Done, &request.argument()),
                Ending::Done(Reply::Swapped(it), _) => history.end_cas(self.number, it),
                Ending::Failed => end(End::Failed, "null"),
                Ending::Indeterminate => end(End::Unknown, "null"),
            }
        });
        ending
    }

    async fn send(&self, key: String, request: Request) -> Result<Ending, Error> {
        let (client, updating) = (&self.client, UpdateOptions::new().ttl(self.job.ttl));
        let (reply, value, version) = match request {
            Request::Read => {
                let got = client.get(key).await?;
                let value = got.try_value()?.map(|value| number(value));
                (Reply::Value(value), value, got.version())
            }
            Request::Write(Some(value)) => {
                let options = PutOptions::new().ttl(self.job.ttl);
                let written = client.put_with(key, value.to_string(), &options).await?;
                (Reply::Written, Some(value), written.version())
            }
            Request::Write(None) => client.delete(key).await.map(|_| (Reply::Written, None, 0))?,
            Request::Cas { old, new, version } => {
                let expected = match (version, old) {
                    (Some(version), _) => Expected::Version(version),
                    (None, Some(old)) => Expected::Value(old.to_string().into()),
                    (None, None) => Expected::Absent,
                };
                let it = match new.map(|new| new.to_string()) {
                    Some(new) => client.compare_and_set_with(key, expected, new, &updating).await?,
                    None => client.compare_and_delete(key, expected).await?,
                };
                let value = if it.is_applied { new } else { it.current.as_deref().map(number) };
                (Reply::Swapped(it.is_applied), value, it.version)
            }
            Request::Increment(amount) => {
                let it = client.increment_with(key, amount, &updating).await?;
                (Reply::Value(Some(it.value)), Some(it.value), it.version)
            }
        };
        // A delete returns the version of its tombstone, but an absent key compares as 0.
        Ok(Ending::Done(reply, (value, if value.is_some() { version } else { 0 })))
    }
}

/// Parses a value. Invalid text becomes -1, which is never written.
fn number(value: &[u8]) -> i64 {
    str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(-1)
}
