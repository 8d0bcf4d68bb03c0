//! Copysets and leaders, in clusters that grow and shrink.

use super::*;
use crate::balance_leaders;

const PARTITIONS: u32 = 256;
const THREADS: usize = 4;

fn equal_nodes(count: u64) -> Vec<Member<u64>> {
    (0..count).map(|id| member((id, 1, 0))).collect()
}

fn copysets(members: &[Member<u64>], held: &[ReplicaSet], plan: &[ReplicaSet]) -> Vec<ReplicaSet> {
    let partitions = Partitions::new(PARTITIONS).unwrap();
    balance_copysets(partitions, &Replication::PerCentre(3), members, held, plan).unwrap()
}

fn led(mut sets: Vec<ReplicaSet>, members: &[Member<u64>], dc: Option<&str>) -> Vec<ReplicaSet> {
    balance_leaders(&mut sets, members, |_| THREADS as u16, dc);
    sets
}

fn leads(sets: &[ReplicaSet], id: u64) -> usize {
    sets.iter().filter(|set| set[0] == id).count()
}

fn partners(sets: &[ReplicaSet], id: u64) -> usize {
    let own = sets.iter().filter(|set| set.contains(&id));
    BTreeSet::from_iter(own.flatten().filter(|other| **other != id)).len()
}

/// The members of one data centre, and its part of each replica set.
fn within(
    dc: &str,
    members: &[Member<u64>],
    sets: &[ReplicaSet],
) -> (Vec<Member<u64>>, Vec<ReplicaSet>) {
    let members: Vec<_> = members.iter().filter(|member| member.dc == dc).cloned().collect();
    let ids = BTreeSet::from_iter(members.iter().map(|member| member.id));
    let local = |set: &ReplicaSet| set.iter().copied().filter(|id| ids.contains(id)).collect();
    (members, sets.iter().map(local).collect())
}

/// No node may lead more for its weight than the worst would if all sets took turns.
fn assert_even(sets: &[ReplicaSet], members: &[Member<u64>]) {
    let in_turns = |member: &Member<u64>| {
        load(sets, member.id) as f64 / sets[0].len() as f64 / f64::from(member.weight)
    };
    let level = members.iter().map(in_turns).fold(0.0, f64::max);
    for member in members {
        let leads = leads(sets, member.id);
        assert!(leads as f64 <= level * f64::from(member.weight) + 1.0, "{member:?} leads {leads}");
    }
}

#[test]
fn nine_new_nodes_form_three_groups() {
    let sets = copysets(&equal_nodes(9), &[], &[]);
    check(PARTITIONS, 3, &equal_nodes(9), &sets);
    assert!((0..9).all(|id| partners(&sets, id) == 2));
}

#[test]
fn a_plan_can_be_repeated_and_cancelled() {
    let six = copysets(&equal_nodes(6), &[], &[]);
    let seven = copysets(&equal_nodes(7), &six, &[]);
    let half_done = [&seven[..128], &six[128..]].concat();
    assert_eq!(moved(&seven, &copysets(&equal_nodes(7), &half_done, &seven)), 0);
    assert_eq!(copysets(&equal_nodes(6), &six, &seven), six);
    assert_eq!(copysets(&equal_nodes(7), &seven, &[]), seven);
}

#[test]
fn every_thread_leads_its_share() {
    let grown = vec![vec![0, 1, 2]; PARTITIONS as usize];
    let scattered = plan(PARTITIONS, 3, &equal_nodes(27), &[]);
    for (nodes, sets) in [(3, grown), (27, scattered)] {
        let sets = led(sets, &equal_nodes(nodes), None);
        assert_even(&sets, &equal_nodes(nodes));
        let share = sets.len().div_ceil(THREADS * nodes as usize);
        for thread in 0..THREADS {
            let own: Vec<_> = sets.iter().skip(thread).step_by(THREADS).cloned().collect();
            assert!((0..nodes).all(|id| leads(&own, id) <= share), "{nodes} nodes");
        }
    }
}

