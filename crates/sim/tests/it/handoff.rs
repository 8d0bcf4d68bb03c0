//! Hinted handoff: hints alone deliver missed writes, even if their holder crashes during delivery.
//! A store that drops hints is detected.

use kvorum_sim::{Report, Sabotage, Scenario, SimConfig, Stats};

use crate::common::{assert_detected, inject, run_clean};

fn scenario(scenario: Scenario) -> impl Iterator<Item = Report> {
    (0..40).map(move |seed| {
        run_clean(SimConfig { ticks: 3000, ..SimConfig::from_seed(seed).with_scenario(scenario) })
    })
}

#[test]
fn a_store_that_forgets_hints_is_detected() {
    let found = assert_detected(10, &["handoff"], |config| {
        inject(Sabotage::HintsForgotten)(config.with_scenario(Scenario::HintedHandoff))
    });
    // With sloppy quorums, dropping hints loses acknowledged writes.
    assert!(found.complaint().contains("--scenario hinted-handoff"), "{}", found.complaint());
    assert_detected(300, &["durability", "causality"], |config| {
        inject(Sabotage::HintsForgotten)(
            config.with_consistency(kvorum_cluster::Consistency::Sloppy),
        )
    });
}

#[test]
fn hints_alone_deliver_missed_writes() {
    let (mut total, mut five) = (Stats::default(), 0);
    for report in scenario(Scenario::HintedHandoff) {
        // The disks are compared before any read.
        five += u64::from(report.config.nodes == 5);
        assert_eq!(
            report.stats.crashes,
            if report.config.nodes == 5 { 2 } else { 1 },
            "{}",
            crate::common::replay(&report)
        );
        total.add(&report.stats);
    }
    assert!(
        five > 8 && total.hints > 2000 && total.acknowledged > 12_000,
        "{five} runs of five nodes; {total}"
    );
}

#[test]
fn hints_survive_a_crash_during_handoff() {
    let mut interrupted = 0;
    for report in scenario(Scenario::InterruptedHandoff) {
        let victims = if report.config.nodes == 5 { 2 } else { 1 };
        interrupted += report.stats.crashes - victims;
    }
    assert!(interrupted > 32, "{interrupted} deliveries were interrupted");
}
