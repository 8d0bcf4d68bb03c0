//! Keeps `health` from passing after a start until the journals of each keyspace with placement
//! `range` have compared their logs. All nodes may have been restored from snapshots, and a loss
//! shows only in that comparison.

use std::sync::Arc;
use std::time::Duration;

use kvorum_control::{Problem, ProblemKind};
use kvorum_record::KeyspaceId;
use tokio::time::{sleep, timeout};

use super::{INTERVAL, Journals, TIMEOUT};
use crate::api::admin::NodeHandle;

/// The first pause between two surveys. It doubles up to [`INTERVAL`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// For how long `health` waits for the comparison before it reports that as a problem.
const PATIENCE: Duration = Duration::from_secs(2);

/// Runs on a shard thread, until all keyspaces that the node has started with are found whole.
pub(crate) async fn await_comparisons(node: Arc<NodeHandle>) {
    while node.view().layout.is_none() {
        sleep(FIRST_PAUSE).await;
    }
    let view = node.view();
    let mut unchecked = Vec::from_iter(view.catalog.keyspaces().iter().map(|keyspace| keyspace.id));
    drop(view);
    let mut pause = FIRST_PAUSE;
    loop {
        for keyspace in std::mem::take(&mut unchecked) {
            if !is_whole(&node, keyspace).await {
                unchecked.push(keyspace);
            }
        }
        if unchecked.is_empty() {
            node.are_ranges_compared.send_replace(true);
            return;
        }
        sleep(pause).await;
        pause = INTERVAL.min(2 * pause);
    }
}

async fn is_whole(node: &NodeHandle, keyspace: KeyspaceId) -> bool {
    let Some(journals) = Journals::of(&node.view(), keyspace) else { return true };
    let survey = journals.survey(false, TIMEOUT).await;
    survey.ranges.journals().iter().all(|journal| {
        survey.reports.get(journal).is_some_and(|report| !report.is_comparing && !report.has_loss)
    })
}

/// The problem to report if [`await_comparisons`] does not end soon.
pub(crate) async fn unfinished_comparison(node: &NodeHandle) -> Option<Problem> {
    let mut is_compared = node.are_ranges_compared.subscribe();
    if timeout(PATIENCE, is_compared.wait_for(|is_compared| *is_compared)).await.is_ok() {
        return None;
    }
    let message = format!(
        "{} has started, and is still checking that no journal with placement `range` has lost a \
         move or a transaction; wait a few seconds",
        node.name
    );
    Some(Problem { kind: ProblemKind::NotReady, node: None, message })
}
