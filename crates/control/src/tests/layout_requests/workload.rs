//! Tests of even leaders, and of the reports about load.

use kvorum_cluster::{DEFAULT_KEYSPACE, LayoutChange};
use kvorum_record::RowVersion;

use super::*;

/// Node 1 has bootstrapped alone, and two have joined it.
fn grown() -> Bench {
    let mut bench = Bench::default();
    bench.start(founder(1, 1));
    for node in [2, 3] {
        bench.start(auto_joining(node));
        bench.run(seconds(10));
        fill(&mut bench, node);
    }
    bench
}

fn most_leads(layout: &Layout) -> usize {
    layout.members().iter().map(|member| layout.leads(member.id)).max().unwrap()
}

/// Six nodes. Returns the first replica of partition 0 too.
fn six_nodes() -> (Bench, u64) {
    let mut bench = Bench::default();
    for node in 1..=6 {
        bench.start(if node == 1 { founder(1, 6) } else { new_node(node) });
    }
    bench.run(seconds(10));
    let first = bench.at(1).view().replicas(PartitionId(0)).next().unwrap();
    (bench, first.id.0)
}

fn receive_requests(bench: &mut Bench, node: u64, for_partition_0: u64) {
    let amounts = vec![(DEFAULT_KEYSPACE, PartitionId(0), for_partition_0)];
    let usage = PartitionUsage { total: 1000, amounts };
    bench.input(node, ControlInput::Usage(UsageUnit::Requests, usage));
    bench.run(seconds(3));
}

#[test]
fn a_rebalancing_ends_with_even_leaders() {
    let mut bench = grown();
    let layouts = bench.at(1).views.iter().filter_map(|view| view.layout.as_deref());
    let mut finished = layouts.filter(|layout| layout.share(NodeId(3)) == 8).peekable();
    assert!(finished.peek().is_some() && finished.all(|layout| most_leads(layout) == 3));
}

#[test]
fn uneven_leaders_of_a_stored_layout_are_evened_out() {
    let mut bench = grown();
    // Older releases leave the first member as the first replica of every partition.
    let current = layout(&mut bench, 1);
    let members = current.members();
    let alone = Layout::found(current.hash_space(), current.replication(), members[..1].to_vec());
    let join = LayoutChange::Add(members[1..].to_vec());
    let mut before = alone.unwrap().changed(&join, RowVersion(2)).unwrap();
    for (version, node) in [(3, NodeId(2)), (4, NodeId(3))] {
        before = before.with_filled(node, &before.to_fill(node).collect(), RowVersion(version));
    }
    assert_eq!(most_leads(&before), 8);
    let stopped = [1, 2, 3].map(|node| (node, bench.kill(node)));
    for (node, mut process) in stopped {
        let stored = process.disk.cluster.as_mut().unwrap();
        Arc::make_mut(stored).layout = Some(Arc::new(before.clone()));
        bench.start(again(node, &process));
    }
    bench.run(seconds(30));
    let after = layout(&mut bench, 1);
    assert_eq!(most_leads(&after), 3);
    assert!(!after.is_moving() && after.epoch() == before.epoch() + 1);
    for partition in after.all_partitions() {
        let is_renewed = after.row(partition).since > before.row(partition).since;
        assert_eq!(is_renewed, after.holders(partition) != before.holders(partition));
    }
}

#[test]
fn a_plan_shows_that_a_busy_partition_stays_on_one_node() {
    let (mut bench, first) = six_nodes();
    receive_requests(&mut bench, 1, 1000);
    let control = &bench.at(2).control;
    let planned = control.plan_layout(&leave(&[&format!("n{first}")]).into()).unwrap();
    let workloads = control.workloads(&planned);
    assert_eq!(workloads[&NodeId(first)].share, 1.0);
    assert_eq!(workloads[&NodeId(first)].wanted_leads, 0);
    assert!(workloads.values().any(|workload| workload.wanted_share == 1.0));
}

#[test]
fn a_lasting_imbalance_is_reported_with_its_cause() {
    let (mut bench, first) = six_nodes();
    bench.input(first, ControlInput::Load(Load { operations: 1000, ..Load::default() }));
    receive_requests(&mut bench, first, 900);
    let health = bench.at(2).control.health();
    assert!(health.warnings.is_empty() && health.hotspots.len() == 3, "{health:?}");

    bench.run(seconds(70));
    let health = bench.at(2).control.health();
    assert!(health.problems.is_empty());
    assert!(health.warnings[0].contains("partition 0 of keyspace `default` has 94%"), "{health:?}");

    receive_requests(&mut bench, first, 130);
    let health = bench.at(2).control.health();
    assert!(health.hotspots.is_empty());
    assert!(health.warnings[0].contains("clients send it more requests"), "{health:?}");

    bench.input(first, ControlInput::Load(Load::default()));
    bench.run(seconds(10));
    assert!(bench.at(2).control.health().warnings.is_empty());
}
