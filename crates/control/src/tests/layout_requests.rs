//! Tests of automatic joins and of layout changes requested by operators.

mod workload;

use std::collections::BTreeSet;

use kvorum_cluster::{CopyState, HistoryReport, JournalCopy, Layout};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::super::*;
use super::bench::*;

/// A node that joins automatically.
fn auto_joining(n: u64) -> ControlConfig {
    let config = new_node(n);
    ControlConfig { meta: MemberMeta { joins: true, ..config.meta.clone() }, ..config }
}

pub(super) fn layout(bench: &mut Bench, n: u64) -> Arc<Layout> {
    bench.at(n).view().layout.clone().expect("there is a layout")
}

fn shares(bench: &mut Bench, nodes: core::ops::RangeInclusive<u64>) -> Vec<(usize, usize)> {
    let layout = layout(bench, 1);
    let share = |n| (layout.share(NodeId(n)), layout.wanted_share(NodeId(n)));
    nodes.map(share).collect()
}

pub(super) fn leave(names: &[&str]) -> NodeChange {
    let names = names.iter().map(|name| (*name).into()).collect();
    NodeChange::Leave { names, is_forced: false }
}

pub(super) fn ask(bench: &mut Bench, ticket: u64, change: NodeChange) -> ChangeOutcome {
    bench.input(1, ControlInput::propose(ticket, ClusterChange::Layout(change.into()), seconds(5)));
    bench.run(seconds(2));
    bench.at(1).outcomes.get(&ticket).cloned().expect("the change has completed")
}

/// Reports that node `n` has streamed all its pending partitions. Returns whether there were any.
fn has_fetched(bench: &mut Bench, n: u64) -> bool {
    let filled: Vec<_> = layout(bench, n).to_fill(NodeId(n)).collect();
    for shard in [0, 1] {
        let mine = filled.iter().filter(|(partition, _)| partition.0 % 2 == shard).copied();
        let (shard, progress) = (ShardIndex(shard), kvorum_cluster::PullProgress::default());
        let report = Report::Pull { shard, progress, filled: mine.collect() };
        bench.input(n, ControlInput::from(report));
    }
    !filled.is_empty()
}

/// Repeats that until the node has no more partitions to stream.
pub(super) fn fill(bench: &mut Bench, n: u64) {
    for _ in 0..8 {
        if !has_fetched(bench, n) {
            return;
        }
        bench.run(seconds(3));
    }
}

#[test]
fn nodes_started_together_join_in_one_change() {
    let mut bench = bootstrapped();
    bench.start(auto_joining(4));
    bench.start(auto_joining(5));
    bench.run(seconds(5));
    assert_eq!(shares(&mut bench, 1..=5).iter().map(|(_, wanted)| wanted).sum::<usize>(), 24);
    assert!(shares(&mut bench, 4..=5).iter().all(|(has, wanted)| *has == 0 && *wanted >= 4));
    assert_eq!(layout(&mut bench, 1).epoch(), 2, "both nodes joined in one change");
    fill(&mut bench, 4);
    fill(&mut bench, 5);
    assert!(shares(&mut bench, 1..=5).iter().all(|(has, wanted)| has == wanted));
    assert!(!layout(&mut bench, 5).is_moving());
}

