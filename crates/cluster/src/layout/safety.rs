//! The safety check that every change of placement passes before it is proposed, and the warning
//! for racks that distort the shares. Both judge the target placement, not the moves in progress.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::Replication;

use super::{Layout, LayoutChange, LayoutError, LayoutMember};
use crate::PoolId;

/// A node is overloaded when it holds more than this multiple of its weighted share.
const OVERLOAD: f64 = 1.25;

/// How a change would make the data less safe, or why it is probably a mistake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Hazard {
    #[error(
        "data centre {dc} would lose all its replicas; check the spelling of the data centres. To \
         remove one, first decommission its nodes with `kvctl node leave`"
    )]
    DropsCentre { dc: String },
    #[error("the replicas of each partition in {dc} would drop from {before} to {after}")]
    FewerReplicas { dc: String, before: usize, after: usize },
    #[error("the replicas in {dc} would span {after} of {before} racks; add a node in that rack")]
    FewerRacks { dc: String, before: usize, after: usize },
    #[error(
        "the cluster has no data centre {dc}; check the spelling. To add one, first name it in \
         `kvctl layout replicate`"
    )]
    UnknownCentre { dc: String },
}

/// The least protection that a data centre gives any partition.
#[derive(Clone, Copy, Debug, Default)]
struct Spread {
    replicas: usize,
    racks: usize,
}

impl Layout {
    /// As [`Layout::changed`], but fails if the change needs the operator's confirmation.
    pub fn safely_changed(
        &self,
        change: &LayoutChange,
        now: RowVersion,
    ) -> Result<Self, LayoutError> {
        let next = self.changed(change, now)?;
        // Each pool is judged by itself. The weakest partition of all would be one that has no
        // replica in a data centre anyway, and would hide what the others lose there.
        for pool in self.pools.in_use() {
            let Some(hazard) = self.hazard(pool, change, &next) else { continue };
            let why = match self.pools.owner(pool) {
                Some(owner) => format!("in keyspace `{}`, {hazard}", owner.keyspace),
                None => hazard.to_string(),
            };
            return Err(LayoutError::Unsafe { why });
        }
        Ok(next)
    }

    fn hazard(&self, pool: PoolId, change: &LayoutChange, next: &Self) -> Option<Hazard> {
        let destination = match change {
            // Its replicas are lost already; the removal only starts their reconstruction.
            LayoutChange::Remove { .. } | LayoutChange::RemoveMany { .. } => return None,
            LayoutChange::Set { dc, .. } => dc.as_ref(),
            LayoutChange::Replace { new, .. } => Some(&new.dc),
            LayoutChange::Add(_)
            | LayoutChange::Leave(_)
            | LayoutChange::Replicate(_)
            | LayoutChange::ReplicatePool(..) => None,
        };
        if let Some(dc) = destination.filter(|dc| !self.has_centre(dc)) {
            return Some(Hazard::UnknownCentre { dc: dc.to_string() });
        }
        self.centres().into_iter().find_map(|dc| {
            let before = self.spread(pool, dc);
            let after = next.spread(pool, dc);
            let dc = dc.to_owned();
            if before.replicas > 0 && after.replicas == 0 {
                let is_planned =
                    matches!(change, LayoutChange::Leave(_)) && next.is_redundant(pool);
                return match change {
                    _ if is_planned => None,
                    LayoutChange::Replicate(_) => Some(Hazard::DropsCentre { dc }),
                    _ => Some(Hazard::FewerReplicas { dc, before: before.replicas, after: 0 }),
                };
            }
            if after.replicas < before.replicas {
                let (before, after) = (before.replicas, after.replicas);
                return Some(Hazard::FewerReplicas { dc, before, after });
            }
            let corrects_rack = matches!(change, LayoutChange::Set { node, rack: Some(_), .. }
                if self.overloaded(&dc).iter().any(|(member, _)| member.id == *node));
            let hazard = Hazard::FewerRacks { dc, before: before.racks, after: after.racks };
            (after.racks < before.racks && !corrects_rack).then_some(hazard)
        })
    }

    /// Whether the replication setting names this data centre, or an active member is in it.
    pub fn has_centre(&self, dc: &str) -> bool {
        matches!(self.replication(), Replication::Centres(factors) if factors.contains_key(dc))
            || self.active_in(dc).next().is_some()
    }

