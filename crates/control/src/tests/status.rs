//! Tests of the status and warnings shown to operators.

use kvorum_cluster::Mode;
use kvorum_ring::Placement;

use super::super::*;
use super::bench::*;

#[test]
fn before_there_is_a_layout_members_are_joining() {
    let mut bench = Bench::default();
    bench.start(founder(1, 3));
    bench.start(new_node(2));
    bench.run(seconds(3));
    let now = bench.elapsed;
    let status = bench.at(1).control.status(now);
    assert_eq!((status.cluster, status.epoch, status.partitions), (Some(CLUSTER), 0, 0));
    let members: Vec<_> =
        status.members.iter().map(|member| (member.name.as_str(), member.state)).collect();
    assert_eq!(members, [("n1", MemberState::Joining), ("n2", MemberState::Joining)]);
    assert_eq!(
        status.warnings,
        ["not ready: the cluster is still bootstrapping: 2 of 3 nodes are present"]
    );
}

#[test]
fn a_member_that_does_not_adopt_the_state_is_named() {
    let mut bench = bootstrapped();
    bench.at(3).hold_saves = true;
    let change = KeyspaceChange::create("new", Mode::Lww, Placement::Key);
    bench.input(1, ControlInput::propose(1, ClusterChange::Keyspace(change), seconds(5)));
    let is_named = |bench: &mut Bench| {
        let now = bench.elapsed;
        let warnings = bench.at(1).control.status(now).warnings;
        warnings.iter().any(|it| it.starts_with("n3 is up but has not adopted"))
    };
    bench.run(seconds(5));
    assert!(!is_named(&mut bench), "a short delay is tolerated");
    bench.run(seconds(10));
    assert!(is_named(&mut bench));
    bench.at(3).hold_saves = false;
    bench.finish_saves(3);
    bench.run(seconds(5));
    assert!(!is_named(&mut bench));
}

#[test]
fn members_are_shown_with_their_metadata() {
    let mut bench = bootstrapped();
    bench.input(2, ControlInput::StoreSize(4711));
    bench.run(seconds(3));
    let now = bench.elapsed;
    let status = bench.at(1).control.status(now);
    assert_eq!((status.epoch, status.partitions), (1, 8));
    assert_eq!(status.warnings, [""; 0]);
    let second = &status.members[1];
    assert_eq!((second.name.as_str(), second.id, second.weight), ("n2", NodeId(2), 1));
    assert_eq!((&*second.peer, &*second.client), ("host2:1", "host2:2"));
    assert_eq!((second.dc.as_str(), second.rack.as_str()), ("dc", "rack"));
    assert_eq!((second.partitions, second.bytes), (8, 4711));
    assert_eq!(
        (second.state, second.state.to_string()),
        (MemberState::Detected(State::Up), "up".to_owned())
    );
    assert!(second.heartbeat_age.is_some_and(|age| age < seconds(2)));
}

#[test]
fn too_few_replicas_and_members_without_a_share_are_warned_of() {
    let mut bench = Bench::default();
    bench.start(founder(1, 2));
    bench.start(new_node(2));
    bench.run(seconds(5));
    bench.start(new_node(3));
    bench.run(seconds(5));
    let now = bench.elapsed;
    let warnings = bench.at(2).control.status(now).warnings;
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings[0].contains("have only 2 of 3 replicas (the replication factor)"),
        "{warnings:?}"
    );
    assert!(warnings[1].contains("n3 holds no data"), "{warnings:?}");
}

