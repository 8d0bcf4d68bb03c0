//! Copies a keyspace that is being converted: from all replicas of the partitions in which this
//! node comes first, to all replicas of each key's new partition. With placement `range`, one
//! partition stands for all keys, and its copier reads the ranges in turn.
//!
//! Its position is a record in keyspace 0 of the source partition. Losing it costs only time.
//!
//! ```text
//! key      7
//! value    the conversion's `since` (8) | 1 if finished | keys (8) | bytes (8) | last key
//! ```

mod record;
mod row;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use kvorum_cluster::{Conversion, Progress, StoreError};
use kvorum_quorum::Level;
use kvorum_record::{
    ActorId, HINTS_KEYSPACE, KeyspaceId, NodeId, Record, RowVersion, Status, StoredKey,
};
use kvorum_ring::{PartitionId, Placement};
use kvorum_vclock::{Dot, Timestamp};

use super::preference::Preference;
use super::scan::Scan;
use super::{ChildResult, Coordinator, Env};
use crate::shard::context::background::{PAGE_SLOTS, Step, slots_for};
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::write::Before;
use crate::strong::journal::{Action, PageRequest, range_after, row_of};
use crate::strong::{KeyCommand, Outcome};
use crate::{
    Body, ClientOperation, ClientRequest, ClientResponse, Op, Page, PlacementMutant, RangeRead,
    Rows, ScanPage, ShardEffect, Work,
};
use record::RecordCopy;
use row::RowCopy;

const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The most slots in flight in the whole cluster, because all records may go to one shard.
const CLUSTER_SLOTS: u32 = 768;
/// The position is saved after this many bytes.
const SAVE_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Copier {
    op: Op,
    conversion: Conversion,
    /// The last one is being copied.
    partitions: Vec<PartitionId>,
    /// Its position once the current page is copied.
    position: Position,
    /// What is left to send of that page.
    rows: Rows,
    /// One for each record in flight.
    steps: VecDeque<Step>,
    unsaved_bytes: u64,
    retry_at: Option<Duration>,
}

#[derive(Debug, Default)]
struct Position {
    progress: Progress,
    after: Bytes,
}

impl Position {
    fn key(partition: PartitionId) -> StoredKey {
        StoredKey::new(HINTS_KEYSPACE, partition, &[7])
    }

    fn parse(record: &Record, conversion: &Conversion) -> Option<Self> {
        let mut input = record.versions().next()?.value?;
        input.try_get_u64().ok().filter(|since| *since == conversion.since)?;
        let progress = Progress {
            is_done: input.try_get_u8().ok()? == 1,
            keys: input.try_get_u64().ok()?,
            bytes: input.try_get_u64().ok()?,
            ..Progress::default()
        };
        Some(Self { progress, after: input })
    }

    fn save(&self, env: &mut Env<'_>, partition: PartitionId, conversion: &Conversion) {
        let mut out = Vec::new();
        out.put_u64(conversion.since);
        out.put_u8(self.progress.is_done.into());
        out.put_u64(self.progress.keys);
        out.put_u64(self.progress.bytes);
        out.put_slice(&self.after);
        let time = Timestamp::from_bits(env.store.log().appended().0);
        let record = Record::lww(Dot { time, actor: ActorId(0) }, Some(&out), None);
        let key = Self::key(partition);
        env.store.append(env.cx, &key, Before::default(), &record, AfterDurable::Nothing);
    }
}

fn is_current(cx: &Context, conversion: &Conversion) -> bool {
    cx.view().catalog.conversion() == Some(conversion)
}

fn is_outdated(cx: &Context, conversion: &Conversion) -> bool {
    cx.view().layout.as_ref().is_none_or(|layout| conversion.is_outdated(layout))
}

/// Runs a command on the shard of this node that owns its partition. That always responds.
fn command(cx: &mut Context, op: Op, keyspace: KeyspaceId, command: KeyCommand) {
    let mut request =
        Box::new(ClientRequest::new(keyspace, TIMEOUT, ClientOperation::Command(command)));
    request.is_bulk = true;
    cx.ask(cx.me().node, RowVersion::default(), Duration::MAX, Body::Forward { op, request });
}

fn outcome(response: Body) -> Option<Outcome> {
    if let Body::ForwardReply { response, .. } = response {
        response.into_outcome().ok()
    } else {
        None
    }
}

