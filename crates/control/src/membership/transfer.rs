//! Detects that this node's own part in rebalancing makes no progress, and gossips that.
//!
//! Only the node that fetches partitions or delivers hints can tell slow from stalled. The gossip
//! entry exists only during a stall, so a healthy transfer adds no traffic, and a node of an
//! earlier version never appears stalled.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::{Layout, PullProgress};
use kvorum_record::{NodeId, RowVersion, ShardIndex};

use super::Membership;

/// Three fetch timeouts: a single lost response is not a stall.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(30);
/// The gossip key. Its value is ignored.
const STALLED: &str = "stalled";

#[derive(Debug, Default)]
pub(crate) struct Transfer {
    /// The latest report of each shard.
    shards: BTreeMap<ShardIndex, PullProgress>,
    backlog: Backlog,
    /// When a report or the backlog last changed.
    progressed: Duration,
}

/// The work that rebalancing expects of this node.
#[derive(Debug, Default, PartialEq)]
struct Backlog {
    partitions: usize,
    newest_row: Option<RowVersion>,
    hints: u64,
}

impl Transfer {
    pub(crate) fn record(&mut self, now: Duration, shard: ShardIndex, progress: PullProgress) {
        if self.shards.insert(shard, progress) != Some(progress) {
            self.progressed = now;
        }
    }

    fn is_stalled(&mut self, now: Duration, backlog: Backlog) -> bool {
        if self.backlog != backlog {
            self.backlog = backlog;
            self.progressed = now;
        }
        self.backlog != Backlog::default() && now >= self.progressed + STALLED_AFTER
    }

    /// Sets or clears this node's gossip entry.
    pub(crate) fn watch(
        &mut self,
        now: Duration,
        members: &mut Membership,
        layout: Option<&Layout>,
        owed_hints: u64,
    ) {
        let rows = || layout.into_iter().flat_map(|layout| layout.to_fill(members.me()));

        let backlog = Backlog {
            partitions: rows().count(),
            newest_row: rows().map(|(_, row)| row).max(),
            hints: if members.own().owes_hints { owed_hints } else { 0 },
        };
        if self.is_stalled(now, backlog) {
            members.gossip.set(STALLED, vec![1]).expect("the entry is within gossip's size limits");
        } else {
            members.gossip.remove(STALLED);
        }
    }
}

impl Membership {
    /// Whether a member reports that its transfer is stalled.
    pub(crate) fn reports_stall(&self, id: NodeId) -> bool {
        self.gossip.member(&id).is_some_and(|member| member.record().get(STALLED).is_some())
    }
}
