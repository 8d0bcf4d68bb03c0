//! Which conditions are health problems, and why rebalancing is reported as stuck.

mod outages;

use kvorum_cluster::PullProgress;

use super::super::*;
use super::bench::*;
use super::layout_requests::fill;

fn problems(bench: &mut Bench) -> Vec<(&'static str, String)> {
    let problems = bench.at(1).control.health().problems.into_iter();
    problems.map(|it| (it.kind.name(), it.node.unwrap_or_default())).collect()
}

#[track_caller]
fn assert_stuck(bench: &mut Bench, node: Option<&str>, cause: &str) {
    let mut stalls = bench.at(1).control.health().problems;
    stalls.retain(|it| it.kind == ProblemKind::RebalanceStuck);
    let stall = stalls.iter().find(|it| it.node.as_deref() == node && it.message.contains(cause));
    let stall = stall.unwrap_or_else(|| panic!("{stalls:#?}"));
    let now = bench.elapsed;
    assert!(bench.at(1).control.status(now).warnings.contains(&stall.message));
}

fn change(bench: &mut Bench, change: NodeChange) {
    let ticket = bench.at(1).outcomes.len() as u64 + 1;
    bench.input(1, ControlInput::propose(ticket, ClusterChange::Layout(change.into()), seconds(5)));
    bench.run(seconds(2));
    bench.at(1).outcomes[&ticket].clone().unwrap();
}

fn add_n4(bench: &mut Bench) {
    bench.start(new_node(4));
    bench.run(seconds(3));
    assert_eq!(problems(bench), [], "a node may wait for `node add`");
    change(bench, NodeChange::Add { name: "n4".into(), weight: None });
}

/// A cluster of three that n4 is joining.
fn joining() -> Bench {
    let mut bench = bootstrapped();
    add_n4(&mut bench);
    assert!(bench.at(1).control.health().moves > 0);
    assert_eq!(problems(&mut bench), []);
    bench
}

/// A cluster of four that n4 is leaving.
fn leaving() -> Bench {
    let mut bench = joining();
    fill(&mut bench, 4);
    change(&mut bench, NodeChange::Leave { names: vec!["n4".into()], is_forced: false });
    assert_eq!(problems(&mut bench), []);
    bench
}

#[test]
fn a_dead_participant_is_named_with_its_role() {
    for (mut bench, n, cause) in [
        (joining(), 4, "n4 must receive data, but n4 is down; start it, or run `kvctl node remove"),
        (joining(), 2, "n2 must send data, but n2 is down"),
        (leaving(), 4, "n4 must hand off its data, but n4 is down"),
    ] {
        let process = bench.kill(n);
        bench.run(seconds(8));
        assert_stuck(&mut bench, Some(&format!("n{n}")), cause);
        bench.resume(n, process);
        bench.run(seconds(5));
        assert_eq!(problems(&mut bench), []);
    }
}

#[test]
fn a_full_disk_blocks_only_a_receiver_and_a_failed_store_also_a_source() {
    let mut bench = joining();
    bench.input(2, ControlInput::DiskLow(true));
    bench.run(seconds(3));
    assert_eq!(problems(&mut bench), [("disk_full", "n2".into())]);
    bench.input(4, ControlInput::DiskLow(true));
    bench.input(3, ControlInput::from(Report::StoreFailed(StoreError::Io("broken".into()))));
    bench.run(seconds(3));
    assert_stuck(&mut bench, Some("n4"), "the disk of n4 is almost full; free some space");
    assert_stuck(&mut bench, Some("n3"), "the store of n3 has failed");
}

#[test]
fn moves_need_a_majority_of_voters() {
    let mut bench = joining();
    bench.kill(2);
    bench.kill(3);
    bench.run(seconds(8));
    assert_stuck(&mut bench, None, "no majority of voters: 2 of 3 voters must agree");
}

