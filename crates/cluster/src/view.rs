//! The view: a shard's snapshot of the cluster. The control plane publishes a new one after each
//! change. A shard receives it as an input, so it never changes in the middle of a step.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_quorum::Level;
use kvorum_record::{ActorId, ClusterId, KeyspaceId, NodeId, RowVersion};
use kvorum_ring::{PartitionId, Placement};

use crate::conditions::{Conditions, clocks_agree};
use crate::layout::MemberIndex;
use crate::{
    Catalog, Consistency, Fitness, GcTimes, Keyspace, Layout, Now, OLDEST_PROTOCOL, PoolId, Row,
    SAFE_DEFAULTS_PROTOCOL,
};

/// A node's network address, as `host:port`.
pub type Address = Arc<str>;

/// The label by which a member announces its memory for journals, in bytes.
pub const MEMORY_LABEL: &str = "journal-memory";

/// An immutable snapshot of the cluster.
#[derive(Clone, Debug)]
pub struct View {
    /// This node.
    pub me: NodeId,
    /// The cluster, once this node belongs to one.
    pub cluster: Option<ClusterId>,
    /// The layout, once there is one.
    pub layout: Option<Arc<Layout>>,
    /// The keyspaces.
    pub catalog: Arc<Catalog>,
    /// All members known to this node, including those in the layout.
    pub members: BTreeMap<NodeId, ViewMember>,
    /// The data centre and liveness of each layout member, in layout order.
    member_states: Vec<Replica>,
    local_centre: u8,
    centres: usize,
    waiting_for: Option<(usize, usize)>,
    fitness: Fitness,
    gc: Option<GcTimes>,
    protocol: u32,
    /// Round trips, stalled disks and the other measurements of the control plane.
    pub conditions: Conditions,
}

/// The member attributes that request handling needs.
#[derive(Clone, Debug, PartialEq)]
pub struct ViewMember {
    /// The member's name.
    pub name: Arc<str>,
    /// The address that peers connect to.
    pub peer: Address,
    /// The address that clients connect to.
    pub client: Address,
    /// The actor id of its current incarnation, as used in dots; 0 if unknown.
    pub actor: ActorId,
    /// The member's data centre.
    pub dc: Arc<str>,
    /// The member's liveness according to gossip.
    pub state: State,
    /// The version of its catalog; 0 while it has none.
    pub catalog: u64,
}

/// One replica of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The node.
    pub id: NodeId,
    /// The number of its data centre.
    pub centre: u8,
    /// Whether the node is considered up. Suspect nodes count as up.
    pub up: bool,
    /// Whether the replica is recovering: it may be missing acknowledged writes and serves no
    /// reads.
    pub silent: bool,
    /// Whether this is a pending replica that is still streaming the partition.
    pub joins: bool,
    /// Whether the replica leaves when the current move completes.
    pub leaves: bool,
    /// Whether the node was removed as permanently lost, so that no request waits for it.
    pub removed: bool,
}

impl Replica {
    /// Whether the replica is expected to have the partition's data: it is not recovering, pending
    /// or removed.
    #[must_use]
    #[inline]
    pub fn is_complete(&self) -> bool {
        !(self.silent || self.joins || self.removed)
    }

    /// Whether the replica prevents checkpoints of its partition, and so the purging of tombstones.
    #[must_use]
    #[inline]
    pub fn prevents_checkpoints(&self) -> bool {
        !self.up || self.leaves || !self.is_complete()
    }
}

impl PartialEq for View {
    fn eq(&self, other: &Self) -> bool {
        self.me == other.me && self.same_as(other)
    }
}