#[test]
fn a_node_whose_store_failed_reports_that_it_is_not_ready() {
    let mut bench = bootstrapped();
    let error = StoreError::Io("no space left".to_owned());
    bench.input(1, ControlInput::from(Report::StoreFailed(error.clone())));
    assert_eq!(bench.at(1).notes(), [Note::StoreFailed { error }]);
    let control = &bench.at(1).control;
    assert_eq!((control.is_ready(), control.is_serving(), control.epoch()), (false, false, 1));
    let warnings = control.status(seconds(0)).warnings;
    assert!(
        warnings[0].contains("n1 serves no data: the store failed: no space left"),
        "{warnings:?}"
    );
    let why = control.not_ready_because().unwrap();
    assert!(why.contains("store has failed: no space left"), "{why}");
    assert!(bench.at(2).control.is_ready());
    assert_eq!(bench.at(2).control.not_ready_because(), None);
}

#[test]
fn a_fenced_node_does_not_blame_its_store() {
    let mut bench = bootstrapped();
    let duplicate = new_node(4);
    bench.start(ControlConfig {
        meta: MemberMeta { name: "n2".into(), ..duplicate.meta.clone() },
        ..duplicate
    });
    bench.run(seconds(3));
    let control = &bench.at(4).control;
    assert!(control.epoch() > 0 && !control.is_ready());
    let why = control.not_ready_because().unwrap();
    assert!(why.contains("name belongs to another member") && !why.contains("store"), "{why}");
}

#[test]
fn clock_drift_is_logged_once_a_second() {
    let mut bench = bootstrapped();
    for _ in 0..100 {
        bench.input(1, ControlInput::from(Report::ClockDrift { from: NodeId(3), ahead_ms: 700 }));
    }
    let drift = Note::ClockDrift { name: "n3".into(), ahead_ms: 700 };
    assert_eq!(bench.at(1).notes(), core::slice::from_ref(&drift));
    bench.run(seconds(1));
    bench.input(1, ControlInput::from(Report::ClockDrift { from: NodeId(3), ahead_ms: 700 }));
    assert!(bench.at(1).notes().contains(&drift));
}

#[test]
fn a_name_conflict_is_logged_despite_foreign_messages() {
    let mut bench = bootstrapped();
    let duplicate = new_node(4);
    bench.start(ControlConfig {
        meta: MemberMeta { name: "n2".into(), ..duplicate.meta.clone() },
        ..duplicate
    });
    let mut reported = 0;
    for _ in 0..100 {
        bench.run(Duration::from_millis(100));
        bench.deliver(
            4,
            66,
            Some(ClusterId(0xbad)),
            ControlBody::FetchCluster { have: ClusterVersion::default() },
        );
        let taken = Note::NameTaken { name: "n2".into(), by: NodeId(2), address: address(2) };
        reported += bench.at(4).notes().iter().filter(|note| **note == taken).count();
    }
    assert!((2..=3).contains(&reported), "expected a warning every 5 s, got {reported} in 10 s");
    assert!(
        !bench.at(2).notes().iter().any(|note| matches!(note, Note::NameTaken { .. })),
        "the name's owner logs no warning"
    );
}

#[test]
fn low_disk_space_is_reported_by_other_nodes_until_it_ends() {
    let mut bench = bootstrapped();
    for is_low in [true, false] {
        bench.input(2, ControlInput::DiskLow(is_low));
        bench.run(seconds(3));
        let now = bench.elapsed;
        let status = bench.at(1).control.status(now);
        let low: Vec<bool> = status.members.iter().map(|member| member.disk_low).collect();
        assert_eq!(low, [false, is_low, false]);
        let reported = status
            .warnings
            .iter()
            .any(|warning| warning.starts_with("n2: its disk is almost full"));
        assert_eq!(reported, is_low, "{:?}", status.warnings);
        assert!(bench.at(2).control.is_ready(), "reads are served");
    }
}

