//! Situations that the random faults reach too rarely.

use kvorum_cluster::{Consistency, Mode};
use kvorum_control::NodeChange;
use kvorum_history::quorum::stale_reads;
use kvorum_quorum::Level;

use super::*;
use crate::{Cut, FaultRates, HostSet, Levels, Mix};

/// The node is removed as lost while it runs behind a network partition. The checkers excuse its
/// reads.
#[test]
fn a_removed_running_node_serves_stale_single_replica_reads() {
    let config = SimConfig {
        mode: Mode::Lww,
        consistency: Consistency::Strict,
        levels: Levels { read: Level::One, write: Level::All },
        centres: 1,
        mix: Mix { retries: 0, ..Mix::ORDINARY },
        rough_start: true,
        limits: Limits::default(),
        faults: FaultRates::NONE,
        ticks: 1000,
        ..SimConfig::from_seed(1).with_replication(3, 4)
    };
    let mut world = World::new(config, None);
    world.start_all();
    world.run_to(Duration::from_secs(10));
    let cut =
        Cut { from: HostSet::first(3), to: HostSet::single(3), both_ways: true, reset: false };
    world.env.network.cut(0, cut);
    world.run_to(Duration::from_secs(30));
    world.command(0, NodeChange::Remove { name: "n3".into(), is_forced: false });
    world.run_to(Duration::from_secs(50));

    let report = world.run();
    assert!(report.violations.is_empty(), "{}", report.complaint());
    let stale = stale_reads(&report.history, |_| true);
    assert!(!stale.is_empty(), "{}", report.stats);
    assert!(stale.iter().all(|stale| report.asked[stale.read.id.0] == 3), "{stale:?}");
}
