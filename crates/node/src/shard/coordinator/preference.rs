//! The preference list of one operation: the partition's replicas by position, followed by the
//! fallback nodes. This node comes first if it is a replica, then the replicas in its data centre,
//! late ones last. The list keeps its view, so positions are stable until the operation adopts a
//! newer view and restarts.
//!
//! A pending replica comes last. It receives writes, but is read from only if the others do not
//! suffice. Before it come the other nodes that are stopping, or whose disks are stalled.

use core::num::NonZeroU8;
use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Consistency, Replica, View};
use kvorum_quorum::{self as quorum, Level, QuorumSet, ReplicaSet, Requirement};
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::PartitionId;

use crate::shard::context::Context;
use crate::{FailureKind, RequestError};

/// Largest replica set that is ranked. Larger ones keep their layout order.
const ORDERED: usize = 16;

/// The requested consistency level, before it is resolved against a replica set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestedLevel {
    /// The level specified in the request.
    pub(crate) level: Option<Level>,
    /// The keyspace's default level.
    pub(crate) keyspace_level: Option<Level>,
    /// The keyspace's minimum number of replicas.
    pub(crate) min_replicas: u8,
}

impl RequestedLevel {
    /// A majority of all replicas, whatever the keyspace's settings are.
    pub(crate) const MAJORITY: Self =
        Self { level: Some(Level::Quorum), keyspace_level: None, min_replicas: 0 };
}

#[derive(Clone, Debug)]
pub(crate) struct Preference {
    view: Arc<View>,
    partition: PartitionId,
    len: usize,
    /// Replica set index of position 0, for unranked lists.
    first: usize,
    /// Replica set index of each position.
    order: [u8; ORDERED],
    contains_me: bool,
    /// Replicas that are down. `unreadable` adds the recovering ones, which reads avoid while
    /// others suffice.
    down: ReplicaSet,
    unreadable: ReplicaSet,
    /// Recovering replicas, which may be missing acknowledged writes.
    silent: ReplicaSet,
    /// Whether a replica is joining or leaving.
    is_changing: bool,
    /// The replicas in other data centres.
    remote: ReplicaSet,
    /// The number of live fallbacks.
    fallbacks: usize,
    /// See [`View::hint_version`]. It is that of the list's first view, so that it precedes all
    /// responses that the operation counts.
    hint_version: RowVersion,
}

impl Preference {
    /// `spread` picks the first replica for a non-replica node, to balance its requests. Other
    /// nodes rank by `is_late` and by distance, and a replica breaks ties by
    /// [`View::partner_rank`].
    pub(crate) fn new(
        view: Arc<View>,
        partition: PartitionId,
        spread: usize,
        is_late: impl Fn(NodeId) -> bool,
    ) -> Self {
        let len = view.replicas(partition).count();
        let is_mine = |it: &Replica| it.id == view.me && !it.joins && !it.removed;
        let mine = view.replicas(partition).position(|replica| is_mine(&replica));
        let first = mine.unwrap_or(spread % len.max(1));
        let mut order = [0; ORDERED];
        if len <= ORDERED {
            let mut ranked = [(false, false, false, false, (false, 0), 0, 0, 0); ORDERED];
            for (index, replica) in view.replicas(partition).enumerate() {
                let turn = (index + len - first) % len;
                let (is_other, is_far) =
                    (!is_mine(&replica), replica.centre != view.local_centre());
                let distance_ms = view.round_trip(replica.id).as_millis() as u32;
                let slowness = (is_other && is_late(replica.id), distance_ms);
                let is_impaired = view.is_impaired(replica.id);
                let rank = if mine.is_some() { view.partner_rank(&replica) } else { 0 };
                ranked[index] = (
                    is_other,
                    replica.joins,
                    is_impaired,
                    is_far,
                    slowness,
                    rank,
                    turn as u8,
                    index as u8,
                );
            }
            ranked[..len].sort_unstable();
            for (slot, (.., index)) in order.iter_mut().zip(&ranked[..len]) {
                *slot = *index;
            }
        }
        let mut it = Self {
            hint_version: view.hint_version(partition),
            view,
            partition,
            len,
            first,
            order,
            contains_me: mine.is_some(),
            down: ReplicaSet::EMPTY,
            unreadable: ReplicaSet::EMPTY,
            silent: ReplicaSet::EMPTY,
            is_changing: false,
            remote: ReplicaSet::EMPTY,
            fallbacks: 0,
        };
        it.update_states();
        it
    }

