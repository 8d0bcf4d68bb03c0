//! Applies the change of one key, in a way that can be interrupted and repeated at any point.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvorum_bulk::{MAX_SIBLINGS, WriteWindow};
use kvorum_client::{Bytes, Consistency, DeleteOptions, Error, Expected, GetOptions, PutOptions};
use tokio::sync::Mutex;

use super::decide::{
    Decision, Held, Value, Wanted, absent_siblings, decide, drop_expired, has_foreign_write,
};
use super::job::Job;
use super::walk::Change;
use super::{RestoreCounts, RestoreError, RestoreMode};
use crate::backup::paged::Pages;
use crate::pace::Pacer;
use crate::retry::retrying;
use crate::unix_ms;

/// How often the siblings of a key are written before they are found in place.
const ROUNDS: u32 = 8;

pub(super) struct Writer {
    job: Arc<Job>,
    window: Arc<WriteWindow>,
    pacer: Arc<Pacer>,
    /// Whether this restore created the keyspace, so that none of its keys has a history.
    is_new: bool,
}

enum Outcome {
    Applied,
    /// Another client's write stays.
    Kept,
}

impl Writer {
    pub(super) fn new(
        job: Arc<Job>,
        window: Arc<WriteWindow>,
        pacer: Arc<Pacer>,
        is_new: bool,
    ) -> Writer {
        Writer { job, window, pacer, is_new }
    }

    pub(super) async fn apply(&self, mut change: Change) -> Result<RestoreCounts, RestoreError> {
        let outcome = match change.pages.take() {
            Some(pages) => Box::pin(self.upload(&change, pages)).await?,
            None => self.set(&change).await.map_err(|error| self.failed(&change, error))?,
        };
        Ok(match outcome {
            Outcome::Applied => change.counts(),
            Outcome::Kept => RestoreCounts { kept: 1, ..RestoreCounts::default() },
        })
    }

    fn failed(&self, change: &Change, error: Error) -> RestoreError {
        let verb = if change.decision == Decision::Delete { "delete" } else { "write" };
        let key = change.key.escape_ascii();
        let action = format!("{verb} the key `{key}` in keyspace `{}`", self.job.target());
        RestoreError::cluster(action, error)
    }

    /// Stages the pages under a new id, and then stores the root. Each step is retried on its own.
    async fn upload(&self, change: &Change, mut pages: Pages) -> Result<Outcome, RestoreError> {
        let failed = |error| self.failed(change, error);
        // The lock only lends it to one attempt after the other.
        let upload = Mutex::new(self.job.client.upload(change.key.clone()).map_err(failed)?);
        while let Some(page) = pages.next().await? {
            self.pacer.charge(page.len() as u64).await;
            let push = || async { upload.lock().await.push(page.clone()).await };
            retrying(push).await.map_err(failed)?;
        }
        let root = &pages.root;
        let options = self.put_options(&change.wanted.values[0]);
        let finish = |_| async {
            let expected = (self.job.mode != RestoreMode::Replace).then_some(Expected::Absent);
            upload
                .lock()
                .await
                .finish(root.value_type, root.bytes.clone(), expected, &options)
                .await
        };
        let stored = retrying(|| self.window.write(self.job.client.timeout(), finish)).await;
        Ok(if stored.map_err(failed)?.is_applied { Outcome::Applied } else { Outcome::Kept })
    }

    async fn set(&self, change: &Change) -> Result<Outcome, Error> {
        let is_untouched = AtomicBool::new(change.decision == Decision::Create);
        let attempt = |_| async {
            if self.job.is_causal() {
                self.set_siblings(change, is_untouched.swap(false, Ordering::Relaxed)).await
            } else {
                self.set_value(change).await
            }
        };
        // The window retries for one timeout, which may end before a dead node is noticed.
        retrying(|| self.window.write(self.job.client.timeout(), attempt)).await
    }

