mod scale;

use proptest::prelude::*;

use super::*;

type ReplicaSet = Vec<u64>;

fn member((id, weight, rack): (u64, u32, usize)) -> Member<u64> {
    Member { id, weight, dc: "dc1".into(), rack: format!("r{rack}") }
}

fn members<const N: usize>(members: [(u64, u32, usize); N]) -> Vec<Member<u64>> {
    members.map(member).into()
}

fn plan(count: u32, copies: u8, members: &[Member<u64>], held: &[ReplicaSet]) -> Vec<ReplicaSet> {
    let partitions = Partitions::new(count).unwrap();
    balance(partitions, &Replication::PerCentre(copies), members, held, &[]).unwrap()
}

fn load(replica_sets: &[ReplicaSet], id: u64) -> usize {
    replica_sets.iter().filter(|replica_set| replica_set.contains(&id)).count()
}

fn moved(before: &[ReplicaSet], after: &[ReplicaSet]) -> usize {
    let new = |(before, after): (&ReplicaSet, &ReplicaSet)| {
        after.iter().filter(|node| !before.contains(node)).count()
    };
    before.iter().zip(after).map(new).sum()
}

/// Counts the racks that a replica set spans.
fn racks_used(members: &[Member<u64>], replica_set: &ReplicaSet) -> usize {
    let rack = |id| members.iter().find(|member| member.id == id).map(|member| &member.rack);
    replica_set.iter().map(|id| rack(*id)).collect::<BTreeSet<_>>().len()
}

/// Checks the invariants of a plan.
fn check(count: u32, copies: u8, members: &[Member<u64>], replica_sets: &[ReplicaSet]) {
    let weighted_members: Vec<&Member<u64>> =
        members.iter().filter(|member| member.weight > 0).collect();
    let copies = usize::from(copies).min(weighted_members.len());
    let racks: BTreeSet<&str> =
        weighted_members.iter().map(|member| member.rack.as_str()).collect();
    assert_eq!(replica_sets.len(), count as usize);
    for replica_set in replica_sets {
        assert_eq!(replica_set.iter().collect::<BTreeSet<_>>().len(), copies, "{replica_set:?}");
        assert_eq!(replica_set.len(), copies);
        assert!(
            replica_set.iter().all(|id| weighted_members.iter().any(|weighted| weighted.id == *id))
        );
        assert_eq!(racks_used(members, replica_set), copies.min(racks.len()), "{replica_set:?}");
    }
    // Shares follow the weights wherever the rack and node constraints allow.
    let weights: u32 = weighted_members.iter().map(|member| member.weight).sum();
    let share =
        |weight: u32| f64::from(weight) * copies as f64 * f64::from(count) / f64::from(weights);
    let rack_share = |rack: &str| -> f64 {
        let in_rack = weighted_members.iter().filter(|member| member.rack == rack);
        in_rack.map(|member| share(member.weight)).sum()
    };
    let all = f64::from(count);
    let weights_fit = weighted_members.iter().all(|member| share(member.weight) <= all)
        && racks.iter().all(|rack| {
            let min = if racks.len() < copies { all } else { 0.0 };
            let max = all * (1 + copies.saturating_sub(racks.len())) as f64;
            (min..=max).contains(&rack_share(rack))
        });
    for weighted in weighted_members.iter().filter(|_| weights_fit) {
        let difference = load(replica_sets, weighted.id) as f64 - share(weighted.weight);
        assert!(difference.abs() < 1.0 + 1e-3, "{weighted:?} is off by {difference}");
    }
}

#[test]
fn a_joining_node_gets_its_share_and_nothing_else_moves() {
    let racks = |n: u64| (1..=n).map(|id| member((id, 1, 0))).collect::<Vec<_>>();
    let mut replica_sets = plan(256, 3, &racks(3), &[]);
    for nodes in 4..=12 {
        let next = plan(256, 3, &racks(nodes), &replica_sets);
        check(256, 3, &racks(nodes), &next);
        let share = load(&next, nodes);
        assert_eq!(moved(&replica_sets, &next), share, "with {nodes} nodes");
        replica_sets = next;
    }
}

