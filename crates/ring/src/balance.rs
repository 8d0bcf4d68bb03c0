//! Plans replica placement when members join, leave or change, keeping existing replicas where
//! possible. Moving the data is left to the caller.

use core::fmt::Debug;
use std::collections::{BTreeMap, BTreeSet};

use crate::member::weighted_members;
use crate::{Error, Member, NodeKey, PartitionTable, Partitions, Replication};

mod centre;
mod copysets;
mod quota;

use centre::DataCentre;

/// Computes the target replica set of each partition.
///
/// Every member gets its weighted share, to within less than one partition. A partition's replicas
/// are on different nodes, and on as many racks of a data centre as possible; rack diversity takes
/// precedence over weights. Within those constraints, existing replicas stay where they are, so
/// that little data moves.
///
/// `held` is the current replica set of each partition. `planned` is the target of an earlier plan,
/// whose moves may be in progress; it is followed where that costs no extra moves. Both may name
/// former members, and both may be empty. A new cluster starts from the result of
/// [`PartitionTable::compute`].
///
/// A remaining replica keeps its position in the replica set, and a new replica takes the position
/// of a departing one.
///
/// ```
/// # use kvorum_ring::{Member, Partitions, balance};
/// # let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
/// let (partitions, replication) = (Partitions::new(64)?, "3".parse()?);
/// let three = balance(partitions, &replication, &[1u64, 2, 3].map(member), &[], &[])?;
/// let four = balance(partitions, &replication, &[1, 2, 3, 4].map(member), &three, &[])?;
/// let moved = four.iter().filter(|row| row.contains(&4)).count();
/// assert_eq!(moved, 64 * 3 / 4, "the new node gets its share, and no other replica moves");
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
///
/// # Errors
/// As [`PartitionTable::compute`].
pub fn balance<I: NodeKey + Ord + Clone + Debug>(
    partitions: Partitions,
    replication: &Replication,
    members: &[Member<I>],
    held: &[Vec<I>],
    planned: &[Vec<I>],
) -> Result<Vec<Vec<I>>, Error> {
    plan(partitions, replication, members, held, planned, |_| {})
}

/// Like [`balance`], but each node shares its partitions with few others, its *partners*. Messages
/// then travel in fewer and larger batches, and fewer combinations of lost nodes lose data. But a
/// lost node has fewer sources to be rebuilt from.
///
/// A change moves at most half as many replicas again as with [`balance`], some of them between
/// nodes that have not changed. A data centre with fewer than six nodes, or than twice its
/// replication factor, has few partners anyway, and gets the result of [`balance`].
///
/// ```
/// # use kvorum_ring::{Member, Partitions, balance_copysets};
/// # let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
/// let members: Vec<_> = (1..=12u64).map(member).collect();
/// let mut sets = balance_copysets(Partitions::new(64)?, &"3".parse()?, &members, &[], &[])?;
/// sets.retain(|set| set.contains(&1));
/// assert!(sets.iter().flatten().collect::<std::collections::BTreeSet<_>>().len() <= 5);
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
///
/// # Errors
/// As [`PartitionTable::compute`].
pub fn balance_copysets<I: NodeKey + Ord + Clone + Debug>(
    partitions: Partitions,
    replication: &Replication,
    members: &[Member<I>],
    held: &[Vec<I>],
    planned: &[Vec<I>],
) -> Result<Vec<Vec<I>>, Error> {
    plan(partitions, replication, members, held, planned, |centre| {
        if centre.copies < 2 || centre.members.len() < 2 * centre.copies.max(3) {
            return;
        }
        if held.is_empty() || centre.held.iter().all(Vec::is_empty) {
            centre.create_copysets();
        } else {
            centre.update_copysets();
        }
    })
}

/// Balances each data centre, and passes it to `refine`.
fn plan<I: NodeKey + Ord + Clone + Debug>(
    partitions: Partitions,
    replication: &Replication,
    members: &[Member<I>],
    held: &[Vec<I>],
    planned: &[Vec<I>],
    refine: impl Fn(&mut DataCentre<'_, I>),
) -> Result<Vec<Vec<I>>, Error> {
    replication.check()?;
    let weighted_members = weighted_members(members)?;
    let initial;
    let held = if held.is_empty() {
        let table = PartitionTable::compute(partitions, replication, members)?;
        initial = table.rows().map(|(_, replica_set)| replica_set.to_vec()).collect::<Vec<_>>();
        &initial
    } else {
        held
    };
    let mut centres: BTreeMap<&str, Vec<&Member<I>>> = BTreeMap::new();
    for member in weighted_members {
        centres.entry(&member.dc).or_default().push(member);
    }
    let mut chosen = vec![BTreeSet::new(); partitions.count() as usize];
    for (dc, members) in centres {
        let copies = usize::from(replication.factor(dc)).min(members.len());
        let mut centre = DataCentre::new(&members, copies, chosen.len());
        centre.take_over(held, planned);
        centre.fill();
        centre.even_out();
        refine(&mut centre);
        for (replica_set, chosen) in centre.replica_sets.iter().zip(&mut chosen) {
            chosen.extend(replica_set.iter().map(|node| members[*node].id.clone()));
        }
    }
    let none = Vec::new();
    let held = (0..chosen.len()).map(|partition| held.get(partition).unwrap_or(&none));
    Ok(held.zip(chosen).map(|(before, after)| in_order(before, after)).collect())
}

/// Orders a replica set so that remaining nodes keep their positions and new nodes fill the vacated
/// ones.
fn in_order<I: Ord + Clone>(before: &[I], mut after: BTreeSet<I>) -> Vec<I> {
    let stays: Vec<Option<I>> = before.iter().map(|node| after.take(node)).collect();
    let mut new = after.into_iter();
    let mut replica_set: Vec<I> =
        stays.into_iter().filter_map(|node| node.or_else(|| new.next())).collect();
    replica_set.extend(new);
    replica_set
}

/// Whether at most `repeats` nodes of a full or partial replica set share an earlier one's rack.
fn is_spread(nodes: impl Iterator<Item = usize> + Clone, racks: &[usize], repeats: usize) -> bool {
    let repeated = nodes.clone().enumerate().filter(|(position, node)| {
        nodes.clone().take(*position).any(|other| racks[other] == racks[*node])
    });
    repeated.count() <= repeats
}

/// A pseudo-random tie-breaker.
pub(crate) fn tie_breaker(partition: usize, node: usize) -> u64 {
    let tie_breaker = (partition as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ (node as u64 + 1).wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
    let tie_breaker = (tie_breaker ^ (tie_breaker >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    tie_breaker ^ (tie_breaker >> 32)
}

#[cfg(test)]
mod tests;