    /// Recomputes the replica states from the view.
    fn update_states(&mut self) {
        (self.down, self.unreadable) = (ReplicaSet::EMPTY, ReplicaSet::EMPTY);
        (self.silent, self.is_changing) = (ReplicaSet::EMPTY, false);
        self.remote = ReplicaSet::EMPTY;
        self.fallbacks = self.candidates().count();
        for position in 0..self.len {
            let Replica { up, silent, joins, leaves, centre, .. } = self.replica(position);
            if centre != self.view.local_centre() {
                self.remote.insert(position);
            }
            self.is_changing |= joins || leaves;
            if silent {
                self.silent.insert(position);
            }
            if !up {
                self.down.insert(position);
            }
            if !up || silent {
                self.unreadable.insert(position);
            }
        }
    }

    /// Maps a position to its index in the replica set.
    fn index(&self, position: usize) -> usize {
        if self.len <= ORDERED {
            usize::from(self.order[position])
        } else {
            (self.first + position) % self.len
        }
    }

    pub(crate) fn partition(&self) -> PartitionId {
        self.partition
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Whether this node is a replica; its position is then 0.
    pub(crate) fn contains_me(&self) -> bool {
        self.contains_me
    }

    pub(crate) fn is_me(&self, position: usize) -> bool {
        self.contains_me && position == 0
    }

    pub(crate) fn replica(&self, position: usize) -> Replica {
        assert!(position < self.len, "a position lies within the preference list");
        self.view
            .replica(self.partition, self.index(position))
            .expect("the replica set does not change")
    }

    /// Whether a replica is in this node's data centre.
    pub(crate) fn is_local(&self, position: usize) -> bool {
        !self.remote.contains(position)
    }

    /// The replica's node, and the replica set version to tag requests with.
    pub(crate) fn address(&self, position: usize) -> (NodeId, RowVersion) {
        (self.replica(position).id, self.version())
    }

    /// The replica set version that this list is based on.
    pub(crate) fn version(&self) -> RowVersion {
        self.view.row_version(self.partition)
    }

    /// The version to tag a write for a fallback with.
    pub(crate) fn hint_version(&self) -> RowVersion {
        self.hint_version
    }

    /// Adopts the shard's current view, and returns whether anything may have changed. If the
    /// replica set has changed, positions and quorum requirements are invalidated.
    pub(crate) fn refresh(&mut self, cx: &Context) -> bool {
        let view = cx.view();
        if Arc::ptr_eq(view, &self.view) {
            return false;
        }
        if view.row_version(self.partition) == self.version() {
            self.view = Arc::clone(view);
            self.update_states();
            return true;
        }
        *self = Self::new(Arc::clone(view), self.partition, self.first, |node| cx.is_late(node));
        true
    }

    pub(crate) fn position_of(&self, node: NodeId) -> Option<usize> {
        let index = self.view.replicas(self.partition).position(|replica| replica.id == node)?;
        (0..self.len).find(|position| self.index(*position) == index)
    }

    /// The live fallbacks for a replica: this node if it is not a replica, then the next nodes
    /// clockwise on the ring. Those in the replica's data centre come first, and impaired
    /// ones last.
    pub(crate) fn fallbacks(&self, position: usize) -> impl Iterator<Item = NodeId> + '_ {
        let centre = self.replica(position).centre;
        let mut ranked: Vec<Replica> = self.candidates().collect();
        ranked.sort_by_key(|node| (self.view.is_impaired(node.id), node.centre != centre));
        ranked.into_iter().map(|candidate| candidate.id)
    }

    /// Number of usable fallbacks, which is zero unless the request is sloppy.
    pub(crate) fn fallback_count(&self, consistency: Option<Consistency>) -> usize {
        if consistency == Some(Consistency::Sloppy) { self.fallbacks } else { 0 }
    }

