//! Decides from which replicas, and in which order, this one fetches the writes that it has missed,
//! so that they cross a link between data centres once. `docs/internals/repair.md` has the rules.
//!
//! A partition pulls from one source at a time, and from its own centre first. Only a centre's
//! *gateway*, its first replica that works, goes to another centre straight away. Its neighbours
//! then pull from it. At the end, each replica pulls from all the others, which finds little.
//!
//! A replica waits only for an earlier one of its centre, or for one that has yet to cross. A
//! gateway crosses to another gateway without waiting, so no waits form a cycle.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{CatchUpProgress, Replica};
use kvorum_record::{ActorId, NodeId};
use kvorum_ring::PartitionId;

use super::PairId;
use crate::RepairMutant;
use crate::message::repair::Summary;
use crate::shard::context::Context;
use crate::shard::repair::pull::Reason;
use crate::shard::repair::scheduler::Scheduler;
use crate::shard::store::cursors::Freshness;

/// The time that a gateway is given to notice that another centre is back. If it takes longer, its
/// neighbours cross the link themselves.
const GATEWAY_GRACE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The pairs that are not known to be level.
    lags: BTreeMap<PairId, Lag>,
    /// The partitions that have yet to get what other centres wrote, and since when they know.
    uncrossed: BTreeMap<PartitionId, Duration>,
    /// The live peers and their incarnations.
    live: BTreeMap<NodeId, ActorId>,
    /// Whether gossip says that this node is behind.
    is_named: bool,
    episode: Option<Episode>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lag {
    /// The peer has not been asked since one of the two was out of reach.
    Unknown,
    /// The peer has said that this replica lacks writes.
    Missed,
    /// `crosses` is set if this pull brings what the other centres wrote.
    Pulling { crosses: bool },
    /// The peer has yet to see the new cursor.
    Fetched,
}

/// One period in which some partition was behind.
#[derive(Debug, Default)]
struct Episode {
    began: Duration,
    partitions: BTreeSet<PartitionId>,
    keys: u64,
}

/// What follows from a peer's summary of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No writes are known to be missing.
    Routine,
    Pull(Reason),
    /// Another pull comes first.
    Wait,
}

/// The replicas that a shard can turn to now.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) cx: &'a Context,
    pub(super) scheduler: &'a Scheduler,
}

impl Sources<'_> {
    /// The other replicas of a partition that can be pulled from.
    fn of(self, partition: PartitionId) -> impl Iterator<Item = Replica> {
        self.cx.peers_in(partition).filter(move |peer| {
            !peer.removed
                && self.scheduler.is_responsive(peer.id)
                && !self.scheduler.is_resyncing((partition, peer.id))
        })
    }

    fn is_near(self, replica: &Replica) -> bool {
        replica.centre == self.cx.view().local_centre()
    }

    fn gateway(self, partition: PartitionId, centre: u8) -> Option<NodeId> {
        let works = |replica: &Replica| {
            replica.id == self.cx.me().node
                || replica.is_complete()
                    && self.scheduler.is_responsive(replica.id)
                    && !self.cx.view().is_disk_full(replica.id)
        };
        let mut replicas = self.cx.view().replicas(partition);
        replicas.find(|replica| replica.centre == centre && works(replica)).map(|first| first.id)
    }

    fn own_gateway(self, partition: PartitionId) -> Option<NodeId> {
        if self.cx.omits_repair(RepairMutant::EachReplicaCrosses) {
            return Some(self.cx.me().node);
        }
        self.gateway(partition, self.cx.view().local_centre())
    }
}