#[test]
fn a_member_that_does_not_adopt_the_move_blocks_it() {
    let mut bench = bootstrapped();
    bench.at(3).hold_saves = true;
    add_n4(&mut bench);
    bench.run(seconds(15));
    assert_stuck(&mut bench, Some("n3"), "does not adopt the cluster state");
}

#[test]
fn a_slow_transfer_is_healthy_and_a_motionless_one_is_stuck() {
    let mut bench = joining();
    let report = |bench: &mut Bench, bytes| {
        let progress = PullProgress { pulled: 0, of: 3, bytes };
        let report = Report::Pull { shard: ShardIndex(0), progress, filled: Vec::new() };
        bench.input(4, ControlInput::from(report));
        bench.run(seconds(5));
    };
    for bytes in 1..20 {
        report(&mut bench, bytes);
        assert_eq!(problems(&mut bench), []);
    }
    (0..8).for_each(|_| report(&mut bench, 20));
    assert_stuck(&mut bench, Some("n4"), "no progress for over 30 s");
    report(&mut bench, 21);
    assert_eq!(problems(&mut bench), []);
}

#[test]
fn hints_that_a_leaver_cannot_deliver_are_reported() {
    let mut bench = leaving();
    let queue = HintQueue { target: NodeId(2), count: 1, bytes: 9, owed: 1, oldest_unix_ms: WALL };
    let hints = |queues| ControlInput::from(Report::Hints { shard: ShardIndex(0), queues });
    bench.input(4, hints(vec![queue]));
    (1..=3).for_each(|n| fill(&mut bench, n));
    assert_eq!(bench.at(1).control.health().moves, 0);
    bench.run(seconds(40));
    assert_stuck(&mut bench, Some("n4"), "has delivered no hints");
    let process = bench.kill(2);
    bench.run(seconds(8));
    assert_stuck(&mut bench, Some("n2"), "n4 must deliver hints to n2 before it leaves");
    bench.resume(2, process);
    bench.input(4, hints(Vec::new()));
    bench.run(seconds(5));
    assert_eq!(problems(&mut bench), [], "a decommissioned node may keep running");
    assert_eq!(bench.at(1).control.health().nodes_up, 3, "and is not counted");
}

#[test]
fn a_removed_node_is_a_problem_until_its_replicas_are_rebuilt() {
    let mut bench = joining();
    fill(&mut bench, 4);
    bench.kill(4);
    bench.run(seconds(8));
    assert_eq!(problems(&mut bench), [("node_down", "n4".into())]);
    change(&mut bench, NodeChange::Remove { name: "n4".into(), is_forced: false });
    assert_eq!(problems(&mut bench), [("under_replicated", "n4".into())]);
    (1..=3).for_each(|n| fill(&mut bench, n));
    assert_eq!(problems(&mut bench), []);
}

#[test]
fn a_node_in_a_data_centre_without_replicas_is_a_problem() {
    let mut bench = Bench::default();
    let mut first = founder(1, 2);
    first.founding.as_mut().unwrap().plan.replication = "dc=1".parse().unwrap();
    bench.start(first);
    bench.start(ControlConfig { meta: MemberMeta { dc: "rome".into(), ..meta(2) }, ..new_node(2) });
    bench.run(seconds(5));
    assert_eq!(problems(&mut bench), [("unused_node", "n2".into())]);
}

fn warnings(bench: &mut Bench) -> String {
    let now = bench.elapsed;
    bench.at(1).control.status(now).warnings.join("\n")
}

fn in_rome(n: u64) -> ControlConfig {
    ControlConfig { meta: MemberMeta { dc: "rome".into(), ..meta(n) }, ..new_node(n) }
}

#[test]
fn an_initial_node_alone_in_its_data_centre_is_named_with_the_fix() {
    let mut bench = Bench::default();
    bench.start(founder(1, 3));
    bench.start(new_node(2));
    bench.start(in_rome(3));
    bench.run(seconds(5));
    let fix = "`kvctl node set n3 --dc dc --force`";
    let problems = bench.at(1).control.health().problems;
    assert!(problems.iter().any(|it| it.message.contains(fix)), "{problems:#?}");
    assert!(warnings(&mut bench).contains(fix));
}

