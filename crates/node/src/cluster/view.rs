//! The view: what a shard knows of the cluster. The control part publishes a new one whenever
//! something changes; a shard is handed it as an input and never sees it change underneath.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_quorum::Level;
use kvorum_ring::{PartitionId, Token};

use crate::cluster::layout::MemberIndex;
use crate::{
    ActorId, Address, Catalog, ClusterId, Fitness, Keyspace, KeyspaceId, Layout, NodeId, RowVersion,
};

/// An immutable picture of the cluster.
#[derive(Clone, Debug)]
pub struct View {
    /// This node.
    pub me: NodeId,
    /// The cluster, once this node belongs to one.
    pub cluster: Option<ClusterId>,
    /// The placement, once there is one.
    pub layout: Option<Arc<Layout>>,
    /// The keyspaces.
    pub catalog: Arc<Catalog>,
    /// Every member this node knows of, those of the layout included.
    pub members: BTreeMap<NodeId, ViewMember>,
    /// Of each member of the layout, in the layout's order: its data centre's number and whether it
    /// is usable.
    standing: Vec<Replica>,
    local_centre: u8,
    centres: usize,
    waiting_for: Option<(usize, usize)>,
    fitness: Fitness,
}

/// A member, as far as requests are concerned.
#[derive(Clone, Debug, PartialEq)]
pub struct ViewMember {
    /// Its name.
    pub name: Arc<str>,
    /// Where peers reach it.
    pub peer: Address,
    /// Where clients reach it.
    pub client: Address,
    /// The tenure its dots carry, as far as is known; 0 otherwise.
    pub actor: ActorId,
    /// Its data centre.
    pub dc: Arc<str>,
    /// Whether it is thought to be up.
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
    /// Whether it is thought to be up; suspects are.
    pub up: bool,
    /// Whether it may lack acknowledged writes; then it answers no reads.
    pub silent: bool,
    /// Whether it is a newcomer, that has no place yet.
    pub joins: bool,
    /// Whether it goes as soon as others have what it holds.
    pub leaves: bool,
    /// Whether it is lost for good: nobody waits for it.
    pub removed: bool,
}

impl PartialEq for View {
    fn eq(&self, other: &Self) -> bool {
        self.me == other.me && self.same_as(other)
    }
}

impl View {
    /// Composes a view. `waiting_for` is (present, needed) while the founding nodes are gathering.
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
        let placed = layout.as_deref().map(Layout::members).unwrap_or_default();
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
        let standing = placed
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
            standing,
            local_centre,
            centres,
            waiting_for,
            fitness,
        }
    }

    /// Whether nothing in it differs, so that it need not be published again.
    #[must_use]
    pub fn same_as(&self, other: &Self) -> bool {
        self.has_same_layout(other)
            && self.catalog.version() == other.catalog.version()
            && self.cluster == other.cluster
            && self.members == other.members
            && self.waiting_for == other.waiting_for
            && self.fitness == other.fitness
    }

    /// Whether all partitions are held as in the other view.
    pub(crate) fn has_same_layout(&self, other: &Self) -> bool {
        match (&self.layout, &other.layout) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b) || a == b,
            (a, b) => a.is_none() && b.is_none(),
        }
    }

    /// The same view of a node that must hold back from this.
    #[must_use]
    pub fn with_fitness(mut self, fitness: Fitness) -> Self {
        self.fitness = fitness;
        self
    }

    /// What this node must hold back from.
    #[must_use]
    pub fn fitness(&self) -> Fitness {
        self.fitness
    }

    /// The version of a partition's row, which messages about it name.
    #[must_use]
    pub fn row_version(&self, partition: PartitionId) -> RowVersion {
        self.layout.as_ref().map_or(RowVersion::default(), |layout| layout.row(partition).since)
    }

    /// Whether this node may lack acknowledged writes of a partition that it holds.
    #[must_use]
    pub fn is_silent(&self, partition: PartitionId) -> bool {
        self.replicas(partition).any(|replica| replica.id == self.me && replica.silent)
    }

    /// Whether this node takes writes of a partition: it has a place, or is getting one.
    pub(crate) fn holds(&self, partition: PartitionId) -> bool {
        self.replicas(partition).any(|replica| replica.id == self.me && !replica.removed)
    }

    /// The partition of a key, once there is a layout.
    #[must_use]
    pub fn partition_of(&self, key: &[u8]) -> Option<PartitionId> {
        Some(self.layout.as_ref()?.partitions().of(Token::of(key)))
    }

    /// The replicas of a partition in the layout's order; none without a layout or beyond its
    /// partitions.
    pub fn replicas(&self, partition: PartitionId) -> impl Iterator<Item = Replica> + Clone {
        (0..self.row(partition).len()).filter_map(move |place| self.replica(partition, place))
    }

    /// One of them, by its place in that order.
    pub(crate) fn replica(&self, partition: PartitionId, place: usize) -> Option<Replica> {
        let index = *self.row(partition).get(place)?;
        let row = self.layout.as_ref()?.row(partition);
        Some(Replica {
            silent: row.silent.contains(place),
            joins: row.joining.contains(place),
            leaves: row.leaving.contains(place),
            ..self.standing[usize::from(index)]
        })
    }

    fn row(&self, partition: PartitionId) -> &[MemberIndex] {
        self.layout.as_ref().map_or(&[], |layout| layout.table().replicas(partition))
    }

    /// The nodes that may stand in for absent replicas of a partition, clockwise.
    pub(crate) fn fallbacks(
        &self,
        partition: PartitionId,
    ) -> impl Iterator<Item = Replica> + Clone {
        let row =
            self.layout.as_ref().map_or(&[][..], |layout| layout.table().fallbacks(partition));
        row.iter().map(|index| self.standing[usize::from(*index)])
    }

    /// How a member of the layout stands.
    pub(crate) fn standing_of(&self, id: NodeId) -> Option<Replica> {
        self.standing.iter().find(|standing| standing.id == id).copied()
    }

    /// Whether a node is worth asking: not known to be down or gone. This node always is.
    pub(crate) fn is_up(&self, id: NodeId) -> bool {
        is_up(self.me, &self.members, id)
    }

    /// The number of this node's data centre.
    #[must_use]
    pub fn local_centre(&self) -> u8 {
        self.local_centre
    }

    /// R and W of a keyspace that names none: a majority; with several data centres a majority of
    /// the local one.
    #[must_use]
    pub fn default_level(&self) -> Level {
        if self.centres > 1 { Level::LocalQuorum } else { Level::Quorum }
    }

    /// A node's name, for messages to people.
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
    pub fn keyspace(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.catalog.by_id(id)
    }

    /// Why requests are not served yet.
    #[must_use]
    pub fn not_ready_because(&self) -> String {
        if let Some(bar) = self.fitness.bar.filter(|_| self.layout.is_some()) {
            return bar.to_string();
        }
        match self.waiting_for {
            Some((present, needed)) => {
                format!(
                    "the cluster is still being founded: {present} of {needed} nodes are present"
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
    /// Whether requests are sent to it. A suspect is not yet given up.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        matches!(self.state, State::Up | State::Suspect)
    }
}
