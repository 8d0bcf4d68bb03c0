//! A watcher must receive every applied transaction once, whole and in order, and end with a copy
//! of the store.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kvorum_client::{Outcome, Step, Transacted, Transaction, Watch, WatchEvent, WatchOptions};
use kvorum_history::feed::{Anomaly, Change, Feed};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Job, KEYS, RETRY_DELAY, Scenario, draw_keys, lock, parse};
use crate::Error;
use crate::workload::random::Random;

const GROUPS: usize = 4;
/// How long one attempt at the last check waits for the watcher.
const CATCH_UP: Duration = Duration::from_secs(5);

/// All clients write to all groups, and each group has a watcher.
pub(in crate::verify) struct Feeds {
    job: Job,
    groups: [Group; GROUPS],
}

#[derive(Default)]
struct Group {
    feed: Mutex<Feed>,
    /// Set by the first anomaly, from which later ones would follow.
    is_broken: AtomicBool,
}

impl Feeds {
    /// Establishes the watches through different nodes. They run in `tasks`.
    pub(in crate::verify) async fn open(
        job: Job,
        tasks: &mut JoinSet<()>,
    ) -> Result<Arc<Feeds>, Error> {
        let feeds = Arc::new(Feeds { job, groups: Default::default() });
        let job = &feeds.job;
        for (group, client) in (0..GROUPS).zip(job.clients.iter().cycle()) {
            // With placement `tag`, a prefix without a tag follows all partitions.
            let prefix = if group == 0 { job.prefix.clone() } else { job.group_prefix(group) };
            let watch = client.watch(WatchOptions::new().prefix(prefix)).await;
            tasks.spawn(Arc::clone(&feeds).follow(group, watch.map_err(Error::watch)?));
        }
        Ok(feeds)
    }

    async fn follow(self: Arc<Self>, group: usize, mut watch: Watch) {
        let prefix = self.job.group_prefix(group);
        let error = loop {
            let mut events = match watch.next_batch().await {
                Ok(events) => events,
                Err(error) => break error,
            };
            events.retain(|event| event.key.starts_with(prefix.as_bytes()));
            let change = |event: &WatchEvent| {
                let value = event.value.as_ref().map(|new| number(&new.value));
                (number(&event.key[prefix.len()..]), value)
            };
            for events in events.chunk_by(|one, next| one.version == next.version) {
                let changes: Vec<Change> = events.iter().map(change).collect();
                self.check(group, |feed| feed.deliver(events[0].version, &changes));
                lock(&self.job.tally).counts.reads += 1;
            }
        };
        self.job.progress.warn(&format!("the watch of {prefix} ended: {error}"));
    }

    fn check(&self, group: usize, check: impl FnOnce(&mut Feed) -> Result<(), Anomaly>) {
        let Group { feed, is_broken } = &self.groups[group];
        let checked = check(&mut lock(feed));
        if checked.is_err() && !is_broken.swap(true, Ordering::Relaxed) {
            self.job.report(group, checked);
        }
    }

    /// Adds puts, deletes and then gets of all keys to `transaction`, and runs it.
    async fn write(
        &self,
        client: usize,
        group: usize,
        mut transaction: Transaction,
        puts: &[u64],
        deletes: &[u64],
    ) -> Option<Transacted> {
        let id = lock(&self.groups[group].feed).begin(puts, deletes);
        for &key in puts {
            transaction = transaction.then(self.job.put(group, key, id));
        }
        for &key in deletes {
            transaction = transaction.then(Step::delete(self.job.key(group, key)));
        }
        let transaction = self.job.with_gets(transaction, group, 0..KEYS);
        let result = self.job.write(client, &transaction).await;
        self.check(group, |feed| match &result {
            Ok(done) => feed.commit(id, done.version),
            Err(Outcome::NotApplied) => feed.abort(id),
            Err(Outcome::Unknown) => Ok(()),
        });
        result.ok()
    }

    fn delivered(&self, group: usize) -> u64 {
        lock(&self.groups[group].feed).version()
    }
}

impl Scenario for Feeds {
    fn job(&self) -> &Job {
        &self.job
    }

    fn groups(&self) -> usize {
        GROUPS
    }

    async fn step(&self, client: usize, random: &mut Random) {
        let group = random.below(GROUPS as u64) as usize;
        let keys = draw_keys::<3>(random);
        let puts = 1 + random.below(3) as usize;
        let mut transaction = Transaction::new();
        if random.below(4) == 0 {
            transaction = transaction.if_present(self.job.key(group, keys[0]));
        }
        self.write(client, group, transaction, &keys[..puts], &keys[puts..]).await;
    }

    /// Compares the copy with the store at the version of a last write.
    async fn conclude(&self, client: usize, group: usize) -> Option<()> {
        let last = self.write(client, group, Transaction::new(), &[0], &[]).await?;
        let deadline = Instant::now() + CATCH_UP;
        while self.delivered(group) < last.version && Instant::now() < deadline {
            sleep(RETRY_DELAY).await;
        }
        let found = (0..KEYS).zip(last.values.into_iter().skip(1));
        let store: BTreeMap<_, _> =
            found.filter_map(|(key, found)| Some((key, number(&found?.value)))).collect();
        let feed = lock(&self.groups[group].feed);
        // The watcher may be behind, or an indeterminate write may have landed since.
        (feed.version() == last.version).then(|| self.job.report(group, feed.compare(&store)))
    }
}

/// Invalid text becomes a number that is never written.
fn number(text: &[u8]) -> u64 {
    parse(text).unwrap_or(u64::MAX)
}
