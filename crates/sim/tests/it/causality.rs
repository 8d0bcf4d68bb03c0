//! Runs in a causal keyspace: causality violations are detected, and 1,000 restarts neither lose a
//! write nor let contexts grow without bound.

use core::time::Duration;

use kvorum_cluster::{Consistency, Mode};
use kvorum_quorum::Level;
use kvorum_record::CONTEXT_ENTRIES;
use kvorum_sim::{Clocks, FaultRates, Levels, Mix, Report, Sabotage, SimConfig, run};

use crate::common::{assert_clean, assert_detected, inject, run_clean};
use crate::seeds::search;

/// Asserts that the causality checker detects an injected bug within `seeds` seeds.
fn breaks_causality(seeds: u64, change: impl Fn(SimConfig) -> SimConfig) -> Report {
    assert_detected(seeds, &["causality"], |config| change(config).with_mode(Mode::Causal))
}

#[test]
fn replicas_that_overwrite_siblings_are_detected() {
    breaks_causality(200, inject(Sabotage::Overwrite));
}

#[test]
fn writes_that_do_not_wait_for_w_replicas_are_detected() {
    breaks_causality(200, inject(Sabotage::AckAfterOne));
}

#[test]
fn an_acknowledgement_before_the_log_is_durable_breaks_causality() {
    breaks_causality(200, inject(Sabotage::DurableTooEarly));
}

#[test]
fn a_store_that_forgets_breaks_causality() {
    breaks_causality(200, inject(Sabotage::ForgottenRecords));
}

#[test]
fn levels_that_do_not_overlap_are_detected() {
    // All reads are checked, not only the final ones.
    let report = breaks_causality(200, |config| {
        SimConfig { mix: Mix::ORDINARY, sabotage: Some(Sabotage::AckAfterOne), ..config }
            .with_levels(Levels::QUORUM)
    });
    assert!(report.config.replication > 1);
}

/// Three nodes that crash and restart continuously, losing unsynced data.
fn crash_loop(seed: u64, seconds: u64) -> SimConfig {
    let mean_gap = Duration::from_millis(600);
    SimConfig {
        clients: 3,
        keys: 2,
        mix: Mix { retries: 3, ..Mix::ORDINARY },
        clocks: Clocks { max_skew_ms: 50, max_jump_ms: 0 },
        faults: FaultRates { mean_gap, crash: 40, power_failure: 2, ..FaultRates::NONE },
        ticks: seconds * 1000,
        slow_disks: true,
        rough_start: false,
        ..SimConfig::from_seed(seed)
    }
    .with_mode(Mode::Causal)
    .with_consistency(Consistency::Strict)
    .with_replication(3, 3)
    .with_levels(Levels::QUORUM)
}

/// The prefix rule: a coordinator crashes after its write reached other replicas but not its
/// own WAL, restarts, and writes again. With the old actor id, a context with the later dot
/// erases the earlier write, which a client that read only that node never saw.
#[test]
fn an_actor_that_outlives_its_process_loses_a_write() {
    let levels = Levels { read: Level::One, write: Level::Quorum };
    // Use many keys and sloppy reads, so that neither another write nor a strict read restores
    // the lost write first.
    let config = |seed| {
        let config = crash_loop(seed, 60).with_levels(levels).with_consistency(Consistency::Sloppy);
        let config = SimConfig { clients: 16, keys: 40, ..config };
        SimConfig { sabotage: Some(Sabotage::SameActor), ..config }
    };
    search(100, "loses a write", |seed| {
        run(config(seed)).violations.into_iter().find(|violation| violation.kind() == "causality")
    });
    for seed in 0..5 {
        let healthy = run(SimConfig { sabotage: None, ..config(seed) });
        assert_clean(&healthy);
    }
}

#[test]
fn a_thousand_restarts_lose_nothing_and_contexts_stay_within_their_bound() {
    let report = run_clean(crash_loop(2, 800));
    let stats = &report.stats;
    assert!(stats.crashes >= 1000 && stats.undurable_appends > 500, "{stats}");
    assert!(stats.acknowledged > 3000 && stats.reads > 3000, "{stats}");
    // The context limit and the uniqueness of dots are checked at every append.
    assert!(stats.pruned > 100, "this many incarnations must force context pruning: {stats}");
    assert!(stats.context_entries <= CONTEXT_ENTRIES as u64 + 10, "{stats}");
}
