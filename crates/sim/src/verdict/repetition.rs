//! Checks that writes retried by write ID take effect at most once.

use std::sync::Arc;

use kvorum_history::repetition::{Keeps, repetitions};
use kvorum_history::{OpId, Operation};
use kvorum_node::Mode;

use super::Violation;
use crate::client::Clients;
use crate::config::SimConfig;
use crate::report::Stats;
use crate::verdict::watch::Watch;

/// Uses all reads except scans, which do no read repair.
pub(crate) fn judge_repetition(
    config: &SimConfig,
    clients: &Clients,
    watch: &Watch,
    stats: &mut Stats,
    violations: &mut Vec<Violation>,
) {
    let is_named = |(write, _): &(usize, _)| clients.has_name(OpId(*write));
    violations.extend(watch.minted_again().filter(is_named).map(|(write, dots)| {
        Violation::MintedAgain { write: OpId(write), versions: dots.iter().copied().collect() }
    }));
    if !config.judges_repetition() {
        return;
    }
    let keeps = if config.mode == Mode::Causal { Keeps::Siblings } else { Keeps::One };
    let judged = |read: &Operation<Arc<str>>| !clients.is_of_a_scan(read.id);
    let mut found = repetitions(clients.history(), keeps, judged);
    // Writes without a write ID may legitimately get a second version.
    found.retain(|repetition| clients.has_name(repetition.write.id));
    let excused = found.extract_if(.., |repetition| watch.has_forgotten(&repetition.write));
    stats.shown_again += excused.count() as u64;
    violations.extend(found.into_iter().map(|found| Violation::Repetition(Box::new(found))));
}