impl View {
    /// Builds a view. `waiting_for` is the (present, required) node count during bootstrap.
    #[must_use]
    pub fn new(
        me: NodeId,
        cluster: Option<ClusterId>,
        layout: Option<Arc<Layout>>,
        catalog: Arc<Catalog>,
        members: BTreeMap<NodeId, ViewMember>,
        local_dc: &str,
        waiting_for: Option<(usize, usize)>,
    ) -> Self {
        let placed = layout.as_deref().map_or_default(Layout::members);
        let mut centres: Vec<&str> = placed.iter().map(|member| &*member.dc).collect();
        centres.sort_unstable();
        centres.dedup();
        let number = |dc: &str| {
            centres
                .iter()
                .position(|centre| *centre == dc)
                .and_then(|at| u8::try_from(at).ok())
                .unwrap_or(u8::MAX)
        };
        let is_removed = |id| layout.as_ref().is_some_and(|layout| layout.is_removed(id));
        let member_states = placed
            .iter()
            .map(|member| Replica {
                id: member.id,
                centre: number(&member.dc),
                up: is_up(me, &members, member.id) && !is_removed(member.id),
                silent: false,
                joins: false,
                leaves: false,
                removed: is_removed(member.id),
            })
            .collect();
        let mine = placed.iter().find(|member| member.id == me);
        let local_centre = number(mine.map_or(local_dc, |member| &member.dc));
        let centres = centres.len();
        let fitness = Fitness::default();
        Self {
            me,
            cluster,
            layout,
            catalog,
            members,
            member_states,
            local_centre,
            centres,
            waiting_for,
            fitness,
            gc: None,
            protocol: SAFE_DEFAULTS_PROTOCOL,
            conditions: Conditions::default(),
        }
    }

    /// Whether the views are equivalent, so that publishing the new one is unnecessary.
    #[must_use]
    pub fn same_as(&self, other: &Self) -> bool {
        self.has_same_layout(other)
            && self.catalog.version() == other.catalog.version()
            && self.cluster == other.cluster
            && self.members == other.members
            && self.waiting_for == other.waiting_for
            && self.fitness == other.fitness
            && self.gc == other.gc
            && self.protocol == other.protocol
            && self.conditions == other.conditions
    }

