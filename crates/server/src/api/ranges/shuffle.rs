//! For tests: converts each strong keyspace from `single` to `range`, and moves random ranges all
//! the time. No request may notice that.

use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::random;
use kvorum_node::control::{ClusterChange, Proposal};
use kvorum_node::{KeyspaceChange, View};
use kvorum_ring::Placement;
use tokio::time::{Instant, sleep};

use super::{Journals, Move, TIMEOUT};
use crate::api::admin::NodeHandle;
use crate::api::quotas::is_first_member;

const VARIABLE: &str = "KVORUM_TEST_RANDOM_MOVES";
const PAUSE: Duration = Duration::from_millis(20);
/// The ranges move among this many partitions. Beyond the second number, they move only whole.
const JOURNALS: u64 = 4;
const MANY_RANGES: usize = 16;

pub(super) fn is_asked_for() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

pub(super) async fn run(node: Arc<NodeHandle>) {
    loop {
        sleep(PAUSE).await;
        let view = node.view();
        for keyspace in view.catalog.keyspaces().iter().filter(|_| is_first_member(&view)) {
            if let Some(journals) = Journals::of(&view, keyspace.id) {
                move_any(&node, &view, &journals).await;
            } else if let Placement::Single(only) = view.catalog.placement(keyspace.id)
                && view.catalog.is_strong(keyspace.id)
            {
                let name = Arc::clone(&keyspace.name);
                let change = KeyspaceChange::Convert { name, placement: Placement::Range(only) };
                let _ = node
                    .decide(Proposal::new(ClusterChange::Keyspace(change), None), TIMEOUT)
                    .await;
            }
        }
    }
}

/// Moves a range next to a key that is in use.
async fn move_any(node: &NodeHandle, view: &View, journals: &Journals) -> Option<()> {
    let survey = journals.survey(true, TIMEOUT).await;
    journals.publish(node, &survey.ranges).await.ok()?;
    let recent = survey.reports.values().flat_map(|report| report.samples.iter().rev().take(8));
    let keys: Vec<_> = recent.flat_map(|sample| &sample.keys).collect();
    let key = keys[random().checked_rem(keys.len() as u64)? as usize];
    let mut range = survey.ranges.range_of(key);
    match random() % 3 {
        _ if survey.ranges.ranges().count() > MANY_RANGES => {}
        0 => range.start = key.clone(),
        1 if range.start < *key => range.end = Some(key.clone()),
        _ => {}
    }
    let first = view.catalog.placement(journals.keyspace).first_partition()?;
    let partitions = view.layout.as_ref()?.partitions().count();
    let target = (u32::from(first.0) + (random() % JOURNALS) as u32) % partitions;
    let planned = Move::new(range, survey.ranges.owner(key), target);
    journals.run(node, planned, Instant::now() + TIMEOUT).await;
    Some(())
}