impl Copier {
    pub(crate) fn new(cx: &Context, conversion: Conversion) -> Self {
        let is_first = |partition: &PartitionId| cx.place_of(*partition, cx.me().node) == Some(0);
        let mut partitions: Vec<_> = cx.held().filter(is_first).collect();
        if let Placement::Range(first) = cx.view().catalog.placement(conversion.keyspace) {
            partitions.retain(|partition| *partition == first);
        } else {
            let catalog = &cx.view().catalog;
            partitions.retain(|partition| catalog.is_in_pool(conversion.keyspace, *partition));
        }
        Self {
            op: Op::UNNAMED,
            conversion,
            partitions,
            position: Position::default(),
            rows: Rows::new(),
            steps: VecDeque::new(),
            unsaved_bytes: 0,
            retry_at: None,
        }
    }

    fn load_position(&self, env: &mut Env<'_>) {
        let Some(partition) = self.partitions.last() else {
            env.state.converted.is_done = true;
            return env.cx.end();
        };
        let key = Position::key(*partition);
        env.cx.emit(ShardEffect::Load { op: self.op, key, until: Duration::MAX });
    }

    /// Goes on after all records up to the position have been copied.
    fn read(&mut self, env: &mut Env<'_>) {
        let Some(partition) = self.partitions.last().copied() else { return };
        if !is_current(env.cx, &self.conversion)
            || is_outdated(env.cx, &self.conversion)
            || env.state.converted.has_failed
            || env.store.log().failure().is_some()
        {
            return env.cx.end();
        }
        let is_done = self.position.progress.is_done;
        if self.unsaved_bytes >= SAVE_BYTES || is_done && self.unsaved_bytes > 0 {
            self.unsaved_bytes = 0;
            self.position.save(env, partition, &self.conversion);
        }
        if is_done {
            self.partitions.pop();
            return self.load_position(env);
        }
        let keyspace = self.conversion.keyspace;
        let catalog = &env.cx.view().catalog;
        if let Some(id) = catalog.storage_id(keyspace).filter(|id| catalog.has_journals(*id)) {
            let range = range_after(&Bytes::new(), Some(&self.position.after), false);
            let partition = catalog.owner_of_page(id, &range).unwrap_or(partition);
            let for_key_placement = self.conversion.placement == Placement::Key;
            let page = Action::Page(PageRequest {
                range,
                with_roots: true,
                for_key_placement,
                ..PageRequest::default()
            });
            return command(
                env.cx,
                self.op,
                keyspace,
                KeyCommand::on_partition(id, partition, page),
            );
        }
        let reads_one = env.cx.omits_placement(PlacementMutant::ReadOneReplica);
        let read = ClientOperation::Range(Box::new(RangeRead {
            after: Some(self.position.after.clone()),
            level: (!catalog.is_strong(keyspace)).then_some(if reads_one {
                Level::One
            } else {
                Level::All
            }),
            ..RangeRead::default()
        }));
        let is_late = |node| env.cx.is_late(node);
        let preference = Preference::new(Arc::clone(env.cx.view()), partition, 0, is_late);
        let deadline = env.cx.now().elapsed.saturating_add(TIMEOUT);
        match Scan::new(
            env,
            Origin::Parent(self.op),
            preference,
            self.conversion.keyspace,
            read,
            deadline,
        ) {
            Ok(scan) => env.spawn(scan),
            Err(_) => self.retry(env.cx),
        }
    }

    fn retry(&mut self, cx: &mut Context) {
        cx.wake_at(*self.retry_at.insert(cx.now().elapsed.saturating_add(RETRY_DELAY)), self.op);
    }

    fn take(&mut self, env: &mut Env<'_>, Page { mut rows, more }: Page) {
        self.position.progress.is_done = !more;
        self.position.after = rows.last().map_or_default(|(key, _)| key.key());
        // The last one may only mark the end of the page.
        rows.retain(|(_, record)| record.time() > Timestamp::MIN || record.is_causal());
        rows.retain(|(_, record)| !(record.is_strong() && record.has_tombstone()));
        let sizes = rows.iter().map(|(key, record)| key.as_bytes().len() + record.as_bytes().len());
        let bytes = sizes.sum::<usize>() as u64;
        self.unsaved_bytes += bytes;
        for progress in [&mut self.position.progress, &mut env.state.converted] {
            progress.keys += rows.len() as u64;
            progress.bytes += bytes;
        }
        self.rows = rows;
    }

