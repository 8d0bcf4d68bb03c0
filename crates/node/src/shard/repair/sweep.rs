//! Builds a Merkle tree by scanning local data, one page at a time.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::KeyRange;
use kvorum_ring::PartitionId;

use super::steps::{Permit, Shape, Subject, Turn, finish};
use super::{Env, Outcome, Steps};
use crate::shard::operation::InFlight;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::trees::TreeName;
use crate::{Op, ScanPage, ScanSince};

/// Delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Sweep {
    op: Op,
    tree: TreeName,
    stage: Stage,
    verifies: bool,
}

#[derive(Debug, PartialEq)]
enum Stage {
    /// Seeking the next non-empty partition.
    Searching,
    Reading,
}

impl Sweep {
    pub(super) fn new(tree: TreeName) -> Self {
        Self { op: Op::UNNAMED, tree, stage: Stage::Searching, verifies: false }
    }

    /// A sweep that bypasses the caches, and passes garbage to the index.
    pub(super) fn verifying(tree: TreeName) -> Self {
        Self { verifies: true, ..Self::new(tree) }
    }

    /// Starts the sweep, unless it has to wait for another step.
    pub(super) fn start(self, env: &mut Env<'_>, permit: Permit) -> Turn {
        let (_, partition) = self.tree;
        if !env.state.allows_exclusive(partition) {
            return Turn::IDLE;
        }
        permit.start(env, Subject::Partition(partition), Shape::Local, self)
    }

    /// Waits for earlier appends to become durable before reading, because the tree tracks only
    /// appends from now on.
    fn read_when_durable(&self, env: &mut Env<'_>) {
        match env.store.log().undurable() {
            Some(seq) => env.store.log_mut().wait(seq, AfterDurable::Stored(self.op)),
            None => self.read(env),
        }
    }

    fn read(&self, env: &mut Env<'_>) {
        let ((keyspace, partition), op) = (self.tree, self.op);
        let (range, limit_bytes) = if self.stage == Stage::Searching {
            (KeyRange::from_partition(keyspace, partition), 1)
        } else {
            let after = env.store.trees_mut().read_after(self.tree).map(|key| key.key());
            let range = KeyRange::of_partition(keyspace, partition, &[], after.as_deref());
            (range, env.state.bytes(partition))
        };
        let verify = self.verifies && self.stage == Stage::Reading;
        env.cx.emit(
            ScanSince { verify, ..ScanSince::new(range, 0, limit_bytes) }.effect(op, Duration::MAX),
        );
    }

    /// Reads the next page of the partition.
    fn advance(&mut self, env: &mut Env<'_>) {
        self.stage = Stage::Reading;
        if env.store.trees_mut().begin(self.tree) {
            self.read_when_durable(env);
        } else {
            self.read(env);
        }
    }

    fn end(&self, env: &mut Env<'_>, bytes: Option<u64>) {
        finish(env, Subject::Partition(self.tree.1), Outcome::Swept(bytes));
    }
}

impl InFlight<Steps> for Sweep {
    fn partition(&self) -> Option<PartitionId> {
        Some(self.tree.1)
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if env.store.trees_mut().search(self.tree) {
            self.read_when_durable(env);
        } else {
            self.advance(env);
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(env),
            Err(_) => self.end(env, None),
        }
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        let Ok(page) = page else {
            let retry_at = env.cx.now().elapsed.saturating_add(RETRY_DELAY);
            env.store.trees_mut().give_up(self.tree, retry_at);
            return self.end(env, Some(0));
        };
        if self.stage == Stage::Searching {
            let first = page.rows.first().map(|(key, _)| key.partition());
            if env.store.trees_mut().found(self.tree, first) {
                return self.end(env, Some(0));
            }
            return self.advance(env);
        }
        let durable = env.store.log().durable();
        env.store.trees_mut().read(self.tree, &page, durable);
        for (key, record) in page.rows.iter().filter(|_| self.verifies) {
            if let Some(garbage) = env.store.garbage_in(env.cx, Some(record))
                && let Some((index, limit_bytes)) = env.store.index_mut(key.partition())
            {
                index.refill(key, garbage, limit_bytes);
            }
        }
        self.end(env, Some(page.examined_bytes));
    }
}