    fn candidates(&self) -> impl Iterator<Item = Replica> + '_ {
        let usable = |candidate: &Replica| {
            candidate.up && (candidate.id != self.view.me || !self.contains_me)
        };
        // A coordinator that is not a replica is the nearest fallback.
        let is_outside = !self.contains_me && !self.view.holds(self.partition);
        let me = is_outside.then(|| self.view.standing_of(self.view.me)).flatten();
        let others =
            self.view.fallbacks(self.partition).filter(|candidate| candidate.id != self.view.me);
        me.into_iter().chain(others).filter(usable)
    }

    /// The longest round trip to one of these replicas.
    pub(crate) fn round_trip(&self, replicas: ReplicaSet) -> Duration {
        if self.view.conditions.round_trips.is_empty() {
            return Duration::ZERO;
        }
        let up = replicas.difference(self.down);
        up.iter()
            .map(|position| self.view.round_trip(self.replica(position).id))
            .max()
            .unwrap_or_default()
    }

    /// See [`View::missing_centre`].
    pub(crate) fn missing_centre(&self) -> Option<&str> {
        self.view.missing_centre(self.partition)
    }

    /// The replicas of each remote data centre.
    pub(crate) fn remote_centres(&self) -> Vec<ReplicaSet> {
        let mut centres: Vec<(u8, ReplicaSet)> = Vec::new();
        for position in self.remote.iter() {
            let centre = self.replica(position).centre;
            match centres.iter_mut().find(|(known, _)| *known == centre) {
                Some((_, members)) => drop(members.insert(position)),
                None => centres.push((centre, ReplicaSet::single(position))),
            }
        }
        centres.into_iter().map(|(_, members)| members).collect()
    }

    pub(crate) fn all(&self) -> ReplicaSet {
        ReplicaSet::first(self.len)
    }

    pub(crate) fn down(&self) -> ReplicaSet {
        self.down
    }

    /// Whether a replica is joining or leaving.
    pub(crate) fn is_changing(&self) -> bool {
        self.is_changing
    }

    /// Replicas that reads avoid while others suffice.
    pub(crate) fn unreadable(&self) -> ReplicaSet {
        self.unreadable
    }

    /// Resolves the consistency level to a quorum; the default is a majority. While the replica set
    /// changes, this is a joint quorum of the old and new sets, so that it intersects later quorums
    /// both before and after the change.
    pub(crate) fn requirement(&self, asked: RequestedLevel) -> Result<Requirement, RequestError> {
        let level =
            asked.level.or(asked.keyspace_level).unwrap_or_else(|| self.view.default_level());
        // Nearly every request is this case, and the general one copies the result a dozen times.
        let majority = QuorumSet { members: self.all(), need: (self.len / 2 + 1) as u8 };
        if level == Level::Quorum
            && !self.is_changing
            && majority.need >= asked.min_replicas
            && let Ok(requirement) = Requirement::from_sets(&[majority])
        {
            return Ok(requirement);
        }
        let resolve = |is_counted: fn(&Replica) -> bool| self.resolve_for(level, asked, is_counted);
        let requirement = if self.is_changing {
            resolve(|replica| !replica.joins).and_then(|before| {
                let after = resolve(|replica| !replica.leaves)?;
                let new = after.sets().iter().filter(|set| !before.sets().contains(set));
                Requirement::from_sets(
                    &before.sets().iter().chain(new).copied().collect::<Vec<_>>(),
                )
            })
        } else {
            resolve(|_| true)
        };
        let requirement = requirement.map_err(|error| match error {
            quorum::Error::TooFewReplicas { .. } => {
                RequestError::new(FailureKind::Invalid, format!("{error}; use a lower level"))
            }
            error => RequestError::new(FailureKind::Invalid, error.to_string()),
        })?;
        if requirement.minimum() < usize::from(asked.min_replicas) {
            let message = format!(
                "level `{level}` requires {} of the replicas, but the keyspace requires at least \
                 {}; use a higher level",
                requirement.minimum(),
                asked.min_replicas
            );
            return Err(RequestError::new(FailureKind::Invalid, message));
        }
        Ok(requirement)
    }

    /// Resolves a level, and raises a default that is too weak while replicas are still missing. A
    /// data centre that is being added or removed, or lacks nodes, then uses the global quorum.
    fn resolve_for(
        &self,
        level: Level,
        asked: RequestedLevel,
        is_counted: fn(&Replica) -> bool,
    ) -> Result<Requirement, quorum::Error> {
        let resolve = |level| self.resolve(level, is_counted);
        let is_default = asked.level.is_none();
        let mut requirement = match resolve(level) {
            Err(quorum::Error::NoLocalReplica) if is_default || self.is_changing => {
                resolve(Level::Quorum)?
            }
            resolved => resolved?,
        };
        if asked.level.is_some() {
            return Ok(requirement);
        }
        let min_replicas = usize::from(asked.min_replicas);
        if level == Level::LocalQuorum {
            let is_one_copy = requirement.minimum() == 1;
            if requirement.minimum() < min_replicas || is_one_copy && self.local_factor() > 1 {
                requirement = resolve(Level::Quorum)?;
            }
        }
        Ok(
            match NonZeroU8::new(asked.min_replicas)
                .filter(|_| requirement.minimum() < min_replicas)
            {
                Some(min_replicas) => resolve(Level::Number(min_replicas)).unwrap_or(requirement),
                None => requirement,
            },
        )
    }

    /// The replication factor of this node's data centre.
    fn local_factor(&self) -> u8 {
        let Some(layout) = &self.view.layout else { return 0 };
        let me = layout.index_of(self.view.me).map(|me| &layout.members()[usize::from(me)]);
        let replication = layout.pools().replication(layout.pool_of(self.partition));
        me.map_or(0, |me| replication.factor(&me.dc))
    }

    /// Resolves a level over the replicas selected by `is_counted`.
    fn resolve(
        &self,
        level: Level,
        is_counted: impl Fn(&Replica) -> bool,
    ) -> Result<Requirement, quorum::Error> {
        let (mut centres, mut positions, mut len) = ([0; 64], [0; 64], 0);
        for position in 0..self.len.min(centres.len()) {
            let replica = self.replica(position);
            if is_counted(&replica) {
                (centres[len], positions[len]) = (replica.centre, position as u8);
                len += 1;
            }
        }
        let local = self.view.local_centre();
        let requirement = Requirement::resolve(level, &centres[..len], local)?;
        if len == self.len {
            return Ok(requirement);
        }
        let sets: Vec<QuorumSet> = requirement
            .sets()
            .iter()
            .map(|set| QuorumSet {
                members: set.members.iter().map(|index| usize::from(positions[index])).collect(),
                ..*set
            })
            .collect();
        Requirement::from_sets(&sets)
    }

    /// Extends a write quorum so that the write cannot lose to a previously acknowledged version. A
    /// recovering replica stores the write but may not know the newest version. N - W + 1 other
    /// replicas must therefore respond too, since at least one of them holds each acknowledged
    /// version. A sloppy write settles for those that are up. If write quorums need not intersect
    /// (W + W <= N), there is no guarantee to preserve.
    ///
    /// # Errors
    /// Too few readable replicas remain to determine the newest version.
    pub(crate) fn with_readable_quorum(
        &self,
        requirement: &Requirement,
        consistency: Option<Consistency>,
    ) -> Result<Requirement, RequestError> {
        let silent = self.silent;
        if silent.is_empty() {
            return Ok(requirement.clone());
        }
        let mut sets = requirement.sets().to_vec();
        for set in requirement.sets() {
            let (of, need) = (set.members.len(), usize::from(set.need));
            let mut members = set.members.difference(silent);
            let mut known = of + 1 - need;
            if consistency == Some(Consistency::Sloppy) {
                members = members.difference(self.down);
                known = known.min(members.len());
            }
            if 2 * need <= of || members == set.members || known == 0 {
                continue;
            }
            if known > members.difference(self.down).len() {
                let message = format!(
                    "{}: the write needs {known} other replicas to determine the newest version. \
                     Try again after recovery, or write with consistency `sloppy`",
                    self.describe_recovering(silent)
                );
                return Err(RequestError::new(FailureKind::Rejected, message));
            }
            sets.push(QuorumSet { members, need: u8::try_from(known).unwrap_or(u8::MAX) });
        }
        Ok(Requirement::from_sets(&sets).unwrap_or_else(|_| requirement.clone()))
    }

    pub(crate) fn name(&self, position: usize) -> String {
        self.view.name_of(self.replica(position).id)
    }
}
