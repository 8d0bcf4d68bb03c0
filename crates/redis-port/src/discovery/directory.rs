//! Chooses the node that clients should use for each database and slot, without I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{Address, PoolId, View, ViewMember};
use kvorum_gossip::State;
use kvorum_record::NodeId;
use kvorum_redis_leader::Database;
use kvorum_ring::{PartitionId, Placement};

use super::{STATE, STOPPING, TAKEN_OVER};
use crate::settings::RedisPort;

pub(super) const SLOT_BITS: u32 = 14;

pub(crate) struct Directory {
    pub(super) me: NodeId,
    /// The names of the Sentinel masters, each with its database.
    pub(super) names: Arc<[(String, u8)]>,
    /// Whether any client is known to use Sentinel discovery.
    pub(super) is_in_use: bool,
    pub(super) members: BTreeMap<NodeId, Member>,
    /// Whether this node reaches most of the layout's nodes.
    pub(super) has_majority: bool,
    /// By database. Empty without a layout.
    pub(super) masters: Vec<Master>,
    /// The owners of equal ranges of slots. There is one, unless `db0` has placement `tag`.
    pub(super) owners: Vec<NodeId>,
    /// When the owners last changed.
    pub(super) since: Duration,
    /// When that last changed the nodes' shares of the keys.
    pub(crate) shares_since: Duration,
}

#[derive(Clone)]
pub(super) struct Member {
    pub(super) health: Health,
    /// A bit for each database that it has taken over from a node that was down.
    pub(super) taken_over: u16,
    /// The hosts and port numbers.
    pub(super) addresses: BTreeMap<RedisPort, (String, u16)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Ready,
    /// It gets no new clients, but keeps those that it has.
    Suspect,
    Down,
}

#[derive(Clone)]
pub(super) struct Master {
    pub(super) node: NodeId,
    /// The nodes that clients may be using: those that were named, and have not been down since.
    pub(super) named: BTreeSet<NodeId>,
    /// Whether this node is the master in place of a preferred one. It stays so when that returns,
    /// because some clients close their connections whenever the answer changes.
    pub(super) is_taken_over: bool,
    /// Without one, this node may be cut off, and its choice is worthless.
    pub(super) has_quorum: bool,
    pub(super) exists: bool,
}

/// The master of a node that calls itself a replica.
pub(crate) struct Upstream<'a> {
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    pub(crate) is_linked: bool,
}

/// The members that may serve clients, now or after a restart.
pub(super) fn members(view: &View, disconnected: &BTreeSet<Address>) -> BTreeMap<NodeId, Member> {
    let mut members = BTreeMap::new();
    for (&id, member) in view.members.iter().filter(|(_, member)| member.state != State::Left) {
        let state = view.label(id, STATE).unwrap_or("");
        let is_connected = id == view.me || !disconnected.contains(&member.peer);
        let health = match member.state {
            _ if state == STOPPING || view.is_stopping(id) && !is_connected => Health::Down,
            State::Up if is_connected && state.is_empty() && !view.is_impaired(id) => Health::Ready,
            State::Up => Health::Suspect,
            State::Suspect if is_connected => Health::Suspect,
            _ => Health::Down,
        };
        let address = |port: RedisPort| {
            let (host, number) = view.label(id, port.name())?.rsplit_once(':')?;
            Some((port, (host.trim_matches(['[', ']']).to_owned(), number.parse().ok()?)))
        };
        let addresses = RedisPort::ALL.into_iter().filter_map(address).collect();
        let taken_over = view.label(id, TAKEN_OVER).and_then(|bits| bits.parse().ok()).unwrap_or(0);
        members.insert(id, Member { health, taken_over, addresses });
    }
    members
}

impl Directory {
    pub(super) fn empty(me: NodeId, names: Arc<[(String, u8)]>) -> Self {
        Self {
            me,
            names,
            is_in_use: false,
            members: BTreeMap::new(),
            has_majority: false,
            masters: Vec::new(),
            owners: Vec::new(),
            since: Duration::ZERO,
            shares_since: Duration::ZERO,
        }
    }

