//! Whole runs: correct clusters pass, each sabotage is detected, and seeds are deterministic. Unit
//! tests are next to their modules.

mod background;

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::Mode;
use kvorum_history::{Operation, Outcome};
use kvorum_sim::{
    Clocks, Fault, FaultRates, Levels, Mix, Report, Sabotage, Scenario, SimConfig, Stats, Trouble,
    Violation, run,
};

use crate::common::{
    assert_clean, assert_detected, assert_io_detected, clean_outcome, inject, run_clean,
};

fn all_are_clean(seeds: Range<u64>, simulation: fn(SimConfig) -> SimConfig) {
    let mut total = Stats::default();
    let mut reached = Vec::new();
    for seed in seeds {
        let outcome = clean_outcome(simulation(SimConfig::from_seed(seed)));
        total.add(&outcome.report.stats);
        reached.push(outcome.coverage);
    }
    assert!(reached.iter().any(|coverage| coverage.batches_partly_rejected > 0));
    assert!(reached.iter().any(|coverage| coverage.batches_lost > 0));
    assert!(reached.iter().any(|coverage| coverage.batches_repeated > 0));
    assert!(reached.iter().any(|coverage| coverage.batches_split > 0));
    assert!(reached.iter().any(|coverage| coverage.writes_ahead_of_reads > 0));
    // A clean run is meaningful only with enough writes and enough faults.
    assert!(total.acknowledged > 30_000 && total.reads > 30_000, "{total}");
    assert!(
        total.indeterminate > 5000 && total.rejected > 5000 && total.forwarded > 5000,
        "{total}"
    );
    assert!(total.dropped > 5000 && total.repeated > 1000 && total.unsent > 5000, "{total}");
    assert!(total.retried > 1000 && total.lost_clients > 500, "{total}");
    assert!(total.crashes > 500 && total.cuts > 200 && total.undurable_appends > 500, "{total}");
    assert!(total.power_losses > 300 && total.power_losses + 100 < total.crashes, "{total}");
    assert!(total.flushes > 1000 && total.compactions > 500 && total.torn_bytes > 1000, "{total}");
    assert!(total.failed_starts > 20, "{total}");
    assert!(total.pauses > 100 && total.clock_jumps > 50, "{total}");
    assert!(
        total.failed_saves > 30 && total.failed_loads > 500 && total.failed_logs > 100,
        "{total}"
    );
    assert!(total.lost_disks > 20 && total.restored_disks > 5 && total.pulled > 10, "{total}");
    assert!(total.hints > 1000, "{total}");
    assert_eq!(total.undecided, 0, "{total}");
}

#[test]
fn seeds_0_to_150_have_no_violations() {
    all_are_clean(0..150, SimConfig::standard);
}

/// A run without faults.
fn calm(config: SimConfig) -> SimConfig {
    SimConfig {
        faults: FaultRates::NONE,
        limits: kvorum_node::Limits::default(),
        clocks: Clocks { max_skew_ms: 50, max_jump_ms: 0 },
        mix: Mix::ORDINARY,
        rough_start: false,
        slow_disks: false,
        ..config
    }
}

#[test]
fn a_fault_free_cluster_acknowledges_almost_every_write() {
    for (seed, nodes) in [(1, 1), (2, 2), (3, 3), (4, 5)] {
        let replication = nodes.min(3) as u8;
        let drawn = SimConfig::from_seed(seed)
            .with_replication(replication, nodes)
            .with_levels(Levels::QUORUM);
        let report = run_clean(calm(SimConfig { ticks: 3000, ..drawn }));
        let Stats { acknowledged, indeterminate, rejected, failed_reads, .. } = report.stats;
        assert!(acknowledged > 100, "{}", report.stats);
        // A disk occasionally stalls for longer than a short client timeout.
        assert!((indeterminate + rejected + failed_reads) * 50 <= acknowledged, "{}", report.stats);
    }
}