    /// For `lww` and `strong` keyspaces.
    async fn set_value(&self, Change { key, wanted, .. }: &Change) -> Result<Outcome, Error> {
        let (client, key) = (&self.job.client, key.clone());
        let Some(value) = wanted.values.first() else {
            return self.delete(key, Bytes::new()).await;
        };
        let (value_type, options) = (wanted.value_type, self.put_options(value));
        if !self.job.is_strong() || self.job.mode == RestoreMode::Replace {
            client.put_typed(key, value_type, value.bytes.clone(), &options).await?;
            return Ok(Outcome::Applied);
        }
        let put =
            client.put_typed_if_absent(key, value_type, value.bytes.clone(), &options).await?;
        let is_earlier_attempt = put.current.as_ref() == Some(&value.bytes)
            && (put.current_type, put.expires_at_ms) == (value_type, value.expires_at_ms);
        Ok(if put.is_applied || is_earlier_attempt { Outcome::Applied } else { Outcome::Kept })
    }

    /// For `causal` keyspaces. `is_absent` saves the first read.
    ///
    /// A node acknowledges and ignores a copy if the key has had the same one with a later time, as
    /// after a restore from a machine whose clock is ahead. So the key is read back, and missing
    /// siblings are written again under other numbers.
    async fn set_siblings(&self, change: &Change, is_absent: bool) -> Result<Outcome, Error> {
        let key = &change.key;
        let mut wanted = change.wanted.clone();
        let (mut held, mut context) =
            if is_absent { Default::default() } else { self.read(key).await? };
        for round in 0..ROUNDS {
            drop_expired(&mut wanted, &mut held, unix_ms());
            match decide(self.job.mode, &wanted, &held) {
                Decision::Skip | Decision::Unchanged => return Ok(Outcome::Applied),
                Decision::Keep | Decision::Conflict => return Ok(Outcome::Kept),
                Decision::Delete => return self.delete(key.clone(), context).await,
                Decision::Create | Decision::Complete => {
                    self.add(key, &wanted, &held, Bytes::new(), round).await?;
                }
                Decision::Overwrite => {
                    self.add(key, &wanted, &Held::default(), context, round).await?;
                }
            }
            if self.is_new && is_absent {
                return Ok(Outcome::Applied);
            }
            let before = held.versions;
            (held, context) = self.read(key).await?;
            if has_foreign_write(&wanted, &before, &held.versions) {
                return Ok(Outcome::Applied);
            }
        }
        Ok(Outcome::Kept)
    }

    /// Writes the siblings that are not in `held`. Each replaces the versions in `context`.
    async fn add(
        &self,
        key: &Bytes,
        wanted: &Wanted,
        held: &Held,
        context: Bytes,
        round: u32,
    ) -> Result<(), Error> {
        let now_ms = unix_ms();
        for sibling in absent_siblings(wanted, &held.versions) {
            let number = sibling.number + round * MAX_SIBLINGS as u32;
            // Distinct times keep the order, and so the value that a plain read returns.
            let options = self.put_options(sibling.value).copy(number, now_ms - sibling.rank);
            let options = options.context(context.clone());
            self.job.client.put_with(key.clone(), sibling.value.bytes.clone(), &options).await?;
        }
        Ok(())
    }

    /// Returns the key's versions and its causal context.
    async fn read(&self, key: &Bytes) -> Result<(Held, Bytes), Error> {
        let options = GetOptions::new().level(self.job.read).consistency(Consistency::Strict);
        let got = self.job.client.get_with(key.clone(), &options).await?;
        Ok((Held { versions: got.versions, ..Held::default() }, got.context))
    }

    async fn delete(&self, key: Bytes, context: Bytes) -> Result<Outcome, Error> {
        let options = DeleteOptions::new().level(self.job.write).consistency(Consistency::Strict);
        self.job.client.delete_with(key, &options.context(context)).await?;
        Ok(Outcome::Applied)
    }

    /// Writes are strict, because the scan of a repeated restore does not see fallback nodes.
    fn put_options(&self, value: &Value) -> PutOptions {
        let options = PutOptions::new().level(self.job.write).consistency(Consistency::Strict);
        match value.expires_at_ms {
            Some(unix_ms) => options.expires_at_ms(unix_ms),
            None => options.forever(),
        }
    }
}