impl CatchUp {
    /// Applies a view. Returns the pairs in which this replica may have missed writes unawares.
    pub(super) fn adopt(&mut self, cx: &Context, shared: &BTreeSet<PairId>) -> BTreeSet<PairId> {
        let view = cx.view();
        let others = view.members.iter().filter(|(id, _)| **id != view.me && view.is_up(**id));
        let live: BTreeMap<_, _> = others.map(|(id, member)| (*id, member.actor)).collect();
        let was_live = core::mem::replace(&mut self.live, live);
        // A process that was paused has seen no peer go down. It learns from gossip.
        let is_named = view.conditions.behind.contains(&view.me);
        let is_newly_named = !core::mem::replace(&mut self.is_named, is_named) && is_named;
        self.lags.retain(|id, _| shared.contains(id));
        self.uncrossed.retain(|partition, _| cx.holds(*partition));

        let mut returned = BTreeSet::new();
        for id @ (partition, node) in shared {
            let actor = self.live.get(node);
            if actor.is_none() || actor == was_live.get(node) && !is_newly_named || self.lacks(*id)
            {
                continue;
            }
            returned.insert(*id);
            self.lags.insert(*id, Lag::Unknown);
            let remote =
                || cx.peers_in(*partition).filter(|peer| peer.centre != view.local_centre());
            let was_cut_off = remote().all(|peer| !was_live.contains_key(&peer.id));
            if (was_cut_off || is_newly_named)
                && remote().any(|peer| peer.id == *node)
                && !remote().any(|peer| self.lacks((*partition, peer.id)))
            {
                self.uncrossed.entry(*partition).or_insert(cx.now().elapsed);
            }
        }
        returned
    }

    /// Whether this replica is known to lack writes of the peer.
    fn lacks(&self, id: PairId) -> bool {
        matches!(self.lags.get(&id), Some(Lag::Missed | Lag::Pulling { .. }))
    }

    /// Whether this replica lacks writes of the peer, or may do so.
    fn may_lack(&self, id: PairId) -> bool {
        self.lags.get(&id).is_some_and(|lag| *lag != Lag::Fetched)
    }

    pub(super) fn freshness(&self, sources: Sources<'_>, partition: PartitionId) -> Freshness {
        let mut lacking = sources.of(partition).filter(|peer| self.may_lack((partition, peer.id)));
        let Some(first) = lacking.next() else { return Freshness::UpToDate };
        let has_remote = !sources.is_near(&first) || lacking.any(|peer| !sources.is_near(&peer));
        if has_remote && self.uncrossed.contains_key(&partition) {
            Freshness::AwaitsRemote
        } else {
            Freshness::CatchingUp
        }
    }

    /// Whether this replica expects from this peer what other centres are known to have written.
    fn awaits_gateway(&self, sources: Sources<'_>, (partition, node): PairId) -> bool {
        let is_missed = |peer: Replica| !sources.is_near(&peer) && self.lacks((partition, peer.id));
        self.uncrossed.contains_key(&partition)
            && sources.own_gateway(partition) == Some(node)
            && sources.of(partition).any(is_missed)
    }

    /// Whether the peer should be asked about the partition before the next routine round.
    pub(super) fn is_pressing(&self, sources: Sources<'_>, id: PairId) -> bool {
        match self.lags.get(&id) {
            Some(Lag::Pulling { .. }) => false,
            Some(_) => true,
            None => self.awaits_gateway(sources, id),
        }
    }

    /// The peers that have such a partition.
    pub(super) fn pressing_peers(&self, sources: Sources<'_>) -> BTreeSet<NodeId> {
        let gateways =
            self.uncrossed.keys().filter_map(|id| Some((*id, sources.own_gateway(*id)?)));
        let pairs = self.lags.keys().copied().chain(gateways).filter(|id| {
            sources.scheduler.is_responsive(id.1)
                && !sources.scheduler.is_resyncing(*id)
                && self.is_pressing(sources, *id)
        });
        pairs.map(|(_, node)| node).collect()
    }

