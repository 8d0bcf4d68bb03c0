use kvorum_client::Load;

use super::*;

const POLICY: Policy = Policy {
    min: 2,
    max: 4,
    queue: Duration::from_millis(5),
    disk_percent: 80,
    operations: Some(1000),
    sustained_for: Duration::from_secs(60),
    cooldown: Duration::from_secs(300),
};

fn nodes(count: usize, operations: u64) -> Vec<Member> {
    let load = Load { operations, queue_us: 100, disk_permille: 100, ..Load::default() };
    let node = |number| Member { load, partitions: 60, ..member(&format!("n{number}"), "up", 1) };
    (1..=count).map(node).collect()
}

/// Decides with a plan in which the other nodes share the last node's replicas evenly.
fn at(history: &mut History, seconds: u64, members: &[Member]) -> Decision {
    let leaver = next_to_leave(members).unwrap();
    let staying = members.iter().filter(|node| is_serving(node) && node.name != leaver.name);
    let gained = leaver.partitions / u32::try_from(staying.clone().count().max(1)).unwrap();
    let replicas = staying.map(|node| (node.name.clone(), node.partitions + gained));
    let replicas = replicas.chain([(leaver.name.clone(), 0)]).collect();
    history.plan = Some(Plan { leaver: leaver.name.clone(), epoch: 1, replicas: Ok(replicas) });
    history.decide(&POLICY, Duration::from_secs(seconds), members, false)
}

fn waits(decision: &Decision, why: &str) {
    assert!(matches!(decision, Decision::Wait(reason) if reason.contains(why)), "{decision:?}");
}

#[test]
fn sustained_load_adds_a_node_and_starts_the_cooldown() {
    let mut history = History::default();
    waits(
        &at(&mut history, 0, &nodes(3, 1500)),
        "n1 serves 1500 operations per second, but for less than --for",
    );
    waits(&at(&mut history, 30, &nodes(3, 10)), "idle, but for less than --for");
    waits(&at(&mut history, 60, &nodes(3, 1500)), "but for less than --for");
    assert!(matches!(at(&mut history, 120, &nodes(3, 1500)), Decision::Add(_)));
    waits(&at(&mut history, 200, &nodes(4, 1500)), "220 s left");
    waits(&at(&mut history, 600, &nodes(4, 1500)), "at --max");
}

#[test]
fn no_second_node_is_started_while_the_first_may_still_appear() {
    let (mut history, policy) = (History::default(), Policy { cooldown: Duration::ZERO, ..POLICY });
    let mut at = |at| history.decide(&policy, Duration::from_secs(at), &nodes(2, 1500), false);
    at(0);
    assert!(matches!(at(60), Decision::Add(_)));
    waits(&at(70), "has not appeared");
    waits(&at(350), "has not appeared");
    assert!(matches!(at(360), Decision::Add(_)));
}

#[test]
fn a_node_without_data_is_never_decommissioned_and_counts_towards_the_maximum() {
    let after_a_minute = |operations| {
        let mut members = nodes(4, operations);
        members[3].partitions = 0;
        let mut history = History::default();
        at(&mut history, 0, &members);
        at(&mut history, 60, &members)
    };
    assert!(matches!(after_a_minute(1), Decision::Decommission { name, .. } if name == "n3"));
    waits(&after_a_minute(1500), "at --max");
}

#[test]
fn only_the_stores_share_of_disk_usage_moves() {
    let judged = |bytes, disk_bytes| {
        let mut nodes = nodes(3, 500);
        nodes[0].bytes = bytes;
        (nodes[0].load.disk_permille, nodes[0].load.disk_bytes) = (700, disk_bytes);
        at(&mut History::default(), 0, &nodes)
    };
    waits(&judged(10, 1000), "nodes are idle");
    waits(&judged(300, 1000), "n1 would approach --disk");
    waits(&judged(10, 0), "n1 would approach --disk");
}

#[test]
fn scaling_in_requires_headroom_and_all_nodes_up() {
    let mut history = History::default();
    waits(
        &at(&mut history, 0, &nodes(3, 600)),
        "nor idle: with one node fewer, n1 would approach --operations",
    );
    waits(&at(&mut history, 0, &nodes(3, 500)), "but for less than --for");
    let mut unavailable = nodes(3, 500);
    unavailable[2].state = "down".into();
    unavailable.extend(nodes(1, 500));
    waits(&at(&mut history, 90, &unavailable), "n3 is down");
    let removed = at(&mut history, 100, &nodes(3, 500));
    assert!(
        matches!(removed, Decision::Decommission { ref name, .. } if name == "n3"),
        "{removed:?}"
    );
    waits(&at(&mut history, 900, &nodes(2, 1)), "at --min");
}

#[test]
fn the_minimum_is_restored_and_rebalancing_defers_scaling() {
    let mut history = History::default();
    waits(&at(&mut history, 0, &nodes(1, 1)), "fewer than --min, but for less than --for");
    waits(&at(&mut history, 30, &nodes(2, 1)), "at --min");
    waits(&at(&mut history, 70, &nodes(1, 1)), "but for less than --for");
    assert!(matches!(at(&mut history, 130, &nodes(1, 1)), Decision::Add(_)));
    waits(&at(&mut history, 200, &nodes(1, 1)), "230 s left");
    let mut history = History::default();
    let moving = history.decide(&POLICY, Duration::from_secs(100), &nodes(3, 5000), true);
    waits(&moving, "rebalancing is in progress");
}

