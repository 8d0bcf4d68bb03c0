//! Growth runs: operators add and remove nodes through random nodes, in overlapping changes, during
//! the workload and other faults. At the end, every partition must be on exactly its target
//! replicas.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_cluster::Layout;
use kvorum_control::{ClusterChange, LayoutRequest, NodeChange};

use super::{Host, World};
use crate::coverage::moves_in_several_centres;
use crate::disk::DataLoss;
use crate::environment::event::{Event, HostIndex};
use crate::process::Process;
use crate::verdict::Violation;

/// The timeout of an operator's command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// The time allowed for rebalancing to finish once all nodes are up.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time allowed for cleanup. A node does one task at a time, and may be waiting for a message
/// that was silently dropped.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);

impl World {
    /// Submits a random layout change, and schedules the next.
    pub(super) fn submit_layout_change(&mut self) {
        // The final checks wait for rebalancing once, and then expect full replicas.
        if self.env.faults_ended {
            return;
        }
        let up: Vec<HostIndex> =
            (0..self.hosts.len()).filter(|host| self.env.is_up(*host)).collect();
        if let Some(host) = up.get(self.env.disk_random.index(up.len().max(1))).copied() {
            let (process, _) = self.hosts[host].running();
            let members = process.view().layout.clone();
            let willing: Vec<String> = members
                .iter()
                .flat_map(|layout| layout.members())
                .filter(|member| member.weight > 0)
                .map(|member| member.name.to_string())
                .collect();
            let is_mistake = self.config.has_mistakes() && self.env.disk_random.permille(300);
            let change = match is_mistake {
                true => Some(self.mistyped_change()),
                false if self.starts_alone() => self.change_from_one_node(&willing),
                false => self.node_change(&willing),
            };
            let old = change.as_ref().and_then(|change| self.removal_target(change));
            if let Some(change) = change
                && old.is_none_or(|old| self.can_tolerate(old, DataLoss::Lost))
            {
                let (ticket, until) =
                    (self.env.identities.next(), self.env.now + 2 * COMMAND_TIMEOUT);
                self.env.agreement.pending_removals.extend(old.map(|old| (ticket, (old, until))));
                // The operator confirms intended changes that reduce the replicas or their spread.
                let is_forced = match change {
                    _ if is_mistake => self.forces_mistakes,
                    NodeChange::Replace { .. } => !self.config.has_mistakes(),
                    _ => true,
                };
                let request = LayoutRequest::from(change).confirming_loss();
                let request = if is_forced { request.forced() } else { request };
                self.commands.insert(ticket);
                let (process, disk) = self.hosts[host].running();
                let change = ClusterChange::Layout(request);
                process.propose(ticket, change, COMMAND_TIMEOUT, disk, &mut self.env);
            }
        }
        if self.config.has_mistakes() && self.env.disk_random.permille(600) {
            self.restart_misconfigured();
        }
        let pause = self.env.disk_random.millis(100, 2500);
        // A partition has no checkpoints while it moves.
        let pause = if self.config.has_churn() { 8 * pause } else { pause };
        self.env.after(pause, Event::Operator);
    }

    /// The host that a change may remove with its data, as happens to a node that is removed or
    /// replaced while down.
    fn removal_target(&self, change: &NodeChange) -> Option<HostIndex> {
        let (NodeChange::Replace { old, .. } | NodeChange::Remove { name: old, .. }) = change
        else {
            return None;
        };
        (0..self.hosts.len()).find(|host| format!("n{host}") == **old)
    }

    /// The hosts that some running node knows to be removed.
    pub(super) fn removed(&self) -> BTreeSet<HostIndex> {
        let views = self.hosts.iter().filter_map(|host| host.process.as_ref().map(Process::view));
        let removed = views.flat_map(|view| &view.layout).flat_map(|layout| layout.removed());
        removed.map(|node| self.env.host_of(*node)).collect()
    }

    /// The hosts whose removal was requested or voted for, and so may yet be decided.
    pub(super) fn maybe_removed(&self) -> BTreeSet<HostIndex> {
        let votes = self.hosts.iter().filter_map(|host| host.disk.accepted());
        let removed = votes.flat_map(|state| &state.layout).flat_map(|layout| layout.removed());
        let asked =
            self.env.agreement.pending_removals.values().filter(|(_, until)| self.env.now < *until);
        removed.map(|node| self.env.host_of(*node)).chain(asked.map(|(host, _)| *host)).collect()
    }

    /// Draws a layout change. The first nodes always stay, so that there are enough for the
    /// replication factor.
    fn node_change(&mut self, willing: &[String]) -> Option<NodeChange> {
        let random = &mut self.env.disk_random;
        let names: Vec<String> = (0..self.hosts.len()).map(|host| format!("n{host}")).collect();
        let (min, max) = (self.config.replication, self.config.max_replicas());
        let stay = usize::from(max);
        let (inside, outside): (Vec<&String>, Vec<&String>) =
            names[stay..].iter().partition(|name| willing.contains(name));
        let mut one_of = |names: &[&String]| -> Option<std::sync::Arc<str>> {
            names.get(random.index(names.len().max(1))).map(|name| name.as_str().into())
        };
        let (old, new) = (one_of(&inside), one_of(&outside));
        let name = one_of(&willing.iter().collect::<Vec<_>>());
        match random.below(7) {
            0 => Some(NodeChange::Leave { names: vec![old?], is_forced: false }),
            1 => Some(NodeChange::Replace { old: old?, new: new? }),
            2 => {
                let weight = Some(1 + random.below(3) as u32);
                Some(NodeChange::Set { name: name?, weight, dc: None, rack: None })
            }
            3 => Some(NodeChange::Remove { name: old?, is_forced: false }),
            4 => {
                let replication = if random.permille(500) { min } else { max };
                Some(NodeChange::Replicate(self.config.by_centre(replication)))
            }
            _ => Some(NodeChange::Add { name: new?, weight: None }),
        }
    }