    /// Decides what to do about a peer's summary. With `is_equal`, a pull only moves the cursor.
    pub(super) fn judge(
        &mut self,
        sources: Sources<'_>,
        id @ (partition, node): PairId,
        summary: &Summary,
        is_equal: bool,
    ) -> Verdict {
        let Some(peer) = sources.cx.peers_in(partition).find(|peer| peer.id == node) else {
            return Verdict::Routine;
        };
        // No cursor moves on an incomplete source, and an incomplete replica has its stream.
        let has_backlog = summary.has_backlog
            && summary.is_complete
            && sources.cx.is_complete(partition, sources.cx.me().node);
        if has_backlog {
            self.lags.insert(id, Lag::Missed);
            let began = sources.cx.now().elapsed;
            let episode = self.episode.get_or_insert(Episode { began, ..Episode::default() });
            episode.partitions.insert(partition);
        } else {
            self.lags.remove(&id);
        }
        let is_near = sources.is_near(&peer);
        let must_cross = self.freshness(sources, partition) == Freshness::AwaitsRemote;
        if !has_backlog && !self.awaits_gateway(sources, id) {
            // All that one side is about to fetch would be listed, or sent, over the link.
            let is_wasteful = !is_near && !is_equal && (must_cross || summary.awaits_remote);
            return if is_wasteful { Verdict::Wait } else { Verdict::Routine };
        }
        if !is_equal && !self.has_turn(sources, (partition, peer), summary, must_cross) {
            return Verdict::Wait;
        }
        // A neighbour that knows of a backlog was up meanwhile. Any other may be about to learn
        // that it has missed the same writes.
        let now = sources.cx.now().elapsed;
        let has_noticed = has_backlog
            || self.uncrossed.get(&partition).is_some_and(|since| now >= *since + GATEWAY_GRACE);
        let crosses = must_cross && (!is_near || has_noticed && !summary.awaits_remote);
        self.lags.insert(id, Lag::Pulling { crosses });
        Verdict::Pull(if crosses && !is_near { Reason::FarBacklog } else { Reason::Backlog })
    }

    /// Whether this peer is the next source of a partition that is behind.
    fn has_turn(
        &self,
        sources: Sources<'_>,
        (partition, peer): (PartitionId, Replica),
        summary: &Summary,
        must_cross: bool,
    ) -> bool {
        let lag = |other: &Replica| self.lags.get(&(partition, other.id));
        if sources.of(partition).any(|other| matches!(lag(&other), Some(Lag::Pulling { .. }))) {
            return false;
        }
        if sources.is_near(&peer) {
            return summary.has_backlog || !summary.awaits_remote;
        }
        let mut neighbours = sources.of(partition).filter(|other| sources.is_near(other));
        if neighbours.any(|neighbour| self.may_lack((partition, neighbour.id))) {
            return false;
        }
        if !must_cross {
            return !summary.awaits_remote;
        }
        sources.own_gateway(partition) == Some(sources.cx.me().node)
            && (!summary.awaits_remote || sources.gateway(partition, peer.centre) == Some(peer.id))
    }

    pub(super) fn count_keys(&mut self, id: PairId, keys: u64) {
        if self.lacks(id)
            && let Some(episode) = &mut self.episode
        {
            episode.keys += keys;
        }
    }

    /// Notes the end of a routine pull.
    pub(super) fn finish(&mut self, id: PairId, has_moved_cursor: bool) {
        let Some(Lag::Pulling { crosses }) = self.lags.get(&id).copied() else { return };
        if crosses {
            self.uncrossed.remove(&id.0);
        }
        if has_moved_cursor {
            self.lags.insert(id, Lag::Fetched);
        } else {
            // The backlog stays, as during a dispute about a journal. Routine rounds try again.
            self.lags.remove(&id);
        }
    }

    /// Forgets the crossings that have turned out to be needless, and returns the progress.
    pub(super) fn review(&mut self, sources: Sources<'_>) -> Option<CatchUpProgress> {
        let is_needless = |id: &PartitionId| {
            // A source that is known to have missed writes may be out of reach only for a moment.
            let mut peers = sources.cx.peers_in(*id);
            self.freshness(sources, *id) != Freshness::AwaitsRemote
                && !peers.any(|peer| !sources.is_near(&peer) && self.lacks((*id, peer.id)))
        };
        let needless: Vec<_> = self.uncrossed.keys().copied().filter(is_needless).collect();
        for partition in needless {
            self.uncrossed.remove(&partition);
        }
        let episode = self.episode.as_ref()?;
        let is_behind =
            |id: &&PartitionId| sources.of(**id).any(|peer| self.lacks((**id, peer.id)));
        let left = episode.partitions.iter().filter(is_behind).count();
        if left == 0 {
            self.episode = None;
            return None;
        }
        Some(CatchUpProgress {
            done: (episode.partitions.len() - left) as u32,
            left: left as u32,
            keys: episode.keys,
            elapsed: sources.cx.now().elapsed.saturating_sub(episode.began),
        })
    }
}