#[test]
fn a_partitioned_node_starts_none_and_only_missing_nodes_are_started() {
    let mut cut_off = nodes(4, 1);
    cut_off[1..].iter_mut().for_each(|node| node.state = "unreachable".into());
    let mut history = History::default();
    for minute in 0..60 {
        waits(&at(&mut history, 60 * minute, &cut_off), "may be partitioned");
    }
    // Nodes are started, but cannot join.
    let mut history = History::default();
    let added =
        (0..60).filter(|it| matches!(at(&mut history, 60 * it, &nodes(1, 1)), Decision::Add(_)));
    assert_eq!(added.count(), 1);
    // The command failed.
    history.on_add_failed();
    assert!(matches!(at(&mut history, 9999, &nodes(1, 1)), Decision::Add(_)));
}

#[test]
fn scaling_in_requires_an_operations_limit() {
    let (mut history, policy) = (History::default(), Policy { operations: None, ..POLICY });
    for minute in 0..60 {
        let busy = nodes(4, 50_000);
        let decision = history.decide(&policy, Duration::from_secs(60 * minute), &busy, false);
        waits(&decision, "needs --operations");
    }
}

#[test]
fn the_cooldown_starts_after_rebalancing() {
    let mut history = History::default();
    at(&mut history, 0, &nodes(2, 1500));
    assert!(matches!(at(&mut history, 60, &nodes(2, 1500)), Decision::Add(_)));
    for second in (100..2000).step_by(50) {
        let now = Duration::from_secs(second);
        waits(&history.decide(&POLICY, now, &nodes(3, 1500), true), "rebalancing is in progress");
    }
    waits(&at(&mut history, 2000, &nodes(3, 1500)), "250 s left");
    waits(&at(&mut history, 2240, &nodes(3, 1500)), "10 s left");
    assert!(matches!(at(&mut history, 2260, &nodes(3, 1500)), Decision::Add(_)));
}

#[test]
fn a_node_is_added_only_for_load_that_can_be_divided() {
    let judged = |members: &[Member], is_data, permille| {
        let mut hotspot = Hotspot::default();
        hotspot.node = "n1".into();
        hotspot.is_data = is_data;
        hotspot.permille = permille;
        hotspot.message = "`db0` has it all".into();
        let mut history = History { hotspots: vec![hotspot], ..History::default() };
        at(&mut history, 0, members);
        at(&mut history, 60, members)
    };
    let mut members = nodes(3, 500);
    members[0].load.operations = 1500;
    waits(&judged(&members, false, 900), "another node would not help: `db0` has it all");
    assert!(matches!(judged(&members, false, 600), Decision::Add(_)), "the rest can move away");
    assert!(matches!(judged(&members, true, 900), Decision::Add(_)));
    members[1].load.operations = 1500;
    assert!(matches!(judged(&members, false, 900), Decision::Add(why) if why.starts_with("n2")));

    let mut members = nodes(3, 500);
    members[0].load.disk_permille = 900;
    waits(&judged(&members, true, 990), "would not help");
    assert!(matches!(judged(&members, false, 990), Decision::Add(_)));
}

/// The decision after a minute in which the cluster plans these replicas for n1 to n6.
fn with_plan(members: &[Member], replicas: Option<Result<[u32; 6], &str>>) -> Decision {
    let by_name = |counts| members.iter().map(|node| node.name.clone()).zip(counts).collect();
    let plan = replicas.map(|replicas| Plan {
        leaver: "n6".to_owned(),
        epoch: 1,
        replicas: replicas.map(by_name).map_err(str::to_owned),
    });
    let mut history = History { plan, ..History::default() };
    history.decide(&POLICY, Duration::ZERO, members, false);
    history.decide(&POLICY, Duration::from_secs(60), members, false)
}

#[test]
fn load_and_disk_are_predicted_from_the_planned_layout() {
    let one_rack = Some(Ok([72, 72, 72, 72, 72, 0]));
    let three_racks = Some(Ok([60, 60, 120, 60, 60, 0]));
    let mut members = nodes(6, 600);
    assert!(matches!(with_plan(&members, one_rack), Decision::Decommission { .. }));
    waits(&with_plan(&members, three_racks), "n3 would approach --operations");

    members = nodes(6, 100);
    assert!(matches!(with_plan(&members, three_racks), Decision::Decommission { .. }));
    members[5].load.operations = 900;
    waits(&with_plan(&members, three_racks), "n3 would approach --operations");

    members = nodes(6, 100);
    members[2].load.disk_permille = 500;
    assert!(matches!(with_plan(&members, one_rack), Decision::Decommission { .. }));
    waits(&with_plan(&members, three_racks), "n3 would approach --disk");
}

#[test]
fn no_node_leaves_without_a_plan() {
    waits(&with_plan(&nodes(6, 1), None), "n6 cannot leave: the layout without it has not been");
    waits(&with_plan(&nodes(6, 1), Some(Err("too few racks"))), "n6 cannot leave: too few racks");
}
