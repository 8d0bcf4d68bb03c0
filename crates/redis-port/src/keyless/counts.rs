//! `DBSIZE` and `INFO keyspace`, from the counts that the journals keep.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kvorum_journal::Counts;
use kvorum_node::ClientOperation;
use kvorum_ring::{PartitionId, Placement};
use tokio::time::{Instant, timeout};

use super::feed_of;
use crate::api::data::{self, DEFAULT_TIMEOUT};
use crate::api::database::Database;
use crate::frontend::redis::store::fault::{Fault, Retry};
use crate::frontend::redis::store::lock;
use crate::frontend::redis::store::scan::CONCURRENT_PARTITIONS;

/// Clients send a plain `INFO` to connect. It takes counts of this age, and waits this long for
/// others.
const MAX_AGE: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_millis(250);

/// Returns `None` if the database has no journals.
pub(in crate::frontend::redis::store) async fn count(
    database: Database,
    covers: impl Fn(PartitionId) -> bool + Copy,
) -> Result<Option<Counts>, Fault> {
    let mut retry = Retry::new(false);
    loop {
        match count_once(database, covers, retry.timeout()).await {
            Err(fault) => retry.after(fault).await?,
            counts => return counts,
        }
    }
}

async fn count_once(
    database: Database,
    covers: impl Fn(PartitionId) -> bool,
    timeout: Duration,
) -> Result<Option<Counts>, Fault> {
    let Some(feed) = feed_of(database, &[]) else { return Ok(None) };
    let partitions =
        data::with_view(|view| match (view.catalog.placement(feed.keyspace), &view.layout) {
            (Placement::Tag, Some(layout)) => {
                layout.partitions().iter().filter(|partition| covers(*partition)).collect()
            }
            _ => vec![feed.partition],
        });
    let ask = |partition| {
        data::call_internal(
            feed.keyspace,
            timeout,
            ClientOperation::count(feed.storage_id, partition),
        )
    };
    let mut responses =
        stream::iter(partitions).map(ask).buffer_unordered(CONCURRENT_PARTITIONS as usize);
    let mut total = Counts::default();
    while let Some(response) = responses.next().await {
        let counts = response.into_counts()?;
        total.keys += counts.keys;
        total.expiring += counts.expiring;
    }
    Ok(Some(total))
}

/// The latest counts of each database, and when they were last asked for.
#[derive(Default)]
pub(crate) struct CountCache(Mutex<BTreeMap<Database, (Option<Instant>, Counts)>>);

impl CountCache {
    /// The lines of the section `keyspace`. They are current if the client has named it.
    pub(crate) async fn lines(&self, databases: Vec<Database>, is_named: bool) -> String {
        let is_due = |database: &Database| {
            let mut cache = lock(&self.0);
            let (asked_at, _) = cache.entry(*database).or_default();
            let is_due = is_named || asked_at.is_none_or(|at| at.elapsed() >= MAX_AGE);
            if is_due {
                *asked_at = Some(Instant::now());
            }
            is_due
        };
        let refresh = |database| async move {
            if let Ok(counts) = count(database, |_| true).await {
                lock(&self.0).entry(database).or_default().1 = counts.unwrap_or_default();
            }
        };
        let due: Vec<_> = databases.iter().copied().filter(is_due).map(refresh).collect();
        let _ = timeout(if is_named { DEFAULT_TIMEOUT } else { MAX_WAIT }, join_all(due)).await;
        let cache = lock(&self.0);
        let line = |database: &Database| {
            let (_, Counts { keys, expiring, .. }) = cache[database];
            (keys > 0).then(|| {
                format!("{}:keys={keys},expires={expiring},avg_ttl=0\r\n", database.keyspace())
            })
        };
        databases.iter().filter_map(line).collect()
    }
}