#[test]
fn under_load_moves_are_committed_rarely_and_together() {
    // Each new node needs several partitions to stream.
    let mut founding = founding(1, 3);
    founding.plan.partitions = kvorum_ring::Partitions::new(32).unwrap();
    let mut bench = Bench::default();
    bench.start(ControlConfig { founding: Some(founding), ..founder(1, 3) });
    bench.start(new_node(2));
    bench.start(new_node(3));
    bench.run(seconds(5));
    bench.start(auto_joining(4));
    bench.start(auto_joining(5));
    bench.run(seconds(10));
    let load = Load { operations: 1000, ..Load::default() };
    bench.input(1, ControlInput::Load(load));
    bench.run(seconds(1));
    let create = kvorum_cluster::KeyspaceChange::create(
        "recent",
        kvorum_cluster::Mode::Lww,
        kvorum_ring::Placement::Key,
    );
    bench.change_keyspaces(1, 0, create);
    bench.run(seconds(1) * 3 / 2);
    for n in [4, 5] {
        assert!(layout(&mut bench, n).to_fill(NodeId(n)).count() > 1, "a part is not all");
        let first = layout(&mut bench, n).to_fill(NodeId(n)).next().unwrap();
        let shard = ShardIndex(first.0.0 % 2);
        let progress = kvorum_cluster::PullProgress::default();
        bench.input(n, Report::Pull { shard, progress, filled: vec![first] }.into());
    }
    let held = |bench: &mut Bench| shares(bench, 4..=5).iter().filter(|(has, _)| *has > 0).count();
    bench.run(seconds(2));
    assert_eq!(held(&mut bench), 0, "the previous commit is too recent");
    bench.run(seconds(2));
    assert_eq!(held(&mut bench), 2);
    // The last partitions of a node do not wait, because its next moves depend on them.
    let rest = layout(&mut bench, 4).to_fill(NodeId(4)).count();
    assert!(has_fetched(&mut bench, 4));
    bench.run(seconds(1) / 2);
    assert_eq!(shares(&mut bench, 4..=4)[0].0, 1 + rest);
}

#[test]
fn a_manual_node_joins_when_an_operator_adds_it() {
    let mut bench = bootstrapped();
    bench.start(new_node(4));
    bench.run(seconds(5));
    assert_eq!(shares(&mut bench, 4..=4), [(0, 0)]);
    let add = |name: &str| NodeChange::Add { name: name.into(), weight: Some(2) };
    assert!(ask(&mut bench, 1, add("n4")).is_ok());
    let (_, wanted) = shares(&mut bench, 4..=4)[0];
    assert!(wanted >= 7, "double weight, capped at one replica per partition: {wanted}");
    let missing = ask(&mut bench, 2, add("n9")).unwrap_err();
    assert_eq!(missing.kind, ChangeErrorKind::Missing);
}

#[test]
fn a_decommissioned_node_is_a_member_until_it_is_stopped() {
    let mut bench = bootstrapped();
    bench.start(auto_joining(4));
    bench.run(seconds(5));
    fill(&mut bench, 4);
    let left = ask(&mut bench, 1, leave(&["n2"]));
    assert!(left.is_ok());
    let (has, wanted) = shares(&mut bench, 2..=2)[0];
    assert!(has > 0 && wanted == 0, "n2 keeps its replicas until they are handed off");
    for n in [1, 3, 4] {
        fill(&mut bench, n);
    }
    assert_eq!(shares(&mut bench, 2..=2), [(0, 0)]);
    let is_member = |bench: &mut Bench| layout(bench, 1).index_of(NodeId(2)).is_some();
    assert!(is_member(&mut bench));
    let voters = |bench: &mut Bench| -> BTreeSet<NodeId> {
        let held = bench.at(1).control.cluster_state().unwrap();
        held.voters.iter().map(|voter| voter.node).collect()
    };
    bench.kill(2);
    for _ in 0..40 {
        bench.run(seconds(1));
        let left = MemberState::Detected(State::Left);
        let others: Vec<_> = troubled(&mut bench).into_iter().filter(|it| it.1 != left).collect();
        assert_eq!(others, [], "a decommissioned node is not reported as down");
    }
    assert!(!is_member(&mut bench), "n2 is dropped from the layout");
    assert_eq!(troubled(&mut bench), []);
    assert_eq!(voters(&mut bench), [1, 3, 4].map(NodeId).into(), "n4 has replaced n2 as a voter");
}

/// The members that n1 does not report as up.
fn troubled(bench: &mut Bench) -> Vec<(String, MemberState)> {
    let now = bench.elapsed;
    let members = bench.at(1).control.status(now).members;
    let up = MemberState::Detected(State::Up);
    members.into_iter().filter(|it| it.state != up).map(|it| (it.name, it.state)).collect()
}