#[test]
fn a_hundred_nodes_bootstrap_and_serve() {
    // Waiting for a purge is too slow at this size.
    let report = run(calm(SimConfig { ticks: 1000, ..SimConfig::from_seed(3).with_nodes(100) }));
    assert_clean(&report);
    assert!(report.stats.acknowledged > 50, "{}", report.stats);
}

#[test]
fn an_acknowledgement_before_the_log_is_durable_is_detected() {
    assert_detected(500, &["durability"], inject(Sabotage::DurableTooEarly));
}

#[test]
fn an_actor_that_outlives_its_process_is_detected() {
    assert_detected(500, &["tenure"], inject(Sabotage::SameActor));
}

#[test]
fn a_write_started_after_its_deadline_is_detected() {
    assert_detected(500, &["deadline"], inject(Sabotage::DeadlinesStretched));
}

#[test]
fn replicas_that_overwrite_instead_of_merging_are_detected() {
    assert_detected(500, &["durability"], inject(Sabotage::Overwrite));
}

#[test]
fn writes_that_do_not_wait_for_w_replicas_are_detected() {
    assert_detected(500, &["durability"], inject(Sabotage::AckAfterOne));
    assert_detected(500, &["quorum"], inject(Sabotage::AckAfterOne));
}

/// 50 seeds of a scenario.
fn scenario(scenario: Scenario) -> impl Iterator<Item = Report> {
    (0..50).map(move |seed| {
        run_clean(SimConfig { ticks: 4000, ..SimConfig::from_seed(seed).with_scenario(scenario) })
    })
}

#[test]
fn an_unchecked_wrong_clock_is_detected() {
    assert_detected(20, &["durability"], |config| {
        inject(Sabotage::ClockUnchecked)(config.with_scenario(Scenario::ClockBeyondTheBound))
    });
}

#[test]
fn a_network_that_repeats_forwarded_requests_is_detected() {
    // With many nodes, most requests have to be forwarded.
    let broken = inject(Sabotage::RepeatForwards);
    assert_detected(200, &["durability", "quorum", "causality"], |config| {
        broken(config.with_nodes(8))
    });
}

#[test]
fn a_disk_that_is_wiped_at_every_restart_is_detected() {
    assert_detected(500, &["durability"], inject(Sabotage::WipedAtRestart));
}

#[test]
fn a_log_whose_failure_is_hidden_is_detected() {
    assert_detected(500, &["durability"], inject(Sabotage::FailureHidden));
}

#[test]
fn a_disk_that_syncs_no_log_is_detected() {
    assert_detected(500, &["durability", "quorum"], inject(Sabotage::UnsyncedLog));
    // The engine itself detects a gap in the middle of a WAL.
    assert_detected(500, &["engine"], inject(Sabotage::UnsyncedLog));
}

#[test]
fn seeds_are_deterministic_and_distinct() {
    let traced =
        |seed| run_clean(SimConfig { ticks: 3000, traced: true, ..SimConfig::from_seed(seed) });
    let mut digests = Vec::new();
    for seed in 0..8 {
        let (first, second) = (traced(seed), traced(seed));
        assert_eq!(
            (first.digest, first.trace_lines, first.stats),
            (second.digest, second.trace_lines, second.stats),
            "seed {seed}"
        );
        assert_eq!(first.history.operations(), second.history.operations(), "seed {seed}");
        assert!(first.trace_lines > 100, "seed {seed} has {} lines", first.trace_lines);
        digests.push(first.digest);
    }
    digests.sort_unstable();
    digests.dedup();
    assert_eq!(digests.len(), 8, "different seeds must have different digests");
}

