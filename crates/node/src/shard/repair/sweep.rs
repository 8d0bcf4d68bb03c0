//! Builds a Merkle tree by scanning local data, one page at a time.

use super::Outcome;
use crate::shard::common::{Common, Next};
use crate::shard::coordinator::scan::PAGE_BYTES;
use crate::shard::in_flight::InFlight;
use crate::shard::repair::trees::TreeName;
use crate::shard::store::log::AfterDurable;
use crate::shard::{Effect, Page, StoreError};
use crate::{KeyRange, Op, row_weight};

use core::time::Duration;

/// Delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::shard) struct Sweep {
    op: Op,
    tree: TreeName,
    stage: Stage,
}

#[derive(Debug, PartialEq)]
enum Stage {
    /// Seeking the next non-empty partition.
    Searching,
    Reading,
}

impl Sweep {
    pub(super) fn new(tree: TreeName) -> Self {
        Self { op: Op::UNNAMED, tree, stage: Stage::Searching }
    }

    /// Waits for earlier appends to become durable before reading, because the tree tracks only
    /// appends from now on.
    fn read_when_durable(&self, common: &mut Common) {
        match common.log.undurable() {
            Some(seq) => common.log.wait(seq, AfterDurable::Stored(self.op)),
            None => self.read(common),
        }
    }

    fn read(&self, common: &mut Common) {
        let ((keyspace, partition), op) = (self.tree, self.op);
        let (range, limit_bytes) = if self.stage == Stage::Searching {
            (KeyRange::from_partition(keyspace, partition), 1)
        } else {
            let after = common.trees.read_after(self.tree).map(|key| key.key());
            (KeyRange::of_partition(keyspace, partition, &[], after.as_deref()), PAGE_BYTES)
        };
        common.emit(Effect::Scan { op, range, limit_bytes, until: Duration::MAX });
    }

    /// Reads the next page of the partition.
    fn advance(&mut self, common: &mut Common) {
        self.stage = Stage::Reading;
        if common.trees.begin(self.tree) {
            self.read_when_durable(common);
        } else {
            self.read(common);
        }
    }

    fn end(&self, common: &mut Common, bytes: Option<u64>) {
        common.then(Next::Repair(Outcome::Swept(bytes)));
        common.end();
    }
}

impl InFlight for Sweep {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if common.trees.search(self.tree) {
            self.read_when_durable(common);
        } else {
            self.advance(common);
        }
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(common),
            Err(_) => self.end(common, None),
        }
    }

    fn on_scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        let Ok(page) = page else {
            common.trees.give_up(self.tree, common.now.elapsed.saturating_add(RETRY_DELAY));
            return self.end(common, Some(0));
        };
        if self.stage == Stage::Searching {
            let first = page.rows.first().map(|(key, _)| key.partition());
            if common.trees.found(self.tree, first) {
                return self.end(common, Some(0));
            }
            return self.advance(common);
        }
        common.trees.read(self.tree, &page, common.log.durable());
        let bytes = page.rows.iter().map(|(key, record)| row_weight(key, record) as u64).sum();
        self.end(common, Some(bytes));
    }
}
