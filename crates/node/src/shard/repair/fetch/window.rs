//! A stream fetches a *window* of pages at a time. The keys that this replica has are merged as
//! their page arrives. The new ones are collected, and stored together as one table.

use kvorum_record::StoredKey;

use super::Fetch;
use crate::shard::repair::Env;
use crate::shard::store::backfill::{self, NewRow};
use crate::shard::store::rules::Change;
use crate::{Rows, row_weight};

/// Rows of less than this part of the largest window are not worth a table.
const MIN_TABLE_DIVISOR: u32 = 32;
/// More merges at a time would delay requests.
const MAX_MERGED_ROWS: usize = 512;

#[derive(Debug, Default)]
pub(super) struct Window {
    /// The local keys when the fetch began, in order.
    pub(super) listed: Vec<StoredKey>,
    new: Vec<NewRow>,
    new_bytes: usize,
    /// The collected rows that need the log after all.
    pub(super) to_merge: Rows,
}

impl Window {
    /// Returns false if the change has to be merged instead.
    pub(super) fn collect(&mut self, env: &mut Env<'_>, key: &StoredKey, change: &Change) -> bool {
        if self.listed.binary_search(key).is_ok() {
            return false;
        }
        let Some(row) = backfill::prepare_row(env.store, env.cx, key, change) else { return false };
        self.new_bytes += row_weight(key, &row.record);
        self.new.push(row);
        true
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.new.is_empty() || !self.to_merge.is_empty()
    }
}

impl Fetch {
    /// Starts the backfill, or else the next merges.
    pub(super) fn store_window(&mut self, env: &mut Env<'_>) {
        let appended = env.store.log().appended();
        // All this held when the rows arrived. If admitting them now appends a new stamp, only the
        // log keeps them behind it.
        let may_store = self.is_current(env.cx)
            && env.store.log().failure().is_none()
            && env.cx.view().catalog.by_storage_id(self.keyspace).is_some()
            && self.admit(env);
        let Some(window) = self.window.as_mut().filter(|_| may_store) else {
            return self.end(env, None);
        };
        let new = core::mem::take(&mut window.new);
        let min_bytes = (env.cx.config().window_bytes / MIN_TABLE_DIVISOR) as usize;
        if core::mem::take(&mut window.new_bytes) > min_bytes
            && env.store.log().appended() == appended
            && !env.cx.is_complete(self.partition, env.cx.me().node)
        {
            let place = (self.keyspace, self.partition);
            window.to_merge = backfill::start(env.store, env.cx, self.op, place, new);
            return;
        }
        window.to_merge.extend(new.into_iter().map(|row| (row.key, row.record)));
        let later = window.to_merge.len().saturating_sub(MAX_MERGED_ROWS);
        for (key, record) in window.to_merge.split_off(later) {
            self.apply(env, &key, (self.change)(record));
        }
    }
}