    fn send(&mut self, env: &mut Env<'_>) {
        let view = Arc::clone(env.cx.view());
        let Some(layout) = &view.layout else { return };
        if self.steps.is_empty() && !is_current(env.cx, &self.conversion) {
            return env.cx.end();
        }
        let Self { op: parent, conversion, .. } = *self;
        let copiers = match view.catalog.placement(conversion.keyspace) {
            Placement::Single(_) | Placement::Range(_) => 1,
            _ => layout.members().len() * env.cx.config().shards,
        };
        let own_slots = CLUSTER_SLOTS / u32::try_from(copiers).unwrap_or(u32::MAX);
        let mut in_flight: u32 = self.steps.iter().map(Step::slots).sum();
        while let Some((old, record)) = self.rows.last()
            && in_flight <= own_slots
            && let Ok(room) = env.cx.room(Work::Conversion)
        {
            let row = record.is_strong().then(|| record.entry()).flatten().map(row_of);
            let has_pages = row.as_ref().is_some_and(|row| row.extent.is_some());
            // The copy of a value with pages holds a scan's response.
            let slots = if has_pages { PAGE_SLOTS } else { slots_for(record.as_bytes().len()) };
            self.steps.push_back(env.cx.start_step(Work::Conversion, slots.min(room)));
            in_flight += slots;
            if has_pages {
                self.unsaved_bytes = SAVE_BYTES;
            }
            let name = old.key();
            let part = conversion.placement.partition_of(layout.hash_space(), &name);
            let partition = conversion.pool.counterpart(part, layout.hash_space());
            let key = StoredKey::new(conversion.storage_id, partition, &name);
            if let Some(mut row) = row {
                row.version = record.version();
                env.spawn(RowCopy::new(parent, conversion, old.partition(), key, row));
            } else {
                env.spawn(RecordCopy::new(env.cx, parent, conversion, key, record.clone()));
            }
            self.rows.pop();
        }
        match (self.steps.is_empty(), self.rows.is_empty()) {
            (true, true) => self.read(env),
            (true, false) => self.retry(env.cx),
            (false, _) => {}
        }
    }
}

impl InFlight<Coordinator> for Copier {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.load_position(env);
    }

    fn is_background(&self) -> bool {
        true
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        let saved = found.ok().flatten().filter(|_| is_current(env.cx, &self.conversion));
        self.position =
            saved.and_then(|record| Position::parse(&record, &self.conversion)).unwrap_or_default();
        env.state.converted.keys += self.position.progress.keys;
        env.state.converted.bytes += self.position.progress.bytes;
        self.read(env);
    }

    /// Takes a journal's page.
    fn on_response(&mut self, env: &mut Env<'_>, _: NodeId, response: Body) {
        let outcome = outcome(response);
        if let Some(Outcome { status: Status::Unapplied(_), .. }) = outcome {
            env.state.converted.has_failed |= is_current(env.cx, &self.conversion);
            return env.cx.end();
        }
        let Some(ClientResponse::Page { partition, rows, next, .. }) =
            outcome.map(Outcome::into_page)
        else {
            return self.retry(env.cx);
        };
        let stored = |key: Bytes| StoredKey::new(self.conversion.keyspace, partition, &key);
        let rows = rows.into_iter().map(|(key, record)| (stored(key), record)).collect();
        let page = ScanPage { rows, resume_after: next.map(stored), ..ScanPage::default() };
        self.on_child_result(env, ChildResult::Page(Some(page.into_page())));
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.retry(env.cx);
    }

    fn on_child_result(&mut self, env: &mut Env<'_>, result: ChildResult) {
        match result {
            _ if !is_current(env.cx, &self.conversion) => {
                self.steps.drain(..).for_each(|step| env.cx.finish_step(step, 0));
                return env.cx.end();
            }
            ChildResult::Page(Some(page)) => self.take(env, page),
            ChildResult::Copied => {
                let step = self.steps.pop_front().expect("each copy has a step");
                env.cx.finish_step(step, 0);
            }
            _ => return self.retry(env.cx),
        }
        self.send(env);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if self.retry_at.take_if(|at| *at <= env.cx.now().elapsed).is_some() {
            // The position is already behind the rows that are left, so they must be sent first.
            self.send(env);
        } else if let Some(at) = self.retry_at {
            env.cx.wake_at(at, self.op);
        }
    }
}
