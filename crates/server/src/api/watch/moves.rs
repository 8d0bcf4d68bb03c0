//! Carries a watch across the moves of ranges. The journal's [`Follower`] decides which feeds to
//! read, and this module asks the journals for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use kvorum_frontend::Feed;
use kvorum_frontend::watch::{WatchCursor, WatchError};
use kvorum_journal::{Cursor, Follower, Plan, Range};
use kvorum_ring::PartitionId;
use tokio::time::Instant;

use super::{OPENING_POLLS, feed};

/// While a feed waits at a move for an earlier owner's changes, the journals are asked this often.
const REPLAN_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Course {
    /// Names the keyspace and its storage id.
    any: Feed,
    follower: Follower,
    /// When the next plan is due.
    pub(super) due: Option<Instant>,
}

impl Course {
    /// `owners` are the journals of the keys in this node's catalog, at least one.
    pub(super) fn new(keys: Range, owners: &[Feed], from: Option<&WatchCursor>) -> Self {
        let journals: BTreeSet<u32> = owners.iter().map(|feed| feed.partition.0.into()).collect();
        let follower = match from {
            Some(from) => {
                let positions = from.positions.iter().map(|(id, at)| (id.0.into(), *at));
                Follower::new(keys, positions.collect(), &journals)
            }
            None => Follower::from_now(keys, journals),
        };
        Self { any: owners[0], follower, due: None }
    }

    /// Returns false if the cursor does not cover the keys.
    pub(super) async fn plan(&mut self) -> Result<bool, WatchError> {
        loop {
            let journals = match self.follower.plan() {
                Plan::Ready => break,
                Plan::Ask(journals) => journals,
                Plan::Uncovered => return Ok(false),
                Plan::Expired => return Err(WatchError::Expired),
            };
            for wave in journals.chunks(OPENING_POLLS) {
                let ask = |journal: &u32| feed::send(self.feed(*journal), self.follower.question());
                let polls: Vec<_> = wave.iter().map(ask).collect();
                for (journal, reply) in wave.iter().zip(try_join_all(polls).await?) {
                    self.follower.learn(*journal, reply);
                }
            }
        }
        self.due = self.follower.is_waiting().then(|| Instant::now() + REPLAN_INTERVAL);
        Ok(true)
    }

    /// The feeds of the last plan, each with its present position.
    pub(super) fn feeds(&self) -> BTreeMap<Feed, Cursor> {
        self.follower.positions().iter().map(|(journal, at)| (self.feed(*journal), *at)).collect()
    }

    pub(super) fn advance(&mut self, partition: PartitionId, next: Cursor, is_at_move: bool) {
        self.follower.advance(partition.0.into(), next, is_at_move);
        if is_at_move {
            self.due = Some(Instant::now());
        }
    }

    pub(super) fn is_stopped(&self, partition: PartitionId) -> bool {
        self.follower.is_stopped(partition.0.into())
    }

    fn feed(&self, journal: u32) -> Feed {
        Feed { partition: PartitionId(journal as u16), ..self.any }
    }
}
