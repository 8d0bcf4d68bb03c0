//! What each node leads and serves, and which of its load more nodes cannot divide.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{Catalog, Layout, UNSPLIT_LABEL, range_remedy};
use kvorum_record::{KeyspaceId, NodeId};
use kvorum_ring::{PartitionId, Placement};

use super::Inspector;
use super::skew::MIN_BYTES;
use crate::imbalance::{FACTOR, relative_to_shares};
use crate::{PartitionUsage, UsageUnit};

/// Requests are sampled, so a lower rate says little about their partitions.
const MIN_REQUESTS: f64 = 20.0;
/// With fewer replicas for each shard thread, some threads lead nothing.
const REPLICAS_PER_THREAD: usize = 4;
/// A cluster with fewer threads has chosen few partitions on purpose.
const MIN_THREADS: usize = 32;

/// The work of one member of a layout.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeWorkload {
    /// The partitions of which it is the first replica.
    pub leads: u32,
    /// The same after rebalancing.
    pub wanted_leads: u32,
    /// The fraction of the current requests that is for the partitions which it leads.
    pub share: f64,
    /// The same after rebalancing.
    pub wanted_share: f64,
    /// The other nodes with which it shares a partition after rebalancing.
    pub partners: u32,
}

/// A partition that is most of a node's load. No other node can take over a part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hotspot {
    /// The node's name.
    pub node: String,
    /// Whether the load is requests or data.
    pub unit: UsageUnit,
    /// The keyspace's name.
    pub keyspace: String,
    /// The partition.
    pub partition: PartitionId,
    /// Its share of that load, in thousandths.
    pub permille: u32,
    /// The cause and the remedy.
    pub message: String,
}

/// The cluster's requests or data, as far as gossip tells.
#[derive(Debug, Default)]
pub(super) struct Spread {
    largest: BTreeMap<(PartitionId, KeyspaceId), f64>,
    /// The rest, which is taken to be even, for each partition.
    typical: f64,
}

impl Spread {
    pub(super) fn of(&self, partition: PartitionId) -> f64 {
        let all = (partition, KeyspaceId(0))..=(partition, KeyspaceId(u32::MAX));
        self.typical + self.largest.range(all).map(|(_, amount)| amount).sum::<f64>()
    }
}

