//! The keyspaces with a size limit, for `kvctl status`.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_client::{CacheStats, Client};

use crate::output::size;

/// Their statistics by name. These take a request to every member, so only a cluster with a limit
/// is asked. Status must work in a broken cluster too, so a failure only leaves them out.
pub(super) async fn fetch(client: &Client) -> Option<BTreeMap<String, CacheStats>> {
    let keyspaces = client.admin().keyspaces().await.ok()?.keyspaces;
    keyspaces.iter().find(|keyspace| keyspace.cache.max_size_bytes > Some(0))?;
    let all = client.stats(Duration::ZERO).await.ok()?.keyspaces.into_iter();
    Some(all.filter_map(|keyspace| Some((keyspace.name, keyspace.cache?))).collect())
}

pub(super) fn line(name: &str, stats: CacheStats) -> String {
    let CacheStats { max_bytes, used_bytes, hits, misses, evictions, .. } = stats;
    let percent = |part: u64, whole: u64| 100.0 * part as f64 / whole as f64;
    let fill = percent(used_bytes, max_bytes);
    let ratio = match hits.saturating_add(misses) {
        0 => "no lookups".to_owned(),
        lookups => format!("hit ratio {:.1}%", percent(hits, lookups)),
    };
    format!(
        "cache {name}: {} of {} ({fill:.0}%), {ratio}, {evictions} evictions",
        size(used_bytes),
        size(max_bytes)
    )
}