#[test]
fn adding_a_manual_node_is_not_suggested_without_naming_its_unknown_data_centre() {
    let mut bench = bootstrapped();
    bench.start(in_rome(4));
    bench.run(seconds(3));
    let warnings = warnings(&mut bench);
    assert!(warnings.contains("the cluster has no data centre rome"), "{warnings}");
}

#[test]
fn health_reports_why_there_is_no_layout() {
    let mut bench = Bench::default();
    let mut first = founder(1, 1);
    first.founding.as_mut().unwrap().plan.replication = "cd=1".parse().unwrap();
    bench.start(first);
    bench.run(seconds(5));
    let problems = bench.at(1).control.health().problems;
    assert!(problems[0].message.contains("replication factors"), "{problems:#?}");
}

#[test]
fn a_shared_client_address_is_a_warning_and_a_shared_peer_address_a_problem() {
    let mut bench = bootstrapped();
    let copied = MemberMeta { client: meta(2).client, ..meta(4) };
    bench.start(ControlConfig { meta: copied, ..new_node(4) });
    bench.run(seconds(3));
    assert!(warnings(&mut bench).contains("n2 and n4 advertise the same client address host2:2"));
    assert_eq!(problems(&mut bench), [], "the address may be a load balancer's");

    bench.start(ControlConfig { peer: address(3), ..new_node(5) });
    let is_reported = (0..50).any(|_| {
        bench.run(core::time::Duration::from_millis(100));
        problems(&mut bench).iter().any(|(kind, _)| *kind == "duplicate_address")
    });
    assert!(is_reported);
    assert!(warnings(&mut bench).contains("n3 and n5 advertise the same peer address host3:1"));
}

#[test]
fn lost_quorums_come_before_their_causes() {
    let first_problem = |bench: &mut Bench| {
        bench.run(seconds(8));
        bench.at(1).control.health().problems.remove(0).message
    };
    let mut bench = bootstrapped();
    bench.kill(3);
    assert_eq!(first_problem(&mut bench), "n3 is down");
    let impact = |of| {
        format!(
            "8 of 8 partitions have no quorum for {of} in keyspace `default`, because of n2, n3"
        )
    };
    bench.input(2, ControlInput::DiskLow(true));
    assert_eq!(first_problem(&mut bench), impact("writes"));
    bench.kill(2);
    assert_eq!(first_problem(&mut bench), impact("reads or writes"));
}

#[test]
fn a_divergence_is_new_once_and_a_problem_on_every_node_until_it_is_gone() {
    use kvorum_cluster::DEFAULT_KEYSPACE;
    use kvorum_record::StoredKey;

    let mut bench = bootstrapped();
    let first = StoredKey::new(DEFAULT_KEYSPACE, PartitionId(3), b"private");
    let with = |peer| Divergence { peer: NodeId(peer), keys: 2, first: first.clone() };
    let report = VerifyReport { divergences: vec![with(2), with(3)], ..VerifyReport::default() };
    assert_eq!(bench.at(1).control.handle_verify_report(report.clone()), report.divergences);
    assert!(bench.at(1).control.handle_verify_report(report).is_empty());
    bench.run(seconds(3));
    for n in 1..=3 {
        let problem = bench.at(n).control.health().problems.pop().unwrap();
        assert_eq!(problem.kind, ProblemKind::Diverged);
        assert!(problem.message.starts_with("n1 has diverged from other replicas in 2 keys"));
        assert!(!problem.message.contains("private"));
    }
    bench.at(1).control.handle_verify_report(VerifyReport::default());
    bench.run(seconds(8));
    let problems = bench.at(2).control.health().problems;
    assert!(problems.iter().all(|problem| problem.kind != ProblemKind::Diverged));
}
