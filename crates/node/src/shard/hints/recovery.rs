//! Hint recovery: counts the hints that an earlier process of this node stored.

use core::time::Duration;

use bytes::Bytes;
use kvorum_hints::Input as HintInput;
use kvorum_ring::PartitionId;

use super::format::{OrderRow, parse_order_key, parse_order_row};
use super::{HINTS_KEYSPACE, HintStore};
use crate::shard::common::{Common, Next};
use crate::shard::coordinator::scan::PAGE_BYTES;
use crate::shard::in_flight::{InFlight, Pending};
use crate::shard::{Effect, Page, StoreError};
use crate::{KeyRange, Op};

/// Delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reads one page of order rows.
#[derive(Debug)]
pub(in crate::shard) struct HintRecovery {
    partition: PartitionId,
    after: Option<Bytes>,
}

impl InFlight for HintRecovery {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        let after = self.after.as_deref();
        let range = KeyRange::of_partition(HINTS_KEYSPACE, self.partition, &[0], after);
        common.emit(Effect::Scan { op, range, limit_bytes: PAGE_BYTES, until: Duration::MAX });
    }

    fn on_scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        common.then(Next::HintsRecovered(page));
        common.end();
    }
}

impl HintStore {
    /// Starts recovery, once a layout defines the partitions.
    pub(in crate::shard) fn recover(&mut self, common: &mut Common) {
        if let (None, Some(layout)) = (&self.recovering, &common.view.layout) {
            let partitions = layout.partitions();
            let mine = partitions.iter().filter(|partition| common.owns(*partition));
            let mine: Vec<PartitionId> = mine.rev().collect();
            (self.untried, self.recovering) = (mine.len(), Some(mine));
            self.recover_next(common, None);
        }
    }

    /// Retries a failed read when it is due.
    pub(super) fn recover_again(&mut self, common: &mut Common) {
        if self.recover_at.is_some_and(|at| at <= common.now.elapsed) {
            self.recover_at = None;
            self.recover_next(common, None);
        }
    }

    /// Continues with the last of the remaining partitions.
    fn recover_next(&mut self, common: &mut Common, after: Option<Bytes>) {
        let left = self.recovering.as_ref();
        if let Some(partition) = left.and_then(|left| left.last()).copied() {
            common.spawn(Pending::HintRecovery(HintRecovery { partition, after }));
        }
    }

    /// Counts a partition as attempted. Delivery can start after the last one.
    fn mark_tried(&mut self, common: &mut Common) {
        self.untried = self.untried.saturating_sub(1);
        if self.untried == 0 {
            self.adopt_view(common);
        }
    }

    /// Handles the result of reading a page.
    pub(in crate::shard) fn recovered(
        &mut self,
        common: &mut Common,
        page: Result<Page, StoreError>,
    ) {
        let left = self.recovering.as_ref();
        let Some(partition) = left.and_then(|left| left.last()).copied() else { return };
        let Ok(Page { rows, more }) = page else {
            // The hints must not be lost, so reread the partition from the start after all the
            // others.
            self.recovering.iter_mut().for_each(|left| left.rotate_right(1));
            self.mark_tried(common);
            self.recover_at = Some(common.now.elapsed.saturating_add(RETRY_DELAY));
            return;
        };
        let last = rows.last().map(|(key, _)| key.key()).filter(|_| more);
        for (key, row) in rows {
            let named = parse_order_key(&key).zip(parse_order_row(&row));
            let Some(((target, seq), OrderRow { kind, bytes, .. })) = named else { continue };
            if self.taken.insert((partition, target, seq)) {
                self.handle(common, HintInput::Recovered { target, partition, seq, bytes, kind });
            }
        }
        if last.is_none()
            && let Some(left) = &mut self.recovering
        {
            left.pop();
            self.taken.retain(|(of, ..)| *of != partition);
            self.mark_tried(common);
        }
        self.recover_next(common, last);
    }
}
