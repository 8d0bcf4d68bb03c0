//! Moves the registers of a foreign copy into the internal keyspace, and deletes those of a dropped
//! one. Both go page by page, wait for the log in between, and start again after any failure.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_record::{HINTS_KEYSPACE, KeyRange};

use super::{Env, Keeper};
use crate::shard::context::journals::Name;
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::format::{self, Abandoned, Phase};
use crate::shard::store::histories::{forget_copy, update_copy};
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::Merged;
use crate::shard::store::rules::Change;
use crate::strong::history::{AbandonedRegister, stamp_ballot};
use crate::{DiskSpace, Op, Page, Rows, ShardEffect, row_weight};

/// The position of a pass over a copy.
#[derive(Debug)]
struct Pass {
    op: Op,
    id: u64,
    name: Name,
    after: Option<Bytes>,
    /// The number of changes that are not durable yet.
    waiting: usize,
}

impl Pass {
    fn new(copy: &Abandoned) -> Self {
        Self { op: Op::UNNAMED, id: copy.id, name: copy.name(), after: None, waiting: 0 }
    }

    /// A scan sees only what is durable.
    fn wait_for_log(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.waiting = 1;
        env.store.when_all_is_durable(env.cx, AfterDurable::Stored(op));
    }

    /// Counts a durable change, and returns whether the next page is due.
    fn on_stored(&mut self, env: &mut Env<'_>, is_stored: bool) -> bool {
        self.waiting -= 1;
        if !is_stored {
            self.end(env);
        }
        is_stored && self.waiting == 0
    }

    fn read(&self, env: &mut Env<'_>, range: KeyRange) {
        let op = self.op;
        env.cx.emit(ShardEffect::Scan { op, range, limit_bytes: PAGE_BYTES, until: Duration::MAX });
    }

    /// The rows of a page, unless the pass has failed.
    fn take(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) -> Option<Rows> {
        let can_write =
            env.store.log().failure().is_none() && env.store.space() != DiskSpace::Critical;
        let Some(Page { rows, .. }) = page.ok().filter(|_| can_write) else {
            self.end(env);
            return None;
        };
        self.after = rows.last().map(|(key, _)| key.key());
        Some(rows)
    }

    fn end(&self, env: &mut Env<'_>) {
        env.state.busy.remove(&self.id);
        env.cx.end();
    }
}

#[derive(Debug)]
pub(super) struct SetAside(Pass);

impl SetAside {
    pub(super) fn new(copy: &Abandoned) -> Self {
        Self(Pass::new(copy))
    }
}

impl InFlight<Keeper> for SetAside {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.0.wait_for_log(env, op);
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        if self.0.on_stored(env, result.is_ok()) {
            let (partition, storage_id) = self.0.name;
            let after = self.0.after.as_deref();
            self.0.read(env, KeyRange::of_partition(storage_id, partition, &[], after));
        }
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let Some(rows) = self.0.take(env, page) else { return };
        let Pass { op, id, name: (partition, _), .. } = self.0;
        let copy = env.store.histories.abandoned()[&id].clone();
        if rows.is_empty() {
            update_copy(env.cx, env.store, id, |copy| {
                copy.set_phase(Phase::Moved);
                copy.is_dropped |= copy.bytes == 0;
            });
            return self.0.end(env);
        }
        // It may hold the only copy of acknowledged writes, so only an operator discards it.
        if env.store.space().is_low() && !copy.is_dropped {
            return self.0.end(env);
        }
        let bytes: usize = rows.iter().map(|(key, record)| row_weight(key, record)).sum();
        update_copy(env.cx, env.store, id, |copy| copy.bytes += bytes as u64);
        self.0.waiting = rows.len();
        for (key, record) in rows {
            let register = key.key();
            let ballot = stamp_ballot(record.ballot().unwrap_or_default());
            let value = record.entry().map(|entry| entry.value);
            let value = value.filter(|value| !copy.stamp.supersedes(&register, value, ballot));
            if !copy.is_dropped {
                // The log is ordered, so no crash keeps the removal without this.
                let aside = AbandonedRegister::key(id, partition, &register);
                format::put(env.cx, env.store, &aside, &AbandonedRegister { ballot, value });
            }
            env.store.change(env.cx, &key, Change::Discard, Merged::Notify(op));
        }
    }
}

#[derive(Debug)]
pub(super) struct Delete(Pass);

impl Delete {
    pub(super) fn new(copy: &Abandoned) -> Self {
        assert!(copy.is_dropped, "only an operator deletes a copy that holds anything");
        Self(Pass::new(copy))
    }
}

impl InFlight<Keeper> for Delete {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.0.wait_for_log(env, op);
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        if self.0.on_stored(env, result.is_ok()) {
            let (partition, _) = self.0.name;
            let prefix = AbandonedRegister::key(self.0.id, partition, &[]).key();
            let after = self.0.after.as_deref();
            self.0.read(env, KeyRange::of_partition(HINTS_KEYSPACE, partition, &prefix, after));
        }
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let Some(rows) = self.0.take(env, page) else { return };
        if rows.is_empty() {
            forget_copy(env.cx, env.store, self.0.id);
            return self.0.end(env);
        }
        for (key, _) in rows {
            format::erase(env.cx, env.store, &key.detached());
        }
        env.cx.restart();
    }
}
