//! Harness configuration, and the mock engine's range scan.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Catalog, Layout};
use kvorum_record::{KeyRange, Record, StoredKey};
use kvorum_vclock::Timestamp;

use super::super::super::*;
use super::catalog;

/// Harness configuration. The default layout has five nodes, of which the first three hold all
/// keys.
pub(in super::super) struct Setup {
    pub(in super::super) me: u64,
    pub(in super::super) replicas: u16,
    /// Whether the other nodes are fallbacks.
    pub(in super::super) fallbacks: bool,
    pub(in super::super) layout: Option<Arc<Layout>>,
    pub(in super::super) catalog: Arc<Catalog>,
    pub(in super::super) down: Vec<u64>,
    pub(in super::super) recovering: Vec<u64>,
    pub(in super::super) limits: Limits,
    /// Whether anti-entropy is enabled.
    pub(in super::super) repairs: bool,
    pub(in super::super) hedge_after: Duration,
    pub(in super::super) clock_floor: Timestamp,
    /// The shard's index, and the number of shards.
    pub(in super::super) shard: (u16, usize),
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            me: 1,
            replicas: 3,
            fallbacks: false,
            layout: None,
            catalog: catalog(),
            down: Vec::new(),
            recovering: Vec::new(),
            limits: Limits::default(),
            repairs: false,
            hedge_after: Duration::from_secs(60),
            clock_floor: Timestamp::MIN,
            shard: (0, 1),
        }
    }
}

/// Options without a version cache, so that a test sees each load.
pub(in super::super) fn options(config: ShardConfig) -> ShardConfig {
    ShardConfig { version_cache_bytes: 0, ..config }
}

/// Reads one page from the mock engine.
pub(in super::super) fn page(
    store: &BTreeMap<StoredKey, Record>,
    range: &KeyRange,
    limit_bytes: u32,
) -> Page {
    let mut page = Page::default();
    let mut bytes = 0;
    for (key, record) in store.iter().filter(|(key, _)| range.contains(key.as_bytes())) {
        if bytes >= limit_bytes as usize {
            page.more = true;
            break;
        }
        bytes += crate::row_weight(key, record);
        page.rows.push((key.clone(), record.clone()));
    }
    page
}