    /// The data centres of the members that take data.
    pub fn centres(&self) -> BTreeSet<&str> {
        self.members.iter().filter(|member| member.weight > 0).map(|member| &*member.dc).collect()
    }

    /// One warning for each rack whose nodes hold far more than their weights call for. Replicas
    /// are spread over all racks, so a node alone in a mistyped rack gets every partition.
    #[must_use]
    pub fn rack_warnings(&self) -> Vec<String> {
        let mut racks: BTreeMap<(&str, &str), Vec<(&LayoutMember, f64)>> = BTreeMap::new();
        for dc in self.centres() {
            for (member, fair) in self.overloaded(dc) {
                racks.entry((dc, &member.rack)).or_default().push((member, fair));
            }
        }
        let warning = |((dc, rack), mut nodes): ((&str, &str), Vec<(&LayoutMember, f64)>)| {
            nodes.sort_by_key(|(member, _)| &member.name);
            let names: Vec<&str> = nodes.iter().map(|(member, _)| &*member.name).collect();
            let (first, fair) = nodes[0];
            format!(
                "rack {rack} in {dc} has too few nodes ({}): replicas are spread over all racks, \
                 so {name} gets {} partitions where its weight calls for {fair:.0}. If it is in \
                 the wrong rack, run `kvctl node set {name} --rack RACK`; otherwise add nodes to \
                 this rack",
                names.join(", "),
                self.partitions_of(PoolId::SHARED)
                    .flat_map(|partition| self.wanted(partition))
                    .filter(|index| Some(**index) == self.index_of(first.id))
                    .count(),
                name = first.name,
            )
        };
        racks.into_iter().map(warning).collect()
    }

    /// The overloaded members of a data centre, each with the share that its weight calls for.
    fn overloaded(&self, dc: &str) -> Vec<(&LayoutMember, f64)> {
        let mut shares: BTreeMap<NodeId, f64> = BTreeMap::new();
        // Other pools have other factors, so their shares say nothing about the racks.
        for index in self.partitions_of(PoolId::SHARED).flat_map(|id| self.wanted(id)) {
            *shares.entry(self.members[usize::from(*index)].id).or_default() += 1.0;
        }
        let share = |member: &LayoutMember| shares.get(&member.id).copied().unwrap_or(0.0);
        let mut members: Vec<&LayoutMember> = self.active_in(dc).collect();
        // A node holds each partition at most once; the lighter nodes share its excess.
        members.sort_by_key(|member| core::cmp::Reverse(member.weight));
        let mut replicas: f64 = members.iter().map(|member| share(member)).sum();
        let mut weight: f64 = members.iter().map(|member| f64::from(member.weight)).sum();
        let all = f64::from(self.hash_space.count());
        let overloaded = members.into_iter().filter_map(|member| {
            let fair = (replicas * f64::from(member.weight) / weight).min(all);
            replicas -= fair;
            weight -= f64::from(member.weight);
            (share(member) > (fair * OVERLOAD).max(fair + 1.0)).then_some((member, fair))
        });
        overloaded.collect()
    }

    pub(crate) fn active_in<'a>(&'a self, dc: &str) -> impl Iterator<Item = &'a LayoutMember> {
        self.members.iter().filter(move |member| member.weight > 0 && *member.dc == *dc)
    }

    /// Whether every data centre meets its replication factor, with at least two replicas in all.
    fn is_redundant(&self, pool: PoolId) -> bool {
        let replicas = |dc: &&str| self.spread(pool, dc).replicas;
        let replication = self.pools.replication(pool);
        let centres = self.centres();
        centres.iter().all(|dc| replicas(dc) >= usize::from(replication.factor(dc)))
            && centres.iter().map(replicas).sum::<usize>() > 1
    }

    fn spread(&self, pool: PoolId, dc: &str) -> Spread {
        let of_partition = |replicas: &[u16]| {
            let members = replicas.iter().map(|index| &self.members[usize::from(*index)]);
            let local = members.filter(|member| *member.dc == *dc);
            let racks: BTreeSet<&str> = local.clone().map(|member| &*member.rack).collect();
            Spread { replicas: local.count(), racks: racks.len() }
        };
        let weakest = |a: Spread, b: Spread| Spread {
            replicas: a.replicas.min(b.replicas),
            racks: a.racks.min(b.racks),
        };
        let targets = self.partitions_of(pool).map(|partition| self.wanted(partition));
        targets.map(of_partition).reduce(weakest).unwrap_or_default()
    }
}