#[test]
fn a_node_outside_the_layout_is_not_reported_as_down() {
    let mut bench = bootstrapped();
    bench.start(new_node(4));
    // Its name is taken, so it gets no share.
    let config = auto_joining(5);
    let meta = MemberMeta { name: "n2".into(), ..config.meta.clone() };
    bench.start(ControlConfig { meta, ..config });
    bench.run(seconds(5));
    assert_eq!(bench.at(1).control.figures().members, [5, 0, 0, 0, 0]);
    let now = bench.elapsed;
    let warnings = bench.at(1).control.status(now).warnings.join("\n");
    assert!(warnings.contains("two nodes are called n2"), "{warnings}");
    assert!(warnings.contains("n4 holds no data") && !warnings.contains("n2 holds"), "{warnings}");
    bench.kill(4);
    bench.kill(5);
    bench.run(seconds(40));
    assert_eq!(troubled(&mut bench), []);
    assert_eq!(bench.at(1).control.figures().members, [3, 0, 0, 0, 2]);
    // A layout member, in contrast, is reported as down.
    bench.kill(3);
    bench.run(seconds(40));
    assert_eq!(troubled(&mut bench), [("n3".to_owned(), MemberState::Detected(State::Down))]);
}

#[test]
fn ignored_settings_are_logged_once() {
    let mut bench = bootstrapped();
    bench.run(seconds(1));
    let reported = |bench: &mut Bench, n| -> Vec<Vec<String>> {
        let notes = bench.at(n).notes().into_iter();
        notes
            .filter_map(|it| match it {
                Note::StandsOtherwise { differences } => Some(differences),
                _ => None,
            })
            .collect()
    };
    assert_eq!(reported(&mut bench, 2), [[""; 0]; 0], "the settings match the layout");
    let left = bench.kill(2);
    let config = again(2, &left);
    let meta = MemberMeta { rack: "r7".into(), weight: 9, ..config.meta.clone() };
    bench.start(ControlConfig { meta, ..config });
    bench.run(seconds(5));
    let [differences] = &reported(&mut bench, 2)[..] else { panic!("expected exactly one note") };
    assert!(differences[0].ends_with("not r7") && differences[1] == "weight: 1, not 9");
}

#[test]
fn a_rack_is_removed_as_a_whole_or_not_at_all() {
    let mut bench = Bench::default();
    let places = [("a", "r1"), ("a", "r1"), ("b", "r2"), ("a", "r2"), ("a", "r2")];
    for (n, (dc, rack)) in (1..).zip(places) {
        let mut config = if n == 1 { founder(1, 5) } else { new_node(n) };
        config.meta.dc = dc.into();
        config.meta.rack = rack.into();
        bench.start(config);
    }
    bench.run(seconds(8));
    let remove = |nodes| NodeChange::RemoveMany { nodes, is_forced: false };
    let rack = |rack: &str, dc: Option<&str>| {
        remove(LostNodes::Rack { rack: rack.into(), dc: dc.map(Into::into) })
    };
    bench.kill(4);
    bench.run(seconds(20));
    let refusals = [
        (rack("r2", None), "choose one with --dc"),
        (rack("r3", None), "no node in rack r3"),
        (rack("r2", Some("a")), "n5 is up"),
        (remove(LostNodes::Named(vec!["n4".into(), "n9".into()])), "no node called n9"),
    ];
    for (ticket, (change, why)) in (1..).zip(refusals) {
        let message = ask(&mut bench, ticket, change).unwrap_err().message;
        assert!(message.contains(why), "{message}");
    }
    assert!(layout(&mut bench, 1).removed().is_empty());

    bench.kill(5);
    bench.run(seconds(20));
    ask(&mut bench, 9, rack("r2", Some("a"))).unwrap();
    let layout = layout(&mut bench, 1);
    let excluded: Vec<_> = layout.exclusions().iter().map(|exclusion| exclusion.node.0).collect();
    assert_eq!(excluded, [4, 5]);
    assert!([4, 5].into_iter().all(|n| layout.wanted_share(NodeId(n)) == 0));
}

