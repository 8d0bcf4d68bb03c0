//! Keeps each keyspace with several journals within its size limit, which no journal can do alone.
//!
//! The first member that is up collects the journals' fills, and divides the excess among them. It
//! needs no election, because quotas from two members do no harm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kvorum_cluster::{Catalog, View};
use kvorum_frontend::{Feed, random};
use kvorum_journal::{Fill, Quota};
use kvorum_node::ClientOperation;
use kvorum_record::KeyspaceId;
use kvorum_ring::Placement;

use super::admin::NodeHandle;
use super::data;

const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// A keyspace exceeds its limit by the writes of one interval, so a growing one is asked sooner.
const BUSY_INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(1);
const CONCURRENT_JOURNALS: usize = 256;

/// A journal, as it was last heard of.
#[derive(Clone, Copy)]
struct Share {
    feed: Feed,
    fill: Fill,
    quota: Option<Quota>,
}

/// Runs on a shard thread, for as long as that does.
pub(crate) async fn keep_within_limits(node: Arc<NodeHandle>) {
    let mut known: BTreeMap<KeyspaceId, Vec<Share>> = BTreeMap::new();
    loop {
        let mut earlier = std::mem::take(&mut known);
        let mut interval = IDLE_INTERVAL;
        for (max_bytes, feeds) in limited_keyspaces(&node.view()) {
            let Some(&Feed { storage_id, .. }) = feeds.first() else { continue };
            // With ranges, journals come and go.
            let heard = earlier.remove(&storage_id).unwrap_or_default();
            let heard: BTreeMap<_, _> =
                heard.into_iter().map(|share| (share.feed, share)).collect();
            let unheard = |feed| Share { feed, fill: Fill::default(), quota: None };
            let share_of = |feed| heard.get(&feed).copied().unwrap_or_else(|| unheard(feed));
            let mut shares: Vec<_> = feeds.into_iter().map(share_of).collect();
            if balance(max_bytes, &mut shares).await {
                interval = BUSY_INTERVAL;
            }
            known.insert(storage_id, shares);
        }
        tokio::time::sleep(interval).await;
    }
}

/// The limits and journals of the keyspaces that this node is responsible for.
fn limited_keyspaces(view: &View) -> Vec<(u64, Vec<Feed>)> {
    let mut limited = Vec::new();
    for keyspace in view.catalog.keyspaces() {
        if view.is_first_member()
            && has_several_journals(&view.catalog, keyspace.id)
            && let Some(max_bytes) = view.catalog.cache(keyspace.id).limit_bytes()
        {
            limited.push((max_bytes, Feed::all_of(view, &keyspace.name)));
        }
    }
    limited
}

fn has_several_journals(catalog: &Catalog, keyspace: KeyspaceId) -> bool {
    catalog.placement(keyspace) == Placement::Tag || catalog.chosen_partitions(keyspace).len() > 1
}

/// Returns whether the keyspace has changed, and is near enough to its limit for that to matter.
async fn balance(max_bytes: u64, shares: &mut [Share]) -> bool {
    let total = |shares: &[Share]| shares.iter().map(|share| share.fill.bytes).sum::<u64>();
    let before = total(shares);
    exchange(shares.iter_mut().collect()).await;
    let after = total(shares);
    let fills: Vec<_> = shares.iter().map(|share| share.fill).collect();
    let mut changed = Vec::new();
    for (share, quota) in shares.iter_mut().zip(Quota::divide(max_bytes, &fills, random())) {
        if std::mem::replace(&mut share.quota, quota) != quota {
            changed.push(share);
        }
    }
    exchange(changed).await;
    after != before && after >= max_bytes / 4
}

/// Sends each journal its quota, and notes its fill. One that is silent, or is still recovering or
/// counting, keeps the size that was last heard of.
async fn exchange(shares: Vec<&mut Share>) {
    let ask = async |share: &mut Share| {
        let Feed { keyspace, storage_id, partition } = share.feed;
        let operation = ClientOperation::fill(storage_id, partition, share.quota);
        if let Ok(fill) = data::call_internal(keyspace, TIMEOUT, operation).await.into_fill()
            && fill.is_complete
        {
            share.fill = fill;
        } else {
            // It evicts nothing now. If its keys were the oldest, no other journal would either.
            share.fill.oldest_age_ms = None;
        }
    };
    let requests: Vec<_> = shares.into_iter().map(ask).collect();
    stream::iter(requests).buffer_unordered(CONCURRENT_JOURNALS).count().await;
}
