//! Hint recovery: counts the hints that an earlier process of this node stored.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_hints::Input as HintInput;
use kvorum_record::{HINTS_KEYSPACE, KeyRange};
use kvorum_ring::PartitionId;

use super::format::{OrderRow, parse_order_key, parse_order_row};
use super::{Env, Handoff, HintEvent, HintStore};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::{Op, Page, ShardEffect};

/// Delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reads one page of order rows.
#[derive(Debug)]
pub(crate) struct HintRecovery {
    partition: PartitionId,
    after: Option<Bytes>,
}

impl InFlight<Handoff> for HintRecovery {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let after = self.after.as_deref();
        let range = KeyRange::of_partition(HINTS_KEYSPACE, self.partition, &[0], after);
        env.cx.emit(ShardEffect::Scan { op, range, limit_bytes: PAGE_BYTES, until: Duration::MAX });
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        env.raise(HintEvent::Recovered(page));
        env.cx.end();
    }
}

impl HintStore {
    /// Starts recovery, once a layout defines the partitions.
    pub(crate) fn recover(&mut self, env: &mut Env<'_>) {
        if let (None, Some(layout)) = (&self.recovering, &env.cx.view().layout) {
            let mine = layout.all_partitions().filter(|partition| env.cx.owns(*partition));
            let mine: Vec<PartitionId> = mine.rev().collect();
            (self.untried, self.recovering) = (mine.len(), Some(mine));
            self.recover_next(env, None);
        }
    }

    /// Retries a failed read when it is due.
    pub(super) fn recover_again(&mut self, env: &mut Env<'_>) {
        if self.recover_at.is_some_and(|at| at <= env.cx.now().elapsed) {
            self.recover_at = None;
            self.recover_next(env, None);
        }
    }

    /// Continues with the last of the remaining partitions.
    fn recover_next(&mut self, env: &mut Env<'_>, after: Option<Bytes>) {
        let left = self.recovering.as_ref();
        if let Some(partition) = left.and_then(|left| left.last()).copied() {
            env.spawn(HintRecovery { partition, after });
        }
    }

    /// Counts a partition as attempted. Delivery can start after the last one.
    fn mark_tried(&mut self, env: &mut Env<'_>) {
        self.untried = self.untried.saturating_sub(1);
        if self.untried == 0 {
            self.adopt_view(env);
        }
    }

    /// Handles the result of reading a page.
    pub(crate) fn recovered(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let left = self.recovering.as_ref();
        let Some(partition) = left.and_then(|left| left.last()).copied() else { return };
        let Ok(Page { rows, more }) = page else {
            // The hints must not be lost, so reread the partition from the start after all the
            // others.
            self.recovering.iter_mut().for_each(|left| left.rotate_right(1));
            self.mark_tried(env);
            self.recover_at = Some(env.cx.now().elapsed.saturating_add(RETRY_DELAY));
            return;
        };
        let last = rows.last().map(|(key, _)| key.key()).filter(|_| more);
        for (key, row) in rows {
            let named = parse_order_key(&key).zip(parse_order_row(&row));
            let Some(((target, seq), OrderRow { kind, bytes, .. })) = named else { continue };
            if self.taken.insert((partition, target, seq)) {
                self.handle(env, HintInput::Recovered { target, partition, seq, bytes, kind });
            }
        }
        if last.is_none()
            && let Some(left) = &mut self.recovering
        {
            left.pop();
            self.taken.retain(|(of, ..)| *of != partition);
            self.mark_tried(env);
        }
        self.recover_next(env, last);
    }
}
