//! Growth runs in which the operator also makes mistakes: those whose seed is 2 modulo 4.

use kvorum_quorum::Level;
use kvorum_sim::{Levels, Scenario, SimConfig, World, run};

use crate::common::{assert_clean, run_clean};
use crate::seeds::search;

fn configs() -> impl Iterator<Item = SimConfig> {
    (2..).step_by(4).map(|seed| SimConfig::from_seed(seed).with_scenario(Scenario::Growth))
}

#[test]
fn wrong_settings_and_mistyped_commands_cost_no_replica_and_no_write() {
    for config in configs().skip(4).take(6) {
        run_clean(SimConfig { ticks: 20_000, ..config });
    }
}

#[test]
fn mistyped_commands_that_skip_the_safety_check_are_detected() {
    let is_detected = |config: &SimConfig| {
        let report = World::new(config.clone(), None).with_forced_mistakes().run();
        report.violations.iter().any(|violation| violation.kind() == "growth")
    };
    // Simulated clients assert that a quorum keeps its size, which the sabotage would break first.
    let levels = Levels { read: Level::One, write: Level::One };
    let config = search(20, "shows the lost replicas", |index| {
        Some(configs().nth(index as usize)?.with_levels(levels)).filter(is_detected)
    });
    assert_clean(&run(config));
}
