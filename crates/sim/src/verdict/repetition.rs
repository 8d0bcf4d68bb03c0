//! Checks that writes retried by write id take effect at most once.

use std::sync::Arc;

use kvorum_cluster::Mode;
use kvorum_history::repetition::{Keeps, repetitions};
use kvorum_history::{OpId, Operation};

use super::Violation;
use crate::client::Clients;
use crate::config::SimConfig;
use crate::report::Stats;
use crate::verdict::watch::Watch;

/// Uses all reads except scans, which do no read repair.
pub(crate) fn check_repetition(
    config: &SimConfig,
    clients: &Clients,
    watch: &Watch,
    stats: &mut Stats,
    violations: &mut Vec<Violation>,
) {
    let is_retryable = |(write, _): &(usize, _)| clients.is_retryable(OpId(*write));
    violations.extend(watch.minted_again().filter(is_retryable).map(|(write, dots)| {
        Violation::MintedAgain { write: OpId(write), versions: dots.iter().copied().collect() }
    }));
    if !config.checks_repetition() {
        return;
    }
    let keeps = if config.mode == Mode::Causal { Keeps::Siblings } else { Keeps::One };
    let judged = |read: &Operation<Arc<str>>| !clients.is_from_scan(read.id);
    let mut found = repetitions(clients.history(), keeps, judged);
    // Writes without a write id may legitimately get a second version.
    found.retain(|repetition| clients.is_retryable(repetition.write.id));
    let excused = found.extract_if(.., |repetition| watch.was_pruned(&repetition.write));
    stats.shown_again += excused.count() as u64;
    violations.extend(found.into_iter().map(|found| Violation::Repetition(Box::new(found))));
}
