//! Adds up the counts that the journals of a keyspace keep. It checks no rights.

mod ranges;
mod recent;
mod removals;

use std::time::Duration;

use futures_util::{StreamExt, stream};
use kvorum_journal::Counts;
use kvorum_node::ClientOperation;
use kvorum_ring::PartitionId;

use crate::{Failure, Feed, Host, Retry};

pub use ranges::count_ranges;
pub use recent::RecentCounts;

const CONCURRENT_JOURNALS: usize = 32;

/// Returns `None` if the keyspace has no journals. If it has several, `covers` selects among them.
pub async fn count(
    host: &dyn Host,
    keyspace: &str,
    covers: impl Fn(PartitionId) -> bool,
) -> Result<Option<Counts>, Failure> {
    let mut retry = Retry::new(host, false);
    loop {
        let mut journals = host.with_view(|view| Feed::all_of(view, keyspace));
        match journals.len() {
            0 => return Ok(None),
            1 => {}
            _ => journals.retain(|journal| covers(journal.partition)),
        }
        match add_up(host, journals, retry.timeout()).await {
            Ok(counts) => return Ok(Some(counts)),
            Err(failure) => retry.after(failure).await?,
        }
    }
}

async fn add_up(
    host: &dyn Host,
    journals: Vec<Feed>,
    timeout: Duration,
) -> Result<Counts, Failure> {
    let ask = |Feed { keyspace, storage_id, partition }| {
        host.call_internal(keyspace, timeout, ClientOperation::count(storage_id, partition))
    };
    let mut responses = stream::iter(journals).map(ask).buffer_unordered(CONCURRENT_JOURNALS);
    let mut total = Counts::default();
    while let Some(response) = responses.next().await {
        add(&mut total, response.into_counts()?);
    }
    Ok(total)
}

fn add(total: &mut Counts, counts: Counts) {
    total.keys += counts.keys;
    total.expiring += counts.expiring;
    total.expired += counts.expired;
    if let Some(fill) = counts.fill {
        let sum = total.fill.get_or_insert_default();
        sum.bytes += fill.bytes;
        sum.evicted_keys += fill.evicted_keys;
    }
}