impl Inspector<'_> {
    pub(crate) fn workloads(&self, layout: &Layout) -> BTreeMap<NodeId, NodeWorkload> {
        let mut spread = self.spread(layout, UsageUnit::Requests);
        if spread.largest.is_empty() {
            spread.typical = 1.0;
        }
        let total: f64 = layout.all_partitions().map(|partition| spread.of(partition)).sum();
        let targets = layout.ordered_targets(|id| self.topo.members.presumed_shards(*id));
        let mut workloads: BTreeMap<NodeId, NodeWorkload> = BTreeMap::new();
        let mut pairs = BTreeSet::new();
        for ((partition, replicas), target) in layout.table().rows().zip(targets) {
            let share = spread.of(partition) / total;
            let first = workloads.entry(layout.members()[usize::from(replicas[0])].id).or_default();
            first.leads += 1;
            first.share += share;
            let successor = workloads.entry(target[0]).or_default();
            successor.wanted_leads += 1;
            successor.wanted_share += share;
            for node in &target {
                pairs.extend(target.iter().map(|other| (*node, *other)));
            }
        }
        for (node, other) in pairs {
            workloads.entry(node).or_default().partners += u32::from(node != other);
        }
        workloads
    }

    /// Whether a journal would give a range away if a thread were idle. A new node then helps.
    fn waits_for_thread(&self, keyspace: KeyspaceId, partition: PartitionId) -> bool {
        let wanted = format!("{}:{}:busy", keyspace.0, partition.0);
        let labels = self.topo.members.labels();
        let live = labels.iter().filter(|(member, _)| self.topo.members.is_live(**member));
        let unsplit = live.filter_map(|(_, labels)| labels.get(UNSPLIT_LABEL));
        unsplit.flat_map(|text| text.split(' ')).any(|word| word == wanted)
    }

    pub(super) fn hotspots(&self) -> Vec<Hotspot> {
        let Some(current) = self.topo.current() else { return Vec::new() };
        let Some(layout) = &current.layout else { return Vec::new() };
        let mut hotspots = Vec::new();
        for (unit, noun) in [(UsageUnit::Requests, "requests"), (UsageUnit::Bytes, "data")] {
            let spread = self.spread(layout, unit);
            if spread.largest.is_empty() {
                continue;
            }
            let mut loads = vec![0.0; layout.members().len()];
            for partition in layout.all_partitions() {
                for index in layout.holders(partition) {
                    loads[usize::from(index)] += spread.of(partition);
                }
            }
            for ((partition, id), amount) in spread.largest {
                let Some(keyspace) = current.catalog.by_id(id) else { continue };
                if self.waits_for_thread(id, partition) {
                    continue;
                }
                let keyspace = &keyspace.name;
                for index in layout.holders(partition).into_iter().map(usize::from) {
                    let permille = (1000.0 * amount / loads[index]) as u32;
                    if permille <= 500 {
                        continue;
                    }
                    let node = layout.members()[index].name.to_string();
                    let message = format!(
                        "partition {} of keyspace `{keyspace}` has {}% of {node}'s {noun}; {}",
                        partition.0,
                        permille / 10,
                        remedy(&current.catalog, id, keyspace)
                    );
                    let keyspace = keyspace.to_string();
                    hotspots.push(Hotspot { node, unit, keyspace, partition, permille, message });
                }
            }
        }
        hotspots
    }

    pub(super) fn imbalance_warning(&self) -> Option<String> {
        let (id, times) = self.imbalance.worst(self.topo.now)?;
        let name = self.topo.member_name(id);
        let cause = self.cause_of_imbalance(id, &name)?;
        Some(format!(
            "{name} has been busier than the others for over a minute, with {times:.1} times its \
             share of the operations: {cause}"
        ))
    }

    /// `None` if the imbalance is intended.
    fn cause_of_imbalance(&self, id: NodeId, name: &str) -> Option<String> {
        let layout = self.topo.layout()?;
        let is_own = |spot: &Hotspot| spot.node == name && spot.unit == UsageUnit::Requests;
        if let Some(hotspot) = self.hotspots().into_iter().find(is_own) {
            let catalog = &self.topo.current()?.catalog;
            let keyspace = catalog.by_name(&hotspot.keyspace)?.id;
            // It is in one partition on purpose, which matters only if it leaves nodes idle.
            if let Placement::Single(_) = catalog.placement(keyspace) {
                catalog.scaling_warning(keyspace, layout)?;
            } else if catalog.chosen_partitions(keyspace).len() == 1 {
                catalog.range_warning(keyspace, layout)?;
            }
            return Some(hotspot.message);
        }
        let has_excess = |amount: &dyn Fn(NodeId) -> f64| {
            relative_to_shares(self.topo, amount).get(&id).is_some_and(|times| *times >= FACTOR)
        };
        let workload = self.workloads(layout).remove(&id).unwrap_or_default();
        let cause = if has_excess(&|node| layout.share(node) as f64) {
            "it holds more replicas than its weight asks for; add nodes, evenly over the racks"
        } else if workload.leads > workload.wanted_leads {
            "it leads too many partitions; they are evened out once no upgrade, rebalancing or \
             recovery is in progress"
        } else if layout.members().iter().any(|member| !self.topo.members.is_live(member.id)) {
            "it may be standing in for a node that is down"
        } else if has_excess(&|node| self.usage(node, UsageUnit::Requests).total as f64) {
            "clients send it more requests than the others; give them all nodes' addresses, and \
             see `kvctl hotkeys`"
        } else {
            "its partitions are the busiest; see `kvctl top` and `kvctl hotkeys`"
        };
        Some(cause.to_owned())
    }

    pub(super) fn threads_warning(&self) -> Option<String> {
        let layout = self.topo.layout()?;
        let holders = layout.members().iter().filter(|member| member.weight > 0);
        let shards = holders.filter_map(|member| self.topo.members.shards(member.id));
        let threads: usize = shards.map(usize::from).sum();
        let replicas: usize = layout.all_partitions().map(|id| layout.wanted(id).len()).sum();
        if threads < MIN_THREADS || threads * REPLICAS_PER_THREAD <= replicas {
            return None;
        }
        Some(format!(
            "{threads} shard threads share only {} partitions, so more nodes or cores add little; \
             to grow further, restore a backup into a cluster with more --partitions",
            layout.partition_count()
        ))
    }

    fn usage(&self, id: NodeId, unit: UsageUnit) -> PartitionUsage {
        let member = self.topo.members.get(&id).filter(|member| member.state().is_live());
        member.and_then(|member| PartitionUsage::announced_by(member, unit)).unwrap_or_default()
    }

    pub(super) fn spread(&self, layout: &Layout, unit: UsageUnit) -> Spread {
        let mut total = 0.0;
        let mut largest = BTreeMap::new();
        for (member, _) in self.topo.remaining() {
            let usage = self.usage(*member.id(), unit);
            total += usage.total as f64;
            for (keyspace, partition, amount) in usage.amounts {
                *largest.entry((partition, keyspace)).or_default() += amount as f64;
            }
        }
        let least = if unit == UsageUnit::Bytes { MIN_BYTES } else { MIN_REQUESTS };
        let partitions = layout.partition_count();
        // One that is merely the largest by chance would count twice.
        let least = least.max(2.0 * total / f64::from(partitions.max(4)));
        largest
            .retain(|(partition, _), amount| *amount >= least && layout.has_partition(*partition));
        let rest = total - largest.values().sum::<f64>();
        Spread { largest, typical: rest.max(0.0) / f64::from(partitions) }
    }
}

fn remedy(catalog: &Catalog, id: KeyspaceId, keyspace: &str) -> String {
    match catalog.placement(id) {
        Placement::Single(_) => format!(
            "placement `single` uses one replica set and one thread, so use larger machines, or {}",
            catalog.remedy_for_single(id).unwrap_or_default()
        ),
        Placement::Range(_) => range_remedy(keyspace),
        Placement::Tag => "spread its keys over more tags; see `kvctl hotkeys`".to_owned(),
        _ => "spread it over more keys or more tags; see `kvctl hotkeys`".to_owned(),
    }
}