#[test]
fn removal_needs_a_down_node_and_decommission_a_live_one() {
    let mut bench = bootstrapped();
    let remove = || NodeChange::Remove { name: "n3".into(), is_forced: false };
    let rejected = ask(&mut bench, 1, remove()).unwrap_err();
    assert!(rejected.message.contains("n3 is up"), "{}", rejected.message);
    bench.kill(3);
    bench.run(seconds(20));
    let rejected = ask(&mut bench, 2, leave(&["n3"])).unwrap_err();
    assert!(rejected.message.contains("n3 is down"), "{}", rejected.message);
    assert!(ask(&mut bench, 3, remove()).is_ok());
    assert!(layout(&mut bench, 2).is_removed(NodeId(3)));
    // A new node that reuses the name is a different member.
    bench.start(ControlConfig {
        meta: MemberMeta { name: "n3".into(), ..auto_joining(7).meta },
        ..auto_joining(7)
    });
    bench.run(seconds(15));
    assert_eq!(bench.at(7).taken_over, None);
    assert!(layout(&mut bench, 1).wanted_share(NodeId(7)) > 0);
}

#[test]
fn planning_a_change_does_not_apply_it() {
    let mut bench = bootstrapped();
    bench.start(new_node(4));
    bench.run(seconds(2));
    let before = layout(&mut bench, 1);
    let add = NodeChange::Add { name: "n4".into(), weight: None };
    let planned = bench.at(1).control.plan_layout(&add.clone().into()).unwrap();
    assert_eq!(planned.moves().count(), planned.wanted_share(NodeId(4)));
    bench.run(seconds(2));
    assert_eq!(layout(&mut bench, 1), before);
    let thinning = leave(&["n3"]);
    assert_eq!(
        bench.at(1).control.plan_layout(&thinning.clone().into()).err(),
        ask(&mut bench, 1, thinning).err()
    );
    let last = leave(&["n1", "n2", "n3"]);
    let rejected = bench.at(1).control.plan_layout(&last.clone().into()).unwrap_err();
    assert!(rejected.message.contains("no other node can hold the data"), "{}", rejected.message);
}

#[test]
fn a_failed_join_is_logged_once_and_not_retried_in_a_loop() {
    let mut bench = bootstrapped();
    let mut alone = auto_joining(4);
    alone.meta.weight = kvorum_ring::MAX_WEIGHT + 1;
    bench.start(alone);
    bench.run(seconds(5));
    let notes = bench.at(4).notes();
    let rejected = notes.iter().filter(|note| matches!(note, Note::BadLayout { .. })).count();
    assert_eq!(rejected, 1, "{notes:?}");
}

#[test]
fn a_node_cannot_replace_itself_or_leave_with_counted_hints() {
    let mut bench = bootstrapped();
    let itself = NodeChange::Replace { old: "n3".into(), new: "n3".into() };
    assert!(ask(&mut bench, 1, itself).is_err());

    bench.start(new_node(4));
    bench.run(seconds(3));
    let owed = |owed| {
        let (target, count, bytes, oldest_unix_ms) = (NodeId(1), owed, owed, 0);
        let queue = kvorum_cluster::HintQueue { target, count, bytes, owed, oldest_unix_ms };
        ControlInput::from(Report::Hints { shard: ShardIndex(0), queues: vec![queue] })
    };
    let replace = NodeChange::Replace { old: "n3".into(), new: "n4".into() };
    assert!(ask(&mut bench, 2, replace).is_ok());
    bench.input(3, owed(1));
    fill(&mut bench, 4);
    let state = |bench: &mut Bench| {
        let now = bench.now().elapsed;
        let members = bench.at(1).control.status(now).members;
        members.into_iter().find(|member| member.name == "n3").expect("it is up").state.to_string()
    };
    assert_eq!((shares(&mut bench, 3..=3), state(&mut bench)), (vec![(0, 0)], "leaving".into()));
    bench.input(3, owed(0));
    bench.run(seconds(2));
    assert_eq!(state(&mut bench), "left");
}

