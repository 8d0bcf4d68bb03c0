//! The switch to the safe defaults, and partitions that have lost every copy.

use kvorum_cluster::{
    Consistency, KeyspaceChange, KeyspaceOptions, PullProgress, SAFE_DEFAULTS_PROTOCOL,
};
use kvorum_quorum::Level;

use super::super::*;
use super::bench::*;

const NEW: u32 = SAFE_DEFAULTS_PROTOCOL;
const OLD: u32 = NEW - 1;

fn supporting(protocol: u32, config: ControlConfig) -> ControlConfig {
    ControlConfig { protocols: kvorum_cluster::OLDEST_PROTOCOL..=protocol, ..config }
}

/// Nodes in these data centres. With `all_are_seeds`, they bootstrap the cluster together.
fn cluster(protocol: u32, centres: &[&str], all_are_seeds: bool) -> Bench {
    let mut bench = Bench::default();
    let count = centres.len() as u32;
    for (n, dc) in (1..).zip(centres) {
        let mut config = if n == 1 { founder(n, count) } else { new_node(n) };
        if all_are_seeds {
            config.seeds = (1..=count.into()).map(address).collect();
            config.founding = Some(founding(n, count));
        }
        config.meta.dc = (*dc).into();
        bench.start(supporting(protocol, config));
    }
    bench.run(seconds(8));
    bench
}

fn upgrade(bench: &mut Bench, n: u64) {
    let left = bench.kill(n);
    bench.start(supporting(NEW, again(n, &left)));
    bench.run(seconds(8));
}

fn alter(bench: &mut Bench, ticket: u64, options: KeyspaceOptions) -> Result<(), String> {
    let change = KeyspaceChange::Alter { name: "default".into(), options };
    bench.change_keyspaces(1, ticket, change);
    bench.run(seconds(8));
    bench.at(1).outcomes[&ticket].clone().map(drop).map_err(|error| error.message)
}

fn warnings(bench: &mut Bench) -> String {
    let now = bench.elapsed;
    bench.at(1).control.status(now).warnings.join("\n")
}

#[test]
fn a_new_cluster_in_two_centres_never_serves_with_the_old_defaults() {
    for all_are_seeds in [false, true] {
        let mut bench = cluster(NEW, &["paris", "paris", "rome"], all_are_seeds);
        for n in 1..=3 {
            assert!(bench.at(n).control.is_ready());
            for view in bench.at(n).views.iter().filter(|view| view.layout.is_some()) {
                assert_eq!(view.default_level(), Level::Quorum);
                assert_eq!(view.default_consistency(), None);
            }
        }
    }
}

#[test]
fn with_two_centres_the_switch_waits_until_each_keyspace_names_its_levels() {
    let mut bench = cluster(OLD, &["paris", "paris", "rome"], false);
    for n in 1..=3 {
        upgrade(&mut bench, n);
    }
    assert_eq!(bench.at(1).view().default_level(), Level::LocalQuorum);
    let command = "`kvctl keyspace alter default -r local_quorum -w local_quorum`";
    assert!(warnings(&mut bench).contains(command));
    // The switch has not begun, so a rollback is still possible.
    bench.hold_upgrade(1, true).unwrap();
    bench.hold_upgrade(1, false).unwrap();

    let local = Some(Some(Level::LocalQuorum));
    alter(&mut bench, 1, KeyspaceOptions { read: local, ..KeyspaceOptions::default() }).unwrap();
    assert_eq!(bench.at(1).control.protocol(), Some(OLD));
    assert!(warnings(&mut bench).contains("`kvctl keyspace alter default -w local_quorum`"));
    alter(&mut bench, 2, KeyspaceOptions { write: local, ..KeyspaceOptions::default() }).unwrap();
    assert_eq!(bench.at(3).control.protocol(), Some(NEW));
    assert_eq!(bench.at(3).view().default_level(), Level::Quorum);
}

