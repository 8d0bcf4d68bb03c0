//! The counts of the databases' journals, as `INFO` shows them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kvorum_frontend::{DEFAULT_TIMEOUT, lock};
use kvorum_journal::Counts;
use kvorum_redis_leader::Database;
use tokio::time::{Instant, timeout};

use crate::shared::Shared;

/// Clients send a plain `INFO` to connect. It takes counts of this age, and waits this long for
/// others.
const MAX_AGE: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_millis(250);

/// Updates [`last`]. If the client has named a section with the counts, they are current, except
/// for those of a journal that does not respond.
pub(crate) async fn refresh(shared: &Shared, databases: Vec<Database>, is_named: bool) {
    let mut refreshes = Vec::new();
    for database in databases {
        let mut cache = lock(&shared.counts);
        let cached = cache.entry(database).or_default();
        if is_named || cached.asked_at.is_none_or(|at| at.elapsed() >= MAX_AGE) {
            cached.asked_at = Some(Instant::now());
            let counts = Arc::clone(&cached.counts);
            refreshes.push(async move { counts.refresh(&*shared.host, database.keyspace()).await });
        }
    }
    let _ = timeout(if is_named { DEFAULT_TIMEOUT } else { MAX_WAIT }, join_all(refreshes)).await;
}

pub(crate) fn last(shared: &Shared, database: Database) -> Counts {
    lock(&shared.counts).get(&database).map_or_default(|cached| cached.counts.total())
}
