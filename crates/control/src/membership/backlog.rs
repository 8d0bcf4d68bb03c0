//! The gossip entries about missed writes. A member names the peers that have missed its writes,
//! because it knows that before they return. A member that is behind adds its own progress.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{BacklogReport, CatchUpProgress, PeerBacklog, millis};
use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::Membership;

/// The keys of the two entries, which are absent in a healthy cluster.
const PEERS: &str = "backlog";
const PROGRESS: &str = "catch-up";
/// The most peers that fit into the entry.
const MAX_PEERS: usize = 24;

impl Membership {
    /// Sets this node's entries from the latest reports of its shards.
    pub(crate) fn announce_backlog<'a>(
        &mut self,
        reports: impl Iterator<Item = &'a BacklogReport>,
    ) {
        let mut peers: BTreeMap<NodeId, PeerBacklog> = BTreeMap::new();
        let mut progress: Option<CatchUpProgress> = None;
        for report in reports {
            for peer in &report.peers {
                let sum = peers.entry(peer.node).or_insert(PeerBacklog { partitions: 0, ..*peer });
                sum.partitions += peer.partitions;
                sum.since_ms = sum.since_ms.min(peer.since_ms);
            }
            if let Some(shard) = report.catch_up {
                let sum = progress.get_or_insert_default();
                sum.done += shard.done;
                sum.left += shard.left;
                sum.keys += shard.keys;
                sum.elapsed = sum.elapsed.max(shard.elapsed);
            }
        }
        let mut peers: Vec<PeerBacklog> = peers.into_values().collect();
        // Those that are down show in `health` anyway, so they are the ones to leave out.
        peers.sort_by_key(|peer| !self.is_live(peer.node));
        peers.truncate(MAX_PEERS);
        if peers.is_empty() {
            self.gossip.remove(PEERS);
        } else {
            let fields = |peer: &PeerBacklog| [peer.node.0, peer.partitions.into(), peer.since_ms];
            let count = peers.len() as u64;
            self.announce_numbers(PEERS, [count].into_iter().chain(peers.iter().flat_map(fields)));
        }
        match progress {
            Some(CatchUpProgress { done, left, keys, elapsed }) => {
                let elapsed_ms = millis(elapsed);
                self.announce_numbers(PROGRESS, [done.into(), left.into(), keys, elapsed_ms]);
            }
            None => drop(self.gossip.remove(PROGRESS)),
        }
    }

    /// What the live members say about missed writes. A peer may occur once for each of them.
    pub(crate) fn backlogs(&self) -> Vec<PeerBacklog> {
        let live = self.gossip.members().filter(|member| member.state().is_live());
        live.filter_map(|member| decode_peers(member.record().get(PEERS)?)).flatten().collect()
    }

    /// The members that have missed writes of a live member.
    pub(crate) fn behind(&self) -> BTreeSet<NodeId> {
        self.backlogs().iter().map(|backlog| backlog.node).collect()
    }

    /// The progress that a member has announced, if it is catching up.
    pub(crate) fn catch_up_progress(&self, id: NodeId) -> Option<CatchUpProgress> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(PROGRESS)?);
        let mut next = || reader.number().ok();
        Some(CatchUpProgress {
            done: next()?.try_into().ok()?,
            left: next()?.try_into().ok()?,
            keys: next()?,
            elapsed: Duration::from_millis(next()?),
        })
    }
}

fn decode_peers(value: &[u8]) -> Option<Vec<PeerBacklog>> {
    let mut reader = Reader::new(value);
    let mut next = || reader.number().ok();
    let count = next()?.min(MAX_PEERS as u64);
    let peer = |_| {
        let node = NodeId(next()?);
        Some(PeerBacklog { node, partitions: next()?.try_into().ok()?, since_ms: next()? })
    };
    (0..count).map(peer).collect()
}