#[test]
fn sloppy_quorums_can_be_confirmed_once_no_older_node_could_forget_that() {
    let mut bench = cluster(OLD, &["dc"; 4], false);
    upgrade(&mut bench, 1);
    bench.hold_upgrade(1, true).unwrap();
    assert!(warnings(&mut bench).contains("count no fallback nodes: `default`"));
    let sloppy =
        KeyspaceOptions { consistency: Some(Some(Consistency::Sloppy)), ..Default::default() };
    assert!(alter(&mut bench, 1, sloppy).unwrap_err().contains("upgrade all nodes"));
    for n in 2..=4 {
        upgrade(&mut bench, n);
    }
    assert_eq!(bench.at(1).view().default_consistency(), Some(Consistency::Sloppy));
    alter(&mut bench, 2, sloppy).unwrap();
    assert_eq!(bench.at(1).control.protocol(), Some(OLD));
    assert!(!warnings(&mut bench).contains("fallback"));
}

#[test]
fn a_keyspace_can_be_protected_only_after_the_switch() {
    let mut bench = cluster(OLD, &["dc"; 3], false);
    let protect = KeyspaceOptions { is_protected: Some(true), ..KeyspaceOptions::default() };
    upgrade(&mut bench, 1);
    assert!(alter(&mut bench, 1, protect).unwrap_err().contains("finish the upgrade"));
    for n in 2..=3 {
        upgrade(&mut bench, n);
    }
    alter(&mut bench, 2, protect).unwrap();
}

/// Restarts a node with a possible loss, which is that of its whole store if it `is_blank`.
fn lose_data(bench: &mut Bench, n: u64, is_blank: bool) {
    let left = bench.kill(n);
    let in_doubt = Some("it has lost data".into());
    bench.start(supporting(NEW, ControlConfig { in_doubt, is_blank, ..again(n, &left) }));
    bench.run(seconds(8));
}

/// Reports that all partitions are resynced, and returns whether that ends the node's recovery.
fn can_resync(bench: &mut Bench, n: u64) -> bool {
    let layout = bench.at(n).view().layout.clone().unwrap();
    let filled = layout.silent(NodeId(n)).collect();
    let progress = PullProgress { pulled: 1, of: 1, bytes: 0 };
    bench.input(n, ControlInput::from(Report::Pull { shard: ShardIndex(0), progress, filled }));
    bench.run(seconds(3));
    !bench.at(n).control.figures().in_doubt
}

fn reports_loss(bench: &mut Bench) -> bool {
    let problems = bench.at(1).control.health().problems;
    problems.iter().any(|problem| problem.kind == ProblemKind::DataLost)
}

fn without_any_copy(nodes: u64) -> Bench {
    let mut bench = cluster(NEW, &vec!["dc"; nodes as usize], false);
    for n in 1..=nodes {
        assert!(!reports_loss(&mut bench));
        lose_data(&mut bench, n, true);
    }
    assert!(reports_loss(&mut bench));
    assert!(!can_resync(&mut bench, 1));
    bench
}

#[test]
fn partitions_without_any_copy_wait_until_the_loss_is_accepted() {
    for nodes in [1, 3] {
        let mut bench = without_any_copy(nodes);
        bench.change_layout(1, 1, LayoutRequest::accept_data_loss());
        bench.run(seconds(3));
        assert!(!reports_loss(&mut bench));
        assert!(can_resync(&mut bench, 1));
    }
}

#[test]
fn partitions_without_any_copy_resync_once_a_disk_returns() {
    for nodes in [1, 3] {
        let mut bench = without_any_copy(nodes);
        // Nothing else tells this process that its node has run on another disk.
        let left = bench.kill(nodes);
        bench.start(supporting(NEW, again(nodes, &left)));
        bench.run(seconds(8));
        assert!(!reports_loss(&mut bench));
        assert!(can_resync(&mut bench, 1));
    }
}

#[test]
fn a_crash_of_a_blank_node_is_not_the_return_of_its_disk() {
    let mut bench = without_any_copy(3);
    lose_data(&mut bench, 2, true);
    assert!(reports_loss(&mut bench));
}

#[test]
fn replicas_that_have_lost_only_recent_writes_resync_from_each_other() {
    let mut bench = cluster(NEW, &["dc"; 3], false);
    for n in 1..=3 {
        lose_data(&mut bench, n, n != 3);
    }
    assert!(!reports_loss(&mut bench));
    assert!(can_resync(&mut bench, 1));
}