    /// Whether both views have the same layout.
    #[inline]
    pub fn has_same_layout(&self, other: &Self) -> bool {
        match (&self.layout, &other.layout) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b) || a == b,
            (a, b) => a.is_none() && b.is_none(),
        }
    }

    /// Sets the restrictions on this node.
    #[must_use]
    pub fn with_fitness(mut self, fitness: Fitness) -> Self {
        self.fitness = fitness;
        self
    }

    /// The restrictions on this node.
    #[must_use]
    #[inline]
    pub fn fitness(&self) -> Fitness {
        self.fitness
    }

    /// Sets the times of garbage collection. `None` switches it off.
    #[must_use]
    pub fn with_gc(mut self, gc: Option<GcTimes>) -> Self {
        self.gc = gc;
        self
    }

    /// Sets the peer protocol that the cluster uses.
    #[must_use]
    pub fn with_protocol(mut self, protocol: u32) -> Self {
        self.protocol = protocol;
        self
    }

    /// The peer protocol that the cluster uses; the newest until this node has joined one.
    #[must_use]
    #[inline]
    pub fn protocol(&self) -> u32 {
        self.protocol
    }

    /// The times of garbage collection, once all members support it.
    #[must_use]
    #[inline]
    pub fn gc(&self) -> Option<GcTimes> {
        self.gc
    }

    /// A coarse measure of the round trip to a peer: at most one second, and zero on a LAN or if it
    /// is unknown.
    #[must_use]
    #[inline]
    pub fn round_trip(&self, peer: NodeId) -> Duration {
        self.conditions.round_trip(peer)
    }

    /// The time for a key's expiry: this node's if no peer disputes it, or else one that a majority
    /// of the key's replicas agree with.
    #[must_use]
    pub fn agreed_time_ms(&self, keyspace: &str, key: &[u8], now: Now) -> Option<u64> {
        let clock = |replica: Replica| {
            if replica.id == self.me {
                Some(now.unix_ms)
            } else {
                self.conditions.clock_ms(replica.id, now)
            }
        };
        let mut all = self.member_states.iter().copied().filter_map(clock);
        if all.all(|clock_ms| clocks_agree(clock_ms, now.unix_ms)) {
            return Some(now.unix_ms);
        }
        let placed =
            self.catalog.by_name(keyspace).and_then(|found| self.partition_in(found.id, key));
        let replicas = self.replicas(placed.or_else(|| self.partition_of(key))?);
        let clocks = replicas.clone().filter_map(clock);
        core::iter::once(now.unix_ms).chain(clocks.clone()).find(|time_ms| {
            let agreeing = clocks.clone().filter(|clock_ms| clocks_agree(*clock_ms, *time_ms));
            2 * agreeing.count() > replicas.clone().count()
        })
    }

    /// Ranks equally quick replicas for a read. The order is the same in all partitions, so that
    /// reads share their batches, and starts after this node, so that all are asked equally often.
    #[inline]
    pub fn partner_rank(&self, replica: &Replica) -> u64 {
        if replica.centre != self.local_centre {
            return 0;
        }
        replica.id.0.wrapping_sub(self.me.0)
    }

    /// Whether a member's disk has recently made no progress for a second.
    #[must_use]
    #[inline]
    pub fn is_disk_stalled(&self, member: NodeId) -> bool {
        self.conditions.stalled_disks.contains(&member)
    }

    /// Whether a member has announced a planned stop. That lasts until it has started again.
    #[must_use]
    #[inline]
    pub fn is_stopping(&self, member: NodeId) -> bool {
        self.conditions.stopping.contains(&member)
    }

    /// Whether requests avoid a member because it is stopping, or its disk is stalled.
    #[must_use]
    #[inline]
    pub fn is_impaired(&self, member: NodeId) -> bool {
        self.is_disk_stalled(member) || self.is_stopping(member)
    }

    /// Whether a member's disk is almost full.
    #[must_use]
    #[inline]
    pub fn is_disk_full(&self, member: NodeId) -> bool {
        self.conditions.full_disks.contains(&member)
    }

    /// Whether the disk of this node, or that of a replica that a transaction on a key may need, is
    /// almost full. With placement `range`, it may need those of any range.
    #[must_use]
    pub fn has_full_disk(&self, keyspace: &str, key: &[u8]) -> bool {
        let full = &self.conditions.full_disks;
        if full.is_empty() {
            return false;
        }
        let Some(keyspace) = self.catalog.by_name(keyspace).filter(|_| !full.contains(&self.me))
        else {
            return true;
        };
        let is_full =
            |partition| self.replicas(partition).any(|replica| full.contains(&replica.id));
        match self.catalog.ranges(keyspace.id) {
            Some(ranges) => {
                ranges.journals().into_iter().any(|journal| is_full(PartitionId(journal as u16)))
            }
            None => self.partition_in(keyspace.id, key).is_none_or(is_full),
        }
    }

    /// The text of a member's label.
    #[must_use]
    #[inline]
    pub fn label(&self, member: NodeId, name: &str) -> Option<&str> {
        self.conditions.labels.get(&member)?.get(name).map(|text| &**text)
    }

    /// The version of a partition's replica set, which messages about the partition carry.
    #[must_use]
    #[inline]
    pub fn row_version(&self, partition: PartitionId) -> RowVersion {
        self.layout.as_ref().map_or(RowVersion::default(), |layout| layout.row(partition).since)
    }

    /// Whether this node is a recovering replica of the partition, and may be missing writes.
    #[must_use]
    #[inline]
    pub fn is_silent(&self, partition: PartitionId) -> bool {
        self.replicas(partition).any(|replica| replica.id == self.me && replica.silent)
    }

    /// Whether this node accepts writes for a partition, as a current or pending replica.
    #[inline]
    pub fn holds(&self, partition: PartitionId) -> bool {
        self.replicas(partition).any(|replica| replica.id == self.me && !replica.removed)
    }

    /// Whether this node is in a data centre that may store the records of a partition.
    #[must_use]
    pub fn may_store(&self, partition: PartitionId) -> bool {
        let Some(layout) = &self.layout else { return true };
        let pool = layout.pool_of(partition);
        if pool == PoolId::SHARED {
            return true;
        }
        let me = layout.index_of(self.me).map(|index| &layout.members()[usize::from(index)]);
        me.is_some_and(|me| layout.pools().may_store(pool, &me.dc))
    }

    /// The part of the hash space that has a key, once there is a layout. In the shared pool, that
    /// is its partition under [`Placement::Key`].
    #[must_use]
    #[inline]
    pub fn partition_of(&self, key: &[u8]) -> Option<PartitionId> {
        Some(Placement::Key.partition_of(self.layout.as_ref()?.hash_space(), key))
    }

    /// The partition of a keyspace's key, once there is a layout.
    #[must_use]
    #[inline]
    pub fn partition_in(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<PartitionId> {
        match self.catalog.placement(keyspace) {
            Placement::Range(_) => self.catalog.owner_of_key(keyspace, key),
            Placement::Single(only) => self.layout.as_ref().map(|_| only),
            hashed => {
                let part = hashed.partition_of(self.layout.as_ref()?.hash_space(), key);
                Some(self.catalog.in_pool(keyspace, part))
            }
        }
    }

    /// The partition for a new [`Placement::Single`]: one whose first replica has the fewest
    /// journals of `single` and `range` keyspaces. The name breaks ties, so that concurrent choices
    /// differ too.
    #[must_use]
    #[inline]
    pub fn least_used_partition(&self, name: &str) -> PartitionId {
        self.least_used_partitions(name, 1)[0]
    }

    /// Up to `count` different partitions for the journals of a new keyspace, and at least one. No
    /// node is the first replica of two while another is that of none. They are in the keyspace's
    /// pool if it exists already.
    #[must_use]
    pub fn least_used_partitions(&self, name: &str, count: usize) -> Vec<PartitionId> {
        let mut by_leader = BTreeMap::new();
        let mut by_partition = BTreeMap::new();
        for keyspace in self.catalog.keyspaces() {
            for partition in self.catalog.chosen_partitions(keyspace.id) {
                *by_leader.entry(self.row(partition).first()).or_insert(0) += 1;
                *by_partition.entry(partition).or_insert(0) += 1;
            }
        }
        let hashed = self.partition_of(name.as_bytes()).unwrap_or(PartitionId(0));
        let existing = self.catalog.by_name(name);
        let pool = existing.map_or(PoolId::SHARED, |keyspace| self.catalog.pool(keyspace.id));
        let mut free: Vec<_> =
            self.layout.iter().flat_map(|layout| layout.partitions_of(pool)).collect();
        let mut chosen = Vec::new();
        let mut chosen_by_leader = BTreeMap::new();
        while chosen.len() < count {
            let cost = |id: &&PartitionId| {
                let leader = self.row(**id).first();
                let distance = id.0.wrapping_sub(hashed.0);
                let own = chosen_by_leader.get(&leader).copied();
                (own, by_leader.get(&leader), by_partition.get(*id), distance)
            };
            let Some(&best) = free.iter().min_by_key(cost) else { break };
            free.retain(|id| *id != best);
            *chosen_by_leader.entry(self.row(best).first()).or_insert(0) += 1;
            chosen.push(best);
        }
        if chosen.is_empty() {
            chosen.push(hashed);
        }
        chosen
    }

    /// The replicas of a partition in layout order. Empty if there is no layout or no such
    /// partition.
    #[inline]
    pub fn replicas(&self, partition: PartitionId) -> impl Iterator<Item = Replica> + Clone {
        let row = self.layout.as_ref().map_or_default(|layout| layout.row(partition));
        self.row(partition)
            .iter()
            .enumerate()
            .map(move |(slot, index)| self.placed(*index, &row, slot))
    }

    /// Whether a majority of a partition's replicas serve. During a move, a request needs a
    /// majority of the old replicas and one of the new.
    pub fn has_quorum(&self, partition: PartitionId, serves: impl Fn(&Replica) -> bool) -> bool {
        let has_majority = |is_member: fn(&Replica) -> bool| {
            let members = self.replicas(partition).filter(is_member);
            2 * members.clone().filter(&serves).count() > members.count()
        };
        has_majority(|replica| !replica.joins) && has_majority(|replica| !replica.leaves)
    }

    /// Another data centre whose replicas are all down, and without which there is no majority.
    pub fn missing_centre(&self, partition: PartitionId) -> Option<&str> {
        let replicas = self.replicas(partition);
        let missing = replicas.clone().find(|replica| {
            let mut neighbours = replicas.clone().filter(|other| other.centre == replica.centre);
            replica.centre != self.local_centre
                && neighbours.all(|neighbour| !neighbour.up)
                && !self.has_quorum(partition, |other| other.centre != replica.centre)
        })?;
        let members = self.layout.as_ref()?.members();
        Some(&members.iter().find(|member| member.id == missing.id)?.dc)
    }

    /// The replica at a position in the partition's replica set.
    #[inline]
    pub fn replica(&self, partition: PartitionId, slot: usize) -> Option<Replica> {
        let index = *self.row(partition).get(slot)?;
        Some(self.placed(index, &self.layout.as_ref()?.row(partition), slot))
    }

    fn placed(&self, index: MemberIndex, row: &Row, slot: usize) -> Replica {
        Replica {
            silent: row.silent.contains(slot),
            joins: row.joining.contains(slot),
            leaves: row.leaving.contains(slot),
            ..self.member_states[usize::from(index)]
        }
    }

    #[inline]
    fn row(&self, partition: PartitionId) -> &[MemberIndex] {
        self.layout.as_ref().map_or(&[], |layout| layout.table().replicas(partition))
    }

    /// The fallback nodes of a partition for sloppy quorums, in ring order.
    #[inline]
    pub fn fallbacks(&self, partition: PartitionId) -> impl Iterator<Item = Replica> + Clone {
        let row =
            self.layout.as_ref().map_or(&[][..], |layout| layout.table().fallbacks(partition));
        row.iter().map(|index| self.member_states[usize::from(*index)])
    }

    /// The data centre and liveness of a layout member.
    #[inline]
    pub fn standing_of(&self, id: NodeId) -> Option<Replica> {
        self.member_states.iter().find(|member_states| member_states.id == id).copied()
    }

    /// Whether a node is not known to be down or to have left. Always true for this node.
    #[inline]
    pub fn is_up(&self, id: NodeId) -> bool {
        is_up(self.me, &self.members, id)
    }

    /// The number of this node's data centre.
    #[must_use]
    #[inline]
    pub fn local_centre(&self) -> u8 {
        self.local_centre
    }

    /// The consistency level of keyspaces that name none: a quorum. While nodes with a local
    /// default may be running, all nodes must use that.
    #[must_use]
    pub fn default_level(&self) -> Level {
        if self.centres > 1 && self.protocol < SAFE_DEFAULTS_PROTOCOL {
            Level::LocalQuorum
        } else {
            Level::Quorum
        }
    }

    /// The kind of quorum of keyspaces that name none. They stay sloppy until the switch, so that
    /// operators have time to choose that.
    #[must_use]
    #[inline]
    pub fn default_consistency(&self) -> Option<Consistency> {
        if self.protocol < SAFE_DEFAULTS_PROTOCOL { Some(Consistency::Sloppy) } else { None }
    }

    /// A node's name for use in messages, or its id if the name is unknown.
    #[must_use]
    pub fn name_of(&self, id: NodeId) -> String {
        let placed = || {
            self.layout
                .as_ref()?
                .members()
                .iter()
                .find(|member| member.id == id)
                .map(|member| member.name.to_string())
        };
        self.members
            .get(&id)
            .map(|member| member.name.to_string())
            .or_else(placed)
            .unwrap_or_else(|| id.to_string())
    }

    /// Looks a keyspace up by its id.
    #[must_use]
    #[inline]
    pub fn keyspace(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.catalog.by_id(id)
    }

    /// Why requests are not served yet.
    #[must_use]
    pub fn not_ready_because(&self) -> String {
        if let Some(bar) = self.fitness.bar.filter(|_| self.layout.is_some()) {
            return bar.to_string();
        }
        if self.protocol < OLDEST_PROTOCOL {
            return "the cluster has not finished its upgrade; see `kvctl health`".to_owned();
        }
        match self.waiting_for {
            Some((present, needed)) => {
                format!(
                    "the cluster is still bootstrapping: {present} of {needed} nodes are present"
                )
            }
            None => "this node has not yet learned the cluster's layout from its seeds".to_owned(),
        }
    }
}

fn is_up(me: NodeId, members: &BTreeMap<NodeId, ViewMember>, id: NodeId) -> bool {
    id == me || members.get(&id).is_none_or(ViewMember::is_usable)
}

impl ViewMember {
    /// Whether requests are sent to this member. Suspect members still receive them.
    #[must_use]
    #[inline]
    pub fn is_usable(&self) -> bool {
        matches!(self.state, State::Up | State::Suspect)
    }
}
