//! Notes the partitions that are written while one of their replicas is down. That covers the
//! writes of all coordinators, and those of strong keyspaces, which have no hints.

use std::collections::BTreeMap;

use kvorum_cluster::PeerBacklog;
use kvorum_record::{ActorId, NodeId};

use crate::LogSeq;
use crate::shard::repair::Env;
use crate::shard::store::backlog;

#[derive(Debug, Default)]
pub(super) struct Absences {
    peers: BTreeMap<NodeId, Presence>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Up(ActorId),
    /// Holds the position of the log when the peer was first seen down.
    Down(LogSeq),
}

impl Absences {
    /// Adds the backlogs of the peers that are down, or were at the last call, or have restarted.
    pub(super) fn review(&mut self, env: &mut Env<'_>) {
        let view = env.cx.view().clone();
        self.peers.retain(|node, _| view.members.contains_key(node));
        for (node, member) in view.members.iter().filter(|(node, _)| **node != view.me) {
            let before = self.peers.get(node).copied();
            let presence = match before {
                _ if member.is_usable() => Presence::Up(member.actor),
                Some(down @ Presence::Down(_)) => down,
                _ => Presence::Down(env.store.log().appended()),
            };
            self.peers.insert(*node, presence);
            let has_stayed_up = member.is_usable() && before == Some(presence);
            let Some(before) = before.filter(|_| !has_stayed_up) else { continue };
            for partition in env.store.trees().partitions().to_vec() {
                let has_missed = match before {
                    Presence::Up(_) => backlog::has_streak(env.store, env.cx, partition, *node),
                    Presence::Down(seq) => env.store.is_written_after(partition, seq),
                };
                if has_missed {
                    backlog::add(env.store, env.cx, partition, *node);
                }
            }
        }
    }
}

/// The shard's backlogs, summed up for each peer.
pub(super) fn summary(env: &Env<'_>) -> Vec<PeerBacklog> {
    let mut peers = BTreeMap::new();
    for (node, backlog) in env.store.cursors().backlogs() {
        let since_ms = backlog.since_ms;
        let sum = peers.entry(node).or_insert(PeerBacklog { node, partitions: 0, since_ms });
        sum.partitions += 1;
        sum.since_ms = sum.since_ms.min(since_ms);
    }
    peers.into_values().collect()
}