#[test]
fn showing_the_trace_or_keeping_its_digest_changes_nothing() {
    let config = SimConfig { ticks: 1000, ..SimConfig::from_seed(7) };
    let lines = std::rc::Rc::new(std::cell::Cell::new(0));
    let counter = std::rc::Rc::clone(&lines);
    let shown = kvorum_sim::World::new(
        config.clone(),
        Some(Box::new(move |_: &str| counter.set(counter.get() + 1))),
    )
    .run();
    let traced = run(SimConfig { traced: true, ..config.clone() });
    let untraced = run(config);
    assert_eq!((shown.digest, lines.get()), (traced.digest, traced.trace_lines));
    assert_eq!((untraced.stats, untraced.trace_lines), (traced.stats, 0));
}

#[test]
fn a_bad_run_shrinks_to_a_short_one_with_few_faults() {
    // Skip the first seeds, whose violations occur too late to reproduce in half the time.
    let inject_wipes = inject(Sabotage::WipedAtRestart);
    let found = assert_detected(500, &["durability"], |config| {
        inject_wipes(SimConfig::from_seed(config.seed + 6))
    });
    let (before, faults, kind) =
        (found.config.ticks, found.schedule.len(), found.violations[0].kind());
    let shrunk = found.config.clone().run(None).shrink(100).report;
    assert!(shrunk.violations.iter().any(|violation| violation.kind() == kind));
    assert!(
        shrunk.config.ticks < before / 2 && shrunk.schedule.len() < faults,
        "{}",
        shrunk.complaint()
    );
    let again = run(shrunk.config.clone());
    assert_eq!(again.stats, shrunk.stats, "the shrunk run must be reproducible");
}

#[test]
fn a_complaint_has_the_replay_command_and_the_faults() {
    let config = SimConfig { ticks: 77, ..SimConfig::from_seed(3) };
    let replay = |config: &SimConfig| config.clone().standard().replay();
    assert_eq!(replay(&config), "cargo run -p kvorum-sim -- --seed 3 --ticks 77 --trace");
    assert_eq!(replay(&SimConfig::from_seed(3)), "cargo run -p kvorum-sim -- --seed 3 --trace");
    let some =
        SimConfig { only_faults: Some(vec![1, 5]), sabotage: Some(Sabotage::SameActor), ..config };
    let replay = "cargo run -p kvorum-sim -- --seed 3 --ticks 77 --only-faults=1,5 --sabotage \
                  same-actor --no-gc --no-gray-faults --trace";
    assert_eq!(some.replay(), replay);
    let wiped =
        |seed| SimConfig { sabotage: Some(Sabotage::WipedAtRestart), ..SimConfig::from_seed(seed) };
    let report = (0..50).map(|seed| run(wiped(seed))).find(|report| !report.violations.is_empty());
    let complaint = report.expect("wiped disks lose writes").complaint();
    assert!(
        complaint.contains("replay with: cargo run") && complaint.contains("fault   0"),
        "{complaint}"
    );
    assert!(complaint.contains("was sent to n"), "{complaint}");
}

#[test]
fn paused_processes_handle_events_in_order() {
    // Pauses overlap here, and some last until the healing phase. A shard that received an old view
    // after a new one would never serve again.
    let faults = FaultRates {
        mean_gap: Duration::from_millis(100),
        pause: 20,
        crash: 3,
        ..FaultRates::NONE
    };
    for seed in 0..20 {
        let drawn = SimConfig::from_seed(seed)
            .with_nodes(3)
            .with_replication(3, 3)
            .with_levels(Levels::QUORUM);
        let report = run_clean(SimConfig { ticks: 3000, ..SimConfig { faults, ..calm(drawn) } });
        assert!(report.stats.pauses > 5, "{}", report.stats);
    }
}

#[test]
fn faults_end_and_the_cluster_heals_even_after_a_rough_start() {
    let faults = FaultRates { mean_gap: Duration::from_millis(200), ..FaultRates::ORDINARY };
    for seed in 0..20 {
        run_clean(SimConfig {
            rough_start: true,
            faults,
            ticks: 3000,
            ..SimConfig::from_seed(seed)
        });
    }
}

