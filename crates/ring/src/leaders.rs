//! Orders replica sets so that the first replicas are spread evenly. That moves no data.

mod assignment;

use std::collections::{BTreeMap, BTreeSet};

use crate::Member;
use crate::balance::tie_breaker;
use assignment::{Capacity, assign};

/// Reorders the replica sets, so that each member is first in its weighted share of them, as far as
/// its replicas allow. The same holds for the first replicas within each data centre. A set keeps
/// its order unless that has to change, so a second call changes nothing.
///
/// `threads` is the number of threads among which a member divides its partitions, by their
/// remainders. Those get even shares too. The replicas in `leading_dc` come before all others.
/// Members without weight, and unknown nodes, come last.
///
/// ```
/// # use kvorum_ring::{Member, balance_leaders};
/// # let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
/// let mut sets = vec![vec![1, 2, 3]; 12];
/// balance_leaders(&mut sets, &[1, 2, 3].map(member), |_| 2, None);
/// assert_eq!(sets.iter().filter(|set| set[0] == 3).count(), 4);
/// ```
pub fn balance_leaders<I: Ord>(
    replica_sets: &mut [Vec<I>],
    members: &[Member<I>],
    threads: impl Fn(&I) -> u16,
    leading_dc: Option<&str>,
) {
    let mut members: Vec<_> = members.iter().filter(|member| member.weight > 0).collect();
    members.sort_by_key(|member| &member.id);
    let index: BTreeMap<&I, usize> = members.iter().map(|member| &member.id).zip(0..).collect();
    let capacity = |member: &&Member<I>| Capacity {
        weight: member.weight.into(),
        threads: threads(&member.id).max(1).into(),
    };
    let capacities: Vec<_> = members.iter().map(capacity).collect();
    let centres: Vec<&str> = members.iter().map(|member| member.dc.as_str()).collect();
    let known = |set: &Vec<I>| set.iter().filter_map(|id| index.get(id).copied()).collect();
    let mut orders: Vec<Vec<usize>> = replica_sets.iter().map(known).collect();

    for dc in BTreeSet::from_iter(centres.iter().copied()) {
        order_within(dc, &mut orders, &centres, &capacities);
    }
    order_centres(leading_dc, &mut orders, &centres, &capacities);

    for (replica_set, order) in replica_sets.iter_mut().zip(orders) {
        let position = |id: &I| order.iter().position(|node| members[*node].id == *id);
        replica_set.sort_by_key(|id| position(id).unwrap_or(usize::MAX));
    }
}

/// Reorders one centre's replicas, among the positions that they have.
fn order_within(dc: &str, orders: &mut [Vec<usize>], centres: &[&str], capacities: &[Capacity]) {
    let mut locals = orders.to_vec();
    for local in &mut locals {
        local.retain(|node| centres[*node] == dc);
    }
    for (partition, chosen) in assign(&locals, capacities) {
        let local = &mut locals[partition];
        local.swap(0, chosen);
        // If the first replica fails, its partitions should not all pass to the same node.
        let followers = &mut local[1..];
        followers.rotate_left((tie_breaker(partition, 0) % followers.len() as u64) as usize);
        let positions = orders[partition].iter_mut().filter(|node| centres[**node] == dc);
        for (position, node) in positions.zip(local) {
            *position = *node;
        }
    }
}

/// Moves the first replica of one centre to the front.
fn order_centres(
    leading_dc: Option<&str>,
    orders: &mut [Vec<usize>],
    centres: &[&str],
    capacities: &[Capacity],
) {
    let is_leading = |node: &usize| Some(centres[*node]) == leading_dc;
    let mut candidates = Vec::new();
    for order in orders.iter_mut() {
        order.sort_by_key(|node| !is_leading(node));
        let mut seen = BTreeSet::new();
        let mut firsts = order.clone();
        firsts.retain(|node| seen.insert(centres[*node]));
        if firsts.iter().any(is_leading) {
            firsts.truncate(1);
        }
        candidates.push(firsts);
    }
    for (partition, chosen) in assign(&candidates, capacities) {
        orders[partition].sort_by_key(|node| *node != candidates[partition][chosen]);
    }
}