fn ask_with_options(bench: &mut Bench, ticket: u64, request: LayoutRequest) -> ChangeOutcome {
    bench.change_layout(1, ticket, request);
    bench.run(seconds(2));
    bench.at(1).outcomes.get(&ticket).cloned().expect("the change has completed")
}

#[test]
fn a_node_that_is_down_is_replaced_only_if_its_loss_is_confirmed() {
    let mut bench = bootstrapped();
    bench.start(new_node(4));
    bench.kill(3);
    bench.run(seconds(30));
    let replace = LayoutRequest::from(NodeChange::Replace { old: "n3".into(), new: "n4".into() });
    let refused = ask_with_options(&mut bench, 1, replace.clone().forced()).unwrap_err();
    assert!(refused.message.contains("--lost"), "{}", refused.message);
    assert!(ask_with_options(&mut bench, 2, replace.confirming_loss()).is_ok());
    assert!(layout(&mut bench, 1).is_removed(NodeId(3)));
}

#[test]
fn a_node_that_has_set_a_copy_aside_departs_only_by_force() {
    let mut bench = bootstrapped();
    bench.start(new_node(4));
    let copy = JournalCopy {
        state: CopyState::Abandoned,
        id: 1,
        keyspace: "db0".to_owned(),
        storage_id: KeyspaceId(1),
        partition: PartitionId(0),
        stamp: kvorum_journal::history::Stamp::default(),
        slots: 0,
        bytes: 0,
    };
    let report = HistoryReport { copies: vec![copy], ..HistoryReport::default() };
    bench.at(3).control.handle_history_report(report);
    bench.run(seconds(5));
    let replace = NodeChange::Replace { old: "n3".into(), new: "n4".into() };
    let drain = NodeChange::Set { name: "n3".into(), weight: Some(0), dc: None, rack: None };
    for (ticket, change) in (1..).zip([leave(&["n3"]), drain, replace.clone()]) {
        let refused = ask(&mut bench, ticket, change).unwrap_err();
        assert!(refused.message.starts_with("n3 has set aside"), "{}", refused.message);
    }
    assert!(ask_with_options(&mut bench, 4, LayoutRequest::from(replace).forced()).is_ok());
}

#[test]
fn a_node_with_a_share_cannot_be_a_replacement() {
    let mut bench = bootstrapped();
    let before = layout(&mut bench, 1);
    let rejected = ask(&mut bench, 1, NodeChange::Replace { old: "n3".into(), new: "n2".into() });
    assert!(rejected.unwrap_err().message.starts_with("n2 already has a share of the data"));
    assert_eq!(layout(&mut bench, 1), before);
}

#[test]
fn shrinking_a_data_centre_needs_force_unless_all_of_it_leaves() {
    let mut bench = bootstrapped();
    assert!(ask(&mut bench, 6, NodeChange::Replicate("dc=3,far=3".parse().unwrap())).is_ok());
    for n in [4, 5] {
        let far = auto_joining(n);
        let meta = MemberMeta { dc: "far".into(), ..far.meta.clone() };
        bench.start(ControlConfig { meta, ..far });
    }
    bench.run(seconds(5));
    let rejected = ask(&mut bench, 1, leave(&["n4"])).unwrap_err();
    let why = "the replicas of each partition in far would drop from 2 to 1";
    assert!(rejected.message.starts_with(why), "{}", rejected.message);
    let set = |weight| NodeChange::Set { name: "n4".into(), weight, dc: None, rack: None };
    assert!(ask(&mut bench, 5, set(Some(0))).is_err(), "weight 0 is equivalent to a decommission");
    assert!(ask(&mut bench, 2, leave(&["n4", "n5"])).is_ok(), "a whole data centre may leave");
    let NodeChange::Leave { names, .. } = leave(&["n3"]) else { unreachable!() };
    assert!(ask(&mut bench, 3, leave(&["n3"])).is_err());
    assert!(ask(&mut bench, 4, NodeChange::Leave { names, is_forced: true }).is_ok());
}