#[test]
fn a_leading_centre_comes_first_and_the_others_stay_even() {
    let mut members = equal_nodes(8);
    for member in &mut members[4..] {
        member.dc = "dc2".into();
    }
    let sets = led(plan(PARTITIONS, 2, &members, &[]), &members, Some("dc2"));
    assert!(sets.iter().all(|set| set[0] >= 4 && set[1] >= 4));
    assert!((4..8).all(|id| leads(&sets, id) == 64));
    assert!((0..4).all(|id| leads(&within("dc1", &members, &sets).1, id) == 64));
    for dc in [None, Some("unknown")] {
        let spread = led(sets.clone(), &members, dc);
        assert!((0..8).all(|id| leads(&spread, id) == 32));
    }
}

/// Checks a placement, and returns it with even leaders.
fn checked(sets: &[ReplicaSet], members: &[Member<u64>]) -> Vec<ReplicaSet> {
    let ordered = led(sets.to_vec(), members, None);
    assert_eq!(moved(sets, &ordered), 0);
    assert_eq!(led(ordered.clone(), members, None), ordered);
    assert_even(&ordered, members);
    for dc in BTreeSet::from_iter(members.iter().map(|member| &member.dc)) {
        let (members, sets) = within(dc, members, &ordered);
        check(PARTITIONS, 3, &members, &sets);
        assert_even(&sets, &members);
        let counts: Vec<_> = members.iter().map(|member| partners(&sets, member.id)).collect();
        assert!(counts.iter().sum::<usize>() <= 7 * counts.len(), "{counts:?}");
        assert!(counts.iter().all(|count| *count <= 24), "{counts:?}");
    }
    ordered
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, max_shrink_iters: 0, ..Default::default() })]

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn joins_and_leaves_keep_leaders_even_and_partners_few(
        count in prop_oneof![12..40_u64, 40..192_u64, Just(192)],
        centres in 1..=3_u64,
        racks in 1..=5_u64,
        weights in prop::collection::vec(1..=3_u32, 1..8),
        leavers in prop::collection::vec(prop::option::weighted(0.4, any::<usize>()), 8),
    ) {
        let node = |id: u64| Member {
            dc: format!("dc{}", id % centres),
            ..member((id, weights[id as usize % weights.len()], (id / centres % racks) as usize))
        };
        let mut members: Vec<_> = (0..count).map(node).collect();
        let mut sets = checked(&copysets(&members, &[], &[]), &members);
        for (id, leaver) in (count..).zip(leavers) {
            match leaver {
                Some(index) => drop(members.remove(index % members.len())),
                None => members.push(node(id)),
            }
            let next = checked(&copysets(&members, &sets, &[]), &members);
            let least = moved(&sets, &plan(PARTITIONS, 3, &members, &sets));
            prop_assert!(2 * moved(&sets, &next) <= 3 * least);
            sets = next;
        }
    }
}

/// Prints the table in `BENCHMARKS.md`.
#[test]
#[ignore = "a measurement"]
fn measure_growth() {
    let figures = |sets: &[ReplicaSet], nodes: u64| {
        let counts = (0..nodes).map(|id| partners(sets, id));
        let mean = counts.clone().sum::<usize>() as f64 / nodes as f64;
        let distinct = BTreeSet::from_iter(sets.iter().map(BTreeSet::from_iter)).len() as f64;
        let fatal = 600.0 * distinct / (nodes * (nodes - 1) * (nodes - 2)) as f64;
        format!("{mean:.1}, {}, {fatal:.1}%", counts.max().unwrap())
    };
    let mut scattered = plan(PARTITIONS, 3, &equal_nodes(3), &[]);
    let mut gathered = scattered.clone();
    let mut moves = [0, 0];
    for nodes in 4..=60 {
        let members = equal_nodes(nodes);
        let next = [plan(PARTITIONS, 3, &members, &scattered), copysets(&members, &gathered, &[])];
        moves[0] += moved(&scattered, &next[0]);
        moves[1] += moved(&gathered, &next[1]);
        [scattered, gathered] = next;
        if [9, 18, 30, 60].contains(&nodes) {
            let new = copysets(&members, &[], &[]);
            let cells = [&scattered, &gathered, &new].map(|sets| figures(sets, nodes)).join(" | ");
            println!("| {nodes} | {cells} | {:.2} |", moves[1] as f64 / moves[0] as f64);
        }
    }
}