#[test]
fn ignored_limits_are_detected() {
    let mut outgrown = BTreeSet::new();
    for seed in 0..300 {
        let report =
            run(inject(Sabotage::Unlimited)(SimConfig::from_seed(seed).with_mode(Mode::Lww)));
        outgrown.extend(report.violations.into_iter().filter_map(|violation| match violation {
            Violation::Unbounded(exceeded) => Some(exceeded.what),
            _ => None,
        }));
        if outgrown.len() == 2 {
            break;
        }
    }
    assert_eq!(outgrown, BTreeSet::from(["operations", "undurable bytes"]));
}

/// Here no checkpoint makes up for a missed hint or read repair.
#[test]
fn seeds_250_to_400_have_no_violations_without_garbage_collection() {
    all_are_clean(250..400, |config| config);
}

#[test]
fn clocks_at_the_skew_bound_cause_no_violations() {
    let mut total = Stats::default();
    for report in scenario(Scenario::ClocksAtTheBound) {
        total.add(&report.stats);
    }
    assert!(total.acknowledged > 2500 && total.crashes > 25, "{total}");
}

#[test]
fn a_node_beyond_the_skew_bound_stops_coordinating_writes() {
    let (mut refused, mut acknowledged) = (0, 0);
    for report in scenario(Scenario::ClockBeyondTheBound) {
        // This includes that the node coordinates again once its clock is corrected: the final
        // writes go through all nodes.
        let leaps = |trouble: &&Trouble| matches!(trouble.fault, Fault::ClockJump { .. });
        let Some(leap) = report.schedule.iter().find(leaps) else {
            panic!("no clock jumps: {}", crate::common::replay(&report))
        };
        // A request sent at the very end may arrive after the clock is corrected.
        let until = leap.at + leap.lasts - Duration::from_millis(100);
        let from = leap.at + Duration::from_millis(600);
        let meanwhile = |operation: &&Operation<Arc<str>>| {
            let at = Duration::from_nanos(operation.invoked.0);
            operation.is_write() && (from..until).contains(&at)
        };
        for write in report.history.operations().iter().filter(meanwhile) {
            let (is_done, beyond) =
                (matches!(write.outcome, Outcome::Written { .. }), report.asked[write.id.0] == 1);
            // A bulk write may wait in its queue until the clock is corrected.
            let has_outlasted = write
                .completed
                .is_some_and(|at| Duration::from_nanos(at.0) >= leap.at + leap.lasts);
            // In a larger cluster, the node forwards writes of keys that it does not replicate.
            assert!(
                !(is_done && beyond) || has_outlasted || report.config.nodes > 3,
                "{write}: {}",
                crate::common::replay(&report)
            );
            acknowledged += usize::from(is_done && !beyond);
            refused += usize::from(!is_done && beyond);
        }
    }
    assert!(
        refused > 250 && acknowledged > 1250,
        "{refused} rejected, {acknowledged} acknowledged elsewhere"
    );
}

#[test]
fn a_double_counted_acknowledgement_is_detected() {
    // A short run leaves less time for repair to restore the lost copy.
    assert_detected(500, &["durability"], |config| {
        inject(Sabotage::CountTwice)(SimConfig { ticks: 1500, ..config })
    });
}

#[test]
fn a_batch_response_that_acknowledges_its_exceptions_is_detected() {
    assert_io_detected(Sabotage::ExceptionsAcknowledged, &["quorum"], SimConfig::from_seed);
}

#[test]
fn a_store_that_drops_durable_records_is_detected() {
    assert_detected(500, &["durability"], inject(Sabotage::ForgottenRecords));
    assert_detected(500, &["convergence"], inject(Sabotage::ForgottenRecords));
}

#[test]
fn a_register_that_forgets_is_not_linearizable() {
    assert_detected(500, &["linearizability"], inject(Sabotage::DurableTooEarly));
}
