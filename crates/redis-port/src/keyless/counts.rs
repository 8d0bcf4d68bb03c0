//! `DBSIZE` and `INFO keyspace`, from the counts that the journals keep.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kvorum_frontend::{DEFAULT_TIMEOUT, lock};
use kvorum_journal::Counts;
use kvorum_node::ClientOperation;
use kvorum_redis_leader::Database;
use kvorum_ring::{PartitionId, Placement};
use tokio::time::{Instant, timeout};

use crate::db::sizes::CONCURRENT_PARTITIONS;
use crate::fault::{Fault, Retry};
use crate::shared::Shared;

/// Clients send a plain `INFO` to connect. It takes counts of this age, and waits this long for
/// others.
const MAX_AGE: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_millis(250);

/// Returns `None` if the database has no journals.
pub(crate) async fn count(
    shared: &Shared,
    database: Database,
    covers: impl Fn(PartitionId) -> bool + Copy,
) -> Result<Option<Counts>, Fault> {
    let mut retry = Retry::new(&*shared.host, false);
    loop {
        match count_once(shared, database, covers, retry.timeout()).await {
            Err(fault) => retry.after(fault).await?,
            counts => return counts,
        }
    }
}

async fn count_once(
    shared: &Shared,
    database: Database,
    covers: impl Fn(PartitionId) -> bool,
    timeout: Duration,
) -> Result<Option<Counts>, Fault> {
    let Some(feed) = shared.feed_of(database, &[]) else { return Ok(None) };
    let partitions =
        shared.host.with_view(|view| match (view.catalog.placement(feed.keyspace), &view.layout) {
            (Placement::Tag, Some(layout)) => {
                layout.partitions().iter().filter(|partition| covers(*partition)).collect()
            }
            _ => vec![feed.partition],
        });
    let ask = |partition| {
        shared.host.call_internal(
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

/// The lines of the section `keyspace` of `INFO`. They are current if the client has named it.
pub(crate) async fn lines(shared: &Shared, databases: Vec<Database>, is_named: bool) -> String {
    let mut refreshes = Vec::new();
    for &database in &databases {
        let mut cache = lock(&shared.counts);
        let cached = cache.entry(database).or_default();
        if is_named || cached.asked_at.is_none_or(|at| at.elapsed() >= MAX_AGE) {
            cached.asked_at = Some(Instant::now());
            refreshes.push(refresh(shared, database));
        }
    }
    let _ = timeout(if is_named { DEFAULT_TIMEOUT } else { MAX_WAIT }, join_all(refreshes)).await;
    let cache = lock(&shared.counts);
    let mut lines = String::new();
    for database in databases {
        let Counts { keys, expiring, .. } = cache[&database].counts;
        if keys > 0 {
            let name = database.keyspace();
            lines += &format!("{name}:keys={keys},expires={expiring},avg_ttl=0\r\n");
        }
    }
    lines
}

async fn refresh(shared: &Shared, database: Database) {
    if let Ok(counts) = count(shared, database, |_| true).await {
        lock(&shared.counts).entry(database).or_default().counts = counts.unwrap_or_default();
    }
}