    /// `default` is the placement of the databases that do not exist yet.
    pub(super) fn next(
        &self,
        view: &View,
        members: BTreeMap<NodeId, Member>,
        default: Placement,
        is_in_use: bool,
        now: Duration,
    ) -> Self {
        let mut next = Self {
            members,
            is_in_use,
            since: now,
            ..Self::empty(view.me, Arc::clone(&self.names))
        };
        let Some(layout) = &view.layout else { return next };
        let placed = layout.members().iter().filter(|member| !layout.is_removed(member.id));
        let reached = placed
            .clone()
            .filter(|placed| view.members.get(&placed.id).is_some_and(ViewMember::is_usable));
        next.has_majority = 2 * reached.count() > placed.count();
        for database in Database::all() {
            let keyspace = view.catalog.by_name(database.keyspace());
            let placement = match (keyspace, default) {
                (Some(keyspace), _) => view.catalog.placement(keyspace.id),
                (None, Placement::Single(_)) => {
                    Placement::Single(view.least_used_partition(database.keyspace()))
                }
                (None, placement) => placement,
            };
            let pool = keyspace.map_or(PoolId::SHARED, |keyspace| view.catalog.pool(keyspace.id));
            let hash_space = layout.hash_space();
            let part = placement.partition_of(hash_space, database.keyspace().as_bytes());
            let partition = pool.counterpart(part, hash_space);
            let bit = 1 << database.number();
            let node = next.choose(view, partition, RedisPort::Standalone, bit);
            let has_quorum = match placement {
                Placement::Single(_) => view.has_quorum(partition, |replica| replica.up),
                _ => next.has_majority,
            };
            let old = self.masters.get(next.masters.len());
            let mut named = old.map_or_default(|old| old.named.clone());
            if has_quorum {
                named.retain(|id| match next.health(*id) {
                    Health::Ready => is_in_use,
                    Health::Suspect => true,
                    Health::Down => false,
                });
                named.insert(node);
            }
            let preferred =
                next.with(RedisPort::Standalone).min_by_key(|id| rank(view, partition, *id));
            let stands_in = old.is_some_and(|old| old.is_taken_over)
                || preferred.is_some_and(|id| next.health(id) == Health::Down);
            let is_taken_over = is_in_use && has_quorum && node == view.me && stands_in;
            next.masters.push(Master {
                node,
                named,
                is_taken_over,
                has_quorum,
                exists: keyspace.is_some(),
            });
            if database.number() == 0 {
                let owner = |partition| next.choose(view, partition, RedisPort::Cluster, 0);
                next.owners = match placement {
                    Placement::Tag => layout.partitions_of(pool).map(owner).collect(),
                    _ => vec![owner(partition)],
                };
            }
        }
        next.shares_since = self.shares_since;
        if next.owners == self.owners {
            next.since = self.since;
        } else if self.is_sharded() || next.is_sharded() {
            next.shares_since = now;
        }
        next
    }

    /// Whether the slots have several owners, so that each covers only its share of the keys.
    pub(crate) fn is_sharded(&self) -> bool {
        self.owners.iter().any(|owner| *owner != self.owners[0])
    }

    /// Whether a partition is in this node's share of a sharded database.
    pub(crate) fn owns(&self, partition: PartitionId) -> bool {
        // There is one owner for each part of the hash space, whichever pool the database is in.
        let part = usize::from(partition.0).checked_rem(self.owners.len());
        part.is_some_and(|part| self.owners[part] == self.me)
    }

    pub(super) fn owner(&self, slot: u16) -> Option<NodeId> {
        self.owners.get((usize::from(slot) * self.owners.len()) >> SLOT_BITS).copied()
    }

    pub(super) fn health(&self, id: NodeId) -> Health {
        self.members.get(&id).map_or(Health::Down, |member| member.health)
    }

    pub(super) fn address(&self, id: NodeId, port: RedisPort) -> (&str, u16) {
        let address = self.members.get(&id).and_then(|member| member.addresses.get(&port));
        address.map_or(("", 0), |(host, number)| (host, *number))
    }

    /// The members that have this port.
    pub(super) fn with(&self, port: RedisPort) -> impl Iterator<Item = NodeId> {
        self.members
            .iter()
            .filter(move |(_, member)| member.addresses.contains_key(&port))
            .map(|(id, _)| *id)
    }

    /// The databases that this node has taken over, as in [`Member::taken_over`].
    pub(super) fn taken_over(&self) -> u16 {
        let bits = self.masters.iter().enumerate();
        bits.map(|(number, master)| u16::from(master.is_taken_over) << number).sum()
    }

    /// The master, if clients of this port should not take this node for one.
    pub(crate) fn upstream(&self, port: RedisPort) -> Option<Upstream<'_>> {
        let master = match port {
            RedisPort::Standalone if self.is_in_use && !self.has_majority => {
                self.with(port).find(|id| *id != self.me)?
            }
            RedisPort::Cluster if !self.owners.contains(&self.me) => *self.owners.first()?,
            RedisPort::Cluster if !self.has_majority => {
                self.with(port).find(|id| *id != self.me)?
            }
            _ => return None,
        };
        let (host, port) = self.address(master, port);
        Some(Upstream { host, port, is_linked: self.has_majority })
    }

    pub(crate) fn own_port(&self, port: RedisPort) -> Option<u16> {
        Some(self.members.get(&self.me)?.addresses.get(&port)?.1)
    }

    /// The healthiest node with this port. Among those, it is one that has taken over the database
    /// with this bit, or else the one that elections prefer.
    fn choose(&self, view: &View, partition: PartitionId, port: RedisPort, bit: u16) -> NodeId {
        let order = |id: &NodeId| {
            let Member { health, taken_over, .. } = self.members[id];
            (health, taken_over & bit == 0, rank(view, partition, *id))
        };
        self.with(port).min_by_key(order).unwrap_or(self.me)
    }
}

fn rank(view: &View, partition: PartitionId, id: NodeId) -> usize {
    let position =
        view.replicas(partition).position(|replica| replica.id == id && replica.is_complete());
    position.unwrap_or(usize::MAX)
}

/// A node's id in the 40 digits that clients expect.
pub(super) fn long_id(id: NodeId) -> String {
    format!("{:040x}", id.0)
}