#[test]
fn only_a_leaving_nodes_replicas_move() {
    let all: Vec<_> = (1..=6).map(|id| member((id, 1, 0))).collect();
    let six = plan(256, 3, &all, &[]);
    let leaving = Member { weight: 0, ..all[2].clone() };
    let left = [&all[..2], &[leaving], &all[3..]].concat();
    for five in [plan(256, 3, &left, &six), plan(256, 3, &[&all[..2], &all[3..]].concat(), &six)] {
        check(256, 3, &left, &five);
        assert_eq!(moved(&six, &five), load(&six, 3));
        // Remaining replicas keep their positions.
        for (before, after) in six.iter().zip(&five) {
            let kept = before.iter().zip(after).filter(|(before, after)| before == after).count();
            assert_eq!(kept, if before.contains(&3) { 2 } else { 3 });
        }
    }
}

#[test]
fn changing_back_changes_nothing() {
    let three = members([(1, 1, 0), (2, 1, 0), (3, 1, 0)]);
    let four = members([(1, 1, 0), (2, 1, 0), (3, 1, 0), (4, 1, 0)]);
    let before = plan(64, 2, &three, &[]);
    assert_eq!(plan(64, 2, &three, &before), before);
    let after = plan(64, 2, &four, &before);
    // The change is cancelled before any data has moved.
    assert_eq!(plan(64, 2, &three, &before), before);
    assert_eq!(plan(64, 2, &four, &after), after);
}

#[test]
fn planned_moves_continue_when_another_node_joins() {
    let nodes = |n: u64| (1..=n).map(|id| member((id, 1, 0))).collect::<Vec<_>>();
    let three = plan(256, 3, &nodes(3), &[]);
    let four = plan(256, 3, &nodes(4), &three);
    let partitions = Partitions::new(256).unwrap();
    let five = balance(partitions, &Replication::PerCentre(3), &nodes(5), &three, &four).unwrap();
    check(256, 3, &nodes(5), &five);
    let planned = |replica_set: &(&ReplicaSet, &ReplicaSet)| {
        replica_set.0.contains(&4) && replica_set.1.contains(&4)
    };
    let kept = four.iter().zip(&five).filter(planned).count();
    assert_eq!(
        kept,
        load(&five, 4),
        "node 4 gets only partitions that were already planned for it"
    );
}

#[test]
fn racks_take_precedence_over_weights() {
    // One rack has a single small node, which still holds a replica of every partition.
    let uneven = members([(1, 1, 0), (2, 4, 1), (3, 4, 1), (4, 4, 1)]);
    let replica_sets = plan(64, 2, &uneven, &[]);
    check(64, 2, &uneven, &replica_sets);
    assert_eq!(load(&replica_sets, 1), 64);
    // With more racks than replicas, a heavy rack holds at most one replica of each partition.
    let heavy = members([(1, 1000, 0), (2, 1, 1), (3, 1, 2)]);
    let replica_sets = plan(64, 2, &heavy, &[]);
    assert_eq!([1, 2, 3].map(|id| load(&replica_sets, id)), [64, 32, 32]);
}

#[test]
fn each_data_centre_is_balanced_independently() {
    let in_centre = |dc: &str, ids: core::ops::Range<u64>| {
        let dc = dc.to_owned();
        ids.map(move |id| Member { id, weight: 1, dc: dc.clone(), rack: String::new() })
    };
    let one: Vec<_> = in_centre("a", 0..4).collect();
    let both: Vec<_> = one.iter().cloned().chain(in_centre("b", 4..9)).collect();
    let partitions = Partitions::new(64).unwrap();
    let before = balance(partitions, &"a=3,b=2".parse().unwrap(), &one, &[], &[]).unwrap();
    let after = balance(partitions, &"a=3,b=2".parse().unwrap(), &both, &before, &[]).unwrap();
    for (before, after) in before.iter().zip(&after) {
        assert_eq!(after[..3], before[..], "replicas in the first data centre do not move");
        assert_eq!(after[3..].iter().filter(|id| **id >= 4).count(), 2);
    }
    assert_eq!((4..9).map(|id| load(&after, id)).sum::<usize>(), 128);
    assert!((4..9).all(|id| (25..=26).contains(&load(&after, id))));
}

