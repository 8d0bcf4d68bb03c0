//! Selects a partition's replicas and fallbacks along a ring walk, according to replication
//! factors, data centres and racks.

use core::mem;
use std::collections::{BTreeMap, BTreeSet};

use crate::{Member, Replication};

/// Maximum number of fallbacks per partition. The list costs memory for every partition, and a
/// longer one would help only in an outage too large for placement to mask.
pub const MAX_FALLBACKS: usize = 8;

/// The location of each member, by index, and the number of replicas required in each data centre.
///
/// Selection follows Cassandra's `NetworkTopologyStrategy`: in each data centre, take the first
/// member encountered in every rack and, if there are fewer racks than replicas, the first other
/// members to make up the number. That number is known in advance, so a single pass decides each
/// member as it is encountered, and the replica set is in walk order.
#[derive(Debug)]
pub(crate) struct Topology {
    /// The location of each member.
    locations: Vec<Location>,
    /// Per data centre.
    quotas: Vec<Quota>,
    /// Total number of racks in all data centres.
    racks: usize,
}

#[derive(Debug, Clone, Copy)]
struct Location {
    /// Index of the data centre.
    centre: usize,
    /// Index of the rack among those of all data centres.
    rack: usize,
}

/// The replicas of one partition that a data centre still needs.
#[derive(Debug, Clone, Copy)]
struct Quota {
    copies: usize,
    /// Number of those replicas that may go to a rack that already has one.
    rack_repeats: usize,
}

impl Quota {
    /// Decides whether the next member on the walk becomes a replica. `rack_touched` is whether its
    /// rack already has one.
    fn take(&mut self, rack_touched: &mut bool) -> bool {
        if self.copies == 0 || (*rack_touched && self.rack_repeats == 0) {
            return false;
        }
        if mem::replace(rack_touched, true) {
            self.rack_repeats -= 1;
        }
        self.copies -= 1;
        true
    }
}

/// The members chosen for one partition, by index, in walk order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) replicas: Vec<usize>,
    pub(crate) fallbacks: Vec<usize>,
}

impl Topology {
    /// Builds the topology of these members, all of which must have a non-zero weight.
    pub(crate) fn new<I>(weighted_members: &[&Member<I>], replication: &Replication) -> Self {
        let mut centres: BTreeMap<&str, (usize, BTreeSet<&str>)> = BTreeMap::new();
        for member in weighted_members {
            let (members, racks) = centres.entry(&member.dc).or_default();
            *members += 1;
            racks.insert(&member.rack);
        }

        let mut quotas = Vec::with_capacity(centres.len());
        let mut by_rack = BTreeMap::new();
        for (centre, (dc, (members, racks))) in centres.into_iter().enumerate() {
            let copies = usize::from(replication.factor(dc)).min(members);
            quotas.push(Quota { copies, rack_repeats: copies.saturating_sub(racks.len()) });
            for rack in racks {
                let rack_index = by_rack.len();
                by_rack.insert((dc, rack), Location { centre, rack: rack_index });
            }
        }
        let locations = weighted_members
            .iter()
            .map(|member| by_rack[&(member.dc.as_str(), member.rack.as_str())])
            .collect();
        Topology { locations, quotas, racks: by_rack.len() }
    }

    /// Selects replicas and fallbacks from a walk that yields every member once. Stops as soon as
    /// both lists are full.
    pub(crate) fn place(&self, walk: impl Iterator<Item = usize>) -> Placed {
        let mut quotas = self.quotas.clone();
        let mut touched = vec![false; self.racks];
        let mut missing: usize = quotas.iter().map(|quota| quota.copies).sum();
        let mut placed = Placed { replicas: Vec::with_capacity(missing), fallbacks: Vec::new() };
        for member in walk {
            let Location { centre, rack } = self.locations[member];
            if quotas[centre].take(&mut touched[rack]) {
                placed.replicas.push(member);
                missing -= 1;
            } else if placed.fallbacks.len() < MAX_FALLBACKS {
                placed.fallbacks.push(member);
            }
            if missing == 0 && placed.fallbacks.len() == MAX_FALLBACKS {
                break;
            }
        }
        assert!(
            missing == 0,
            "a complete walk fills all quotas, which are capped at the number of members"
        );
        placed
    }
}

#[cfg(test)]
mod tests;