    /// Waits for rebalancing to finish.
    pub(super) fn await_rebalancing(&mut self) {
        let is_settled = |host: &Host| {
            let view = host.process.as_ref().map(Process::view);
            view.and_then(|view| view.layout.as_ref()).is_some_and(|layout| !layout.is_moving())
        };
        let view = self.hosts[0].process.as_ref().map(Process::view);
        let layout = view.and_then(|view| view.layout.as_ref());
        self.env.stats.layouts += layout.map_or(0, |layout| layout.epoch() - 1);
        let are_settled = |world: &mut Self| world.hosts.iter().all(is_settled);
        if !self.run_until(REBALANCE_TIMEOUT, are_settled) {
            let late = self.hosts.iter().enumerate().filter(|(_, host)| !is_settled(host));
            self.violations.extend(late.map(|(node, _)| Violation::StillMoving { node }));
        }
    }

    /// Checks that no rebalancing step removes a replica from a data centre that should keep it.
    pub(super) fn check_rebalancing_steps(&mut self) {
        for (before, after) in self.env.agreement.steps() {
            let version = after.version.number;
            let Some((before, after)) = before.layout.as_ref().zip(after.layout.as_ref()) else {
                continue;
            };
            self.env.coverage.moves_in_several_centres +=
                u64::from(moves_in_several_centres(before));
            let thinned = thinned(before, after);
            self.violations
                .extend(thinned.map(|partition| Violation::Thinned { partition, version }));
        }
    }

    /// Checks that nodes delete the partitions that they no longer replicate.
    pub(super) fn expect_cleared(&mut self) {
        if !self.run_until(CLEANUP_TIMEOUT, |world| world.leftovers().is_empty()) {
            let leftovers = self.leftovers();
            self.violations.extend(leftovers);
        }
    }

    /// Finds keys stored on nodes that do not replicate their partition.
    fn leftovers(&mut self) -> Vec<Violation> {
        let mut leftovers = Vec::new();
        let Some(Host { process: Some(process), .. }) = self.hosts.first() else {
            return leftovers;
        };
        let view = process.view().clone();
        for (index, name) in self.clients.keys().iter().enumerate() {
            let Some(key) = self.stored_key(name) else { continue };
            let partition = key.partition();
            let holders: Vec<HostIndex> =
                view.replicas(partition).map(|replica| self.env.host_of(replica.id)).collect();
            for (node, host) in self.hosts.iter_mut().enumerate() {
                let has_any = !matches!(host.disk.store.load(&key), Ok(None));
                // A node that was removed as lost keeps its data.
                let id = self.env.id(node);
                let mut exclusions = view.layout.iter().flat_map(|layout| layout.exclusions());
                let keeps =
                    exclusions.any(|it| it.node == id && it.partitions.contains(&partition));
                if !holders.contains(&node) && !keeps && has_any {
                    leftovers.push(Violation::Leftover { node, key: index });
                }
            }
        }
        leftovers
    }
}

/// The partitions for which a data centre has fewer replicas than both its previous and its target
/// count.
fn thinned<'a>(before: &'a Layout, after: &'a Layout) -> impl Iterator<Item = u16> + 'a {
    let count = |layout: &Layout, nodes: &[u16], centre: &str| {
        nodes.iter().filter(|node| *layout.members()[usize::from(**node)].dc == *centre).count()
    };
    let thinned = after.all_partitions().filter(move |partition| {
        after.members().iter().any(|member| {
            let held = |layout: &Layout| count(layout, &layout.holders(*partition), &member.dc);
            held(after) < held(before).min(count(after, after.wanted(*partition), &member.dc))
        })
    });
    thinned.map(|partition| partition.0)
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::LayoutMember;
    use kvorum_record::NodeId;
    use kvorum_ring::{Partitions, Replication};

    use super::*;

    /// A layout of one partition whose target replicas are nodes 2 and 3. Even and odd nodes are in
    /// different data centres.
    fn held_by(holders: [u16; 2]) -> Layout {
        let member = |id: u64| LayoutMember {
            id: NodeId(id),
            name: format!("n{id}").into(),
            dc: format!("dc{}", id % 2).into(),
            rack: "rack".into(),
            weight: 1,
        };
        let (members, one) = ((0..4).map(member).collect(), Partitions::new(1).unwrap());
        let (rows, fallbacks) = (vec![holders.into()], vec![Vec::new()]);
        let layout =
            Layout::from_parts(1, Replication::PerCentre(1), members, one, rows, fallbacks);
        layout.unwrap().with_plan(vec![vec![2, 3]], BTreeSet::new()).unwrap()
    }

    #[test]
    fn a_replica_that_moves_to_another_data_centre_is_detected() {
        assert_eq!(thinned(&held_by([0, 1]), &held_by([2, 1])).count(), 0);
        assert_eq!(thinned(&held_by([0, 1]), &held_by([0, 2])).count(), 1);
    }
}