#[test]
fn a_failed_store_is_reported_by_other_nodes() {
    let mut bench = bootstrapped();
    let failed = kvorum_cluster::StoreError::Io("no such device".into());
    bench.input(3, ControlInput::from(kvorum_cluster::Report::StoreFailed(failed)));
    bench.run(seconds(2));
    let now = bench.elapsed;
    let status = bench.at(1).control.status(now);
    let member = status.members.iter().find(|member| member.name == "n3").unwrap();
    assert!(member.store_failed);
    let is_reported =
        |warning: &String| warning.contains("n3 serves no data: its store has failed");
    assert!(status.warnings.iter().any(is_reported), "{:?}", status.warnings);
    let lost = NodeChange::Remove { name: "n3".into(), is_forced: false };
    let rejected = bench.at(1).control.plan_layout(&lost.clone().into()).unwrap_err().message;
    assert!(rejected.contains("stop it"), "{rejected}");
}

#[test]
fn verification_is_summed_over_shards_and_gossiped_at_a_limited_rate() {
    let mut bench = bootstrapped();
    let report = |shard: u16, due, since_ms| VerifyReport {
        shard: ShardIndex(shard),
        partitions: 4,
        due,
        oldest: Some((PartitionId(shard), since_ms)),
        ..VerifyReport::default()
    };
    let seen_by = |bench: &mut Bench, n| bench.at(n).control.verify_status().members[&NodeId(1)];
    bench.at(1).control.handle_verify_report(report(0, 1, 900));
    bench.at(1).control.handle_verify_report(report(1, 2, 800));
    bench.run(seconds(2));
    bench.at(1).control.handle_verify_report(report(1, 0, 950));
    bench.run(seconds(2));
    let oldest = Some((PartitionId(1), 800));
    let earlier = VerifyProgress { partitions: 8, due: 3, oldest, diverged_keys: 0 };
    let later = VerifyProgress { due: 1, oldest: Some((PartitionId(0), 900)), ..earlier };
    assert_eq!(seen_by(&mut bench, 1), later);
    assert_eq!(seen_by(&mut bench, 2), earlier);
    bench.run(seconds(6));
    assert_eq!(seen_by(&mut bench, 2), later);
}

#[test]
fn a_skewed_partition_is_a_warning_on_other_nodes_and_no_problem() {
    let mut bench = bootstrapped();
    let mut warnings = |unit, amount: u64, total: u64| {
        for n in [1, 2] {
            let amounts = vec![(kvorum_cluster::DEFAULT_KEYSPACE, PartitionId(3), amount)];
            bench.input(n, ControlInput::Usage(unit, PartitionUsage { total, amounts }));
        }
        bench.run(seconds(3));
        let now = bench.elapsed;
        let control = &bench.at(3).control;
        assert!(
            control.health().problems.iter().all(|problem| !problem.message.contains("is far"))
        );
        control.status(now).warnings.join("\n")
    };
    assert!(!warnings(UsageUnit::Bytes, 1 << 20, 1 << 20).contains("is far"), "tiny");
    assert!(!warnings(UsageUnit::Bytes, 8 << 20, 800 << 20).contains("is far"), "even");
    let larger = "partition 3 of keyspace `default` is far larger than the others: 8.0 MiB";
    assert!(warnings(UsageUnit::Bytes, 8 << 20, 9 << 20).contains(larger));
    assert!(warnings(UsageUnit::Requests, 80, 81).contains("busier than the others: 160 requests"));
}

#[test]
fn different_redis_placements_are_a_warning() {
    let mut bench = bootstrapped();
    let restart = |bench: &mut Bench, n, placement| {
        let left = bench.kill(n);
        bench.start(ControlConfig { redis_placement: Some(placement), ..again(n, &left) });
    };
    restart(&mut bench, 1, kvorum_ring::Placement::Tag);
    for (placement, differs) in
        [(kvorum_ring::Placement::Key, true), (kvorum_ring::Placement::Tag, false)]
    {
        restart(&mut bench, 2, placement);
        bench.run(seconds(3));
        let now = bench.elapsed;
        let warnings = bench.at(1).control.status(now).warnings.join("\n");
        assert_eq!(warnings.contains("--redis-placement tag, but n2 has"), differs, "{warnings}");
    }
}
