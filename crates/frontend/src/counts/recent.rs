//! The last known counts of each journal of a keyspace, for statistics. A journal that does not
//! respond keeps its earlier counts, and does not hide those of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kvorum_journal::Counts;
use kvorum_node::ClientOperation;
use tokio::time::{Instant, timeout};

use super::removals::RemovalsByJournal;
use super::{CONCURRENT_JOURNALS, add};
use crate::{DEFAULT_TIMEOUT, Failure, Feed, Host, Retry, lock};

/// A refresh of several journals ends once none has responded for this long.
const PATIENCE: Duration = Duration::from_millis(750);
/// A journal that has missed such a refresh is then waited for only briefly, for
/// [`SHORT_PATIENCE_LASTS`]. After that, one that is merely far away gets its time again.
const SHORT_PATIENCE: Duration = Duration::from_millis(50);
const SHORT_PATIENCE_LASTS: Duration = Duration::from_secs(5);

/// The counts of one keyspace.
#[derive(Default)]
pub struct RecentCounts {
    journals: Mutex<BTreeMap<Feed, Known>>,
    removals: Mutex<RemovalsByJournal>,
}

#[derive(Default)]
struct Known {
    counts: Counts,
    /// When a refresh has given up on the journal, unless it has responded since.
    missed_at: Option<Instant>,
}

impl Known {
    fn is_unresponsive(&self) -> bool {
        self.missed_at.is_some_and(|at| at.elapsed() < SHORT_PATIENCE_LASTS)
    }
}

impl RecentCounts {
    /// The sum of the last known counts. The numbers of expired and evicted keys never fall.
    pub fn total(&self) -> Counts {
        let mut total = Counts::default();
        for known in lock(&self.journals).values() {
            add(&mut total, known.counts);
        }
        let removals = lock(&self.removals).total();
        total.expired = removals.expired;
        if removals.evicted > 0 {
            total.fill.get_or_insert_default().evicted_keys = removals.evicted;
        }
        total
    }

    /// Asks all journals of the keyspace. Each response counts, even if this future is dropped
    /// before the others arrive.
    pub async fn refresh(&self, host: &dyn Host, keyspace: &str) {
        let (mut journals, former) = host.with_view(|view| {
            let present = Feed::all_of(view, keyspace);
            let former = lock(&self.removals).update(&view.catalog, &present);
            (present, former)
        });
        for journal in &former {
            // Its keys are counted where they have gone.
            lock(&self.journals).entry(*journal).or_default().counts = Counts::default();
        }
        journals.extend(&former);
        let mut pending: BTreeSet<_> = journals.iter().copied().collect();
        lock(&self.journals).retain(|journal, _| pending.contains(journal));
        let is_alone = journals.len() == 1;
        let requests = stream::iter(journals).map(|journal| ask(host, journal));
        let mut responses = requests.buffer_unordered(CONCURRENT_JOURNALS);
        loop {
            let patience = if is_alone { DEFAULT_TIMEOUT } else { self.patience_for(&pending) };
            let Ok(Some((journal, result))) = timeout(patience, responses.next()).await else {
                break;
            };
            if let Ok(counts) = result {
                pending.remove(&journal);
                lock(&self.removals).note(journal, counts);
                let counts = if former.contains(&journal) { Counts::default() } else { counts };
                lock(&self.journals).insert(journal, Known { counts, missed_at: None });
            }
        }
        let mut all = lock(&self.journals);
        for journal in pending {
            let known = all.entry(journal).or_default();
            if !known.is_unresponsive() {
                known.missed_at = Some(Instant::now());
            }
        }
    }

    fn patience_for(&self, pending: &BTreeSet<Feed>) -> Duration {
        let all = lock(&self.journals);
        if pending.iter().all(|journal| all.get(journal).is_some_and(Known::is_unresponsive)) {
            SHORT_PATIENCE
        } else {
            PATIENCE
        }
    }
}

async fn ask(host: &dyn Host, journal: Feed) -> (Feed, Result<Counts, Failure>) {
    let mut retry = Retry::new(host, false);
    loop {
        let operation = ClientOperation::count(journal.storage_id, journal.partition);
        let response = host.call_internal(journal.keyspace, retry.timeout(), operation).await;
        let failure = match response.into_counts() {
            Ok(counts) => return (journal, Ok(counts)),
            Err(error) => Failure::from(error),
        };
        // After a truncation, the old journal never responds.
        let is_gone =
            host.with_view(|view| view.catalog.by_storage_id(journal.storage_id).is_none());
        if is_gone {
            return (journal, Ok(Counts::default()));
        }
        if let Err(failure) = retry.after(failure).await {
            return (journal, Err(failure));
        }
    }
}