/// Enumerates all valid replica sets.
fn allowed(copies: usize, members: &[Member<u64>]) -> Vec<ReplicaSet> {
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    let racks = members.iter().map(|member| &member.rack).collect::<BTreeSet<_>>().len();
    let subsets = (0..1usize << ids.len()).map(|bits| -> ReplicaSet {
        (0..ids.len())
            .filter(|position| bits >> position & 1 == 1)
            .map(|position| ids[position])
            .collect()
    });
    let is_allowed = |replica_set: &ReplicaSet| {
        replica_set.len() == copies && racks_used(members, replica_set) == copies.min(racks)
    };
    subsets.filter(is_allowed).collect()
}

/// The minimum number of moves that gives each node the same load as `plan`.
fn fewest_moves(
    held: &[ReplicaSet],
    allowed: &[ReplicaSet],
    members: &[Member<u64>],
    plan: &[ReplicaSet],
) -> usize {
    let wanted: Vec<usize> = members.iter().map(|member| load(plan, member.id)).collect();
    let mut reached = BTreeMap::from([(vec![0; members.len()], 0)]);
    for before in held {
        let mut next = BTreeMap::new();
        for (loads, moves) in &reached {
            for replica_set in allowed {
                let mut loads: Vec<usize> = loads.clone();
                for (member, load) in members.iter().zip(&mut loads) {
                    *load += usize::from(replica_set.contains(&member.id));
                }
                let moves = moves + replica_set.iter().filter(|id| !before.contains(id)).count();
                let best = next.entry(loads).or_insert(moves);
                *best = moves.min(*best);
            }
        }
        reached = next;
    }
    reached[&wanted]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn any_change_ends_in_balance(
        before in prop::collection::btree_map(0..12u64, (1..5u32, 0..4usize), 1..9),
        after in prop::collection::btree_map(0..12u64, (0..5u32, 0..4usize), 1..9),
        copies in 1..4u8,
    ) {
        let of = |nodes: &BTreeMap<u64, (u32, usize)>| -> Vec<Member<u64>> {
            nodes.iter().map(|(id, (weight, rack))| member((*id, *weight, *rack))).collect()
        };
        let (before, after) = (of(&before), of(&after));
        prop_assume!(after.iter().any(|member| member.weight > 0));
        let first = plan(64, copies, &before, &[]);
        check(64, copies, &before, &first);
        let second = plan(64, copies, &after, &first);
        check(64, copies, &after, &second);
        prop_assert_eq!(&plan(64, copies, &after, &second), &second,
            "a balanced plan is a fixed point");
    }

    /// An exhaustive search finds equally balanced plans with only slightly fewer moves.
    #[test]
    fn the_number_of_moves_is_nearly_minimal(
        before in prop::collection::btree_map(0..5u64, (1..3u32, 0..3usize), 1..5),
        after in prop::collection::btree_map(0..5u64, (1..3u32, 0..3usize), 1..5),
        copies in 1..4u8,
    ) {
        let of = |nodes: &BTreeMap<u64, (u32, usize)>| -> Vec<Member<u64>> {
            nodes.iter().map(|(id, (weight, rack))| member((*id, *weight, *rack))).collect()
        };
        let (before, after) = (of(&before), of(&after));
        let first = plan(8, copies, &before, &[]);
        let second = plan(8, copies, &after, &first);
        let allowed = allowed(usize::from(copies).min(after.len()), &after);
        let min = fewest_moves(&first, &allowed, &after, &second);
        let moved = moved(&first, &second);
        prop_assert!(moved <= min + 1 + min / 5, "{} instead of {}", moved, min);
    }
}
