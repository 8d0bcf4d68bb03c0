//! The number of keys in each keyspace. It is estimated in the background, and only while a client
//! asks for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use kvorum_cluster::View;
use kvorum_engine::Engine;
use kvorum_frontend::{Right, lock};
use kvorum_node::ClientOperation;
use kvorum_record::KeyspaceId;
use kvorum_ring::Placement;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::api::admin::{Admin, AdminError, NodeHandle};
use crate::api::ranges::Journals;
use crate::api::{Action, data};
use crate::storage::key_counts::estimate;

const JOURNAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a round is this many times as long as its samples took, within these bounds.
const PAUSE_FACTOR: u32 = 20;
const SHORTEST_PAUSE: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Counts from an earlier visit are unknown, rather than out of date.
const MAX_OVERDUE: Duration = Duration::from_secs(30);

/// By storage id, which a truncation changes. A keyspace whose count is unknown has no entry.
type Counts = Arc<BTreeMap<KeyspaceId, u64>>;

pub(crate) struct KeyCounts {
    engine: Weak<dyn Engine>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    counts: Counts,
    is_counting: bool,
    due_at: Option<Instant>,
}

impl KeyCounts {
    pub(crate) fn new(engine: Weak<dyn Engine>) -> Self {
        Self { engine, state: Mutex::default() }
    }
}

impl Admin {
    /// The latest counts. If new ones are due, that work starts on `shard`, a shard's runtime.
    pub(crate) fn key_counts(&self, shard: &Handle) -> Result<Counts, AdminError> {
        let node = self.authorize(Action::new("stats", Right::Monitor))?;
        let mut state = lock(&node.key_counts.state);
        let now = Instant::now();
        if !state.is_counting && state.due_at.is_none_or(|due_at| due_at <= now) {
            if state.due_at.is_some_and(|due_at| due_at + MAX_OVERDUE < now) {
                state.counts = Counts::default();
            }
            state.is_counting = true;
            shard.spawn(count_all(Arc::clone(&self.node)));
        }
        Ok(Arc::clone(&state.counts))
    }
}

async fn count_all(node: Arc<NodeHandle>) {
    let view = node.view();
    let mut sampling_time = Duration::ZERO;
    let mut counts = BTreeMap::new();
    for keyspace in view.catalog.keyspaces() {
        let Some(storage_id) = view.catalog.storage_id(keyspace.id) else { continue };
        // Journals count their keys. Where there are few of them, their leaders are asked.
        let keys = match view.catalog.placement(keyspace.id) {
            Placement::Single(partition) if view.catalog.has_journals(storage_id) => {
                let operation = ClientOperation::count(storage_id, partition);
                let response = data::call_internal(keyspace.id, JOURNAL_TIMEOUT, operation).await;
                response.into_counts().ok().map(|counts| counts.keys)
            }
            Placement::Range(_) => count_ranges(&view, keyspace.id).await,
            _ => {
                let began = Instant::now();
                let keys = sample(&node, Arc::clone(&view), keyspace.id).await;
                sampling_time += began.elapsed();
                keys
            }
        };
        if let Some(keys) = keys {
            counts.insert(storage_id, keys);
        }
    }
    let pause = (sampling_time * PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
    let due_at = Some(Instant::now() + pause);
    *lock(&node.key_counts.state) = State { counts: Arc::new(counts), is_counting: false, due_at };
}

async fn count_ranges(view: &View, keyspace: KeyspaceId) -> Option<u64> {
    let survey = Journals::of(view, keyspace)?.survey(false, JOURNAL_TIMEOUT).await;
    let journals = survey.ranges.journals().into_iter();
    journals.map(|journal| Some(survey.reports.get(&journal)?.keys)).sum()
}

async fn sample(node: &NodeHandle, view: Arc<View>, keyspace: KeyspaceId) -> Option<u64> {
    let engine = node.key_counts.engine.upgrade()?;
    let now_ms = node.clock.now().unix_ms;
    spawn_blocking(move || estimate(&*engine, &view, keyspace, now_ms)).await.ok()?
}
