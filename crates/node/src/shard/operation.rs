//! Operations in flight. Each kind is its own type, which receives the results of its requests as
//! events. It can reach the context, the store and the state of its own layer, but no other
//! operation.

use core::fmt::Debug;
use core::panic::{RefUnwindSafe, UnwindSafe};

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_record::{KeyspaceId, NodeId, Record};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use crate::shard::context::queue::{Queue, Ticket};
use crate::shard::context::{Context, NoResponse};
use crate::shard::store::Store;
use crate::{Body, ChangePage, FailureKind, Op, Page, RequestError, Rows, ScanPage};

/// The state that the operations of one layer share.
pub(crate) trait Layer: Debug + Default {
    /// What one of its operations tells another.
    type Child: Debug;
    /// What it tells the shard.
    type Event: Debug;
}

/// Work that an operation has queued.
#[derive(Debug)]
pub(crate) enum Task<L: Layer> {
    Spawn(Box<dyn InFlight<L>>),
    Notify(Op, L::Child),
    Event(L::Event),
}

/// A layer's part of a shard.
#[derive(Debug, Default)]
pub(crate) struct Part<L: Layer> {
    state: L,
    tasks: Queue<Task<L>>,
}

impl<L: Layer> Part<L> {
    pub(crate) fn state(&self) -> &L {
        &self.state
    }

    pub(crate) fn take_task(&mut self, ticket: Ticket) -> Option<Task<L>> {
        self.tasks.take(ticket)
    }

    pub(crate) fn env<'a>(
        &'a mut self,
        cx: &'a mut Context,
        store: &'a mut Store,
    ) -> LayerEnv<'a, L> {
        LayerEnv { cx, store, state: &mut self.state, tasks: &mut self.tasks }
    }
}

/// All that a layer can reach. Each layer calls its own `Env`.
pub(crate) struct LayerEnv<'a, L: Layer> {
    pub(crate) cx: &'a mut Context,
    pub(crate) store: &'a mut Store,
    pub(crate) state: &'a mut L,
    tasks: &'a mut Queue<Task<L>>,
}

impl<L: Layer> LayerEnv<'_, L> {
    pub(crate) fn spawn(&mut self, operation: impl InFlight<L> + 'static) {
        self.tasks.push(self.cx.tickets(), Task::Spawn(Box::new(operation)));
    }

    pub(crate) fn notify(&mut self, op: Op, result: L::Child) {
        self.tasks.push(self.cx.tickets(), Task::Notify(op, result));
    }

    pub(crate) fn raise(&mut self, event: L::Event) {
        self.tasks.push(self.cx.tickets(), Task::Event(event));
    }
}

/// The event handlers of an operation. Unexpected events are ignored.
pub(crate) trait InFlight<L: Layer>:
    Debug + Send + Sync + UnwindSafe + RefUnwindSafe
{
    /// Starts the operation with the id `op`, which routes results back to it. Called again with a
    /// new id after [`Context::restart`], so that results still in flight are ignored.
    fn on_start(&mut self, env: &mut LayerEnv<'_, L>, op: Op);

    /// Whether it is exempt from the limit on operations, like all hints, repair and purges.
    fn is_background(&self) -> bool {
        false
    }

    /// The partition of a step of repair, which may have to be aborted.
    fn partition(&self) -> Option<PartitionId> {
        None
    }

    /// Whether another node waits for it to respond to a client's write.
    fn is_forwarded_write(&self) -> bool {
        false
    }

    /// Whether a request to `node` is outstanding.
    fn waits_for(&self, _node: NodeId) -> bool {
        false
    }

    /// Called when a node responds.
    fn on_response(&mut self, _env: &mut LayerEnv<'_, L>, _from: NodeId, _response: Body) {}

    /// Called when a request to a node has failed.
    fn on_no_response(&mut self, _env: &mut LayerEnv<'_, L>, _from: NodeId, _why: NoResponse) {}

    /// Called when a node ignored a request because it has a newer replica set version. This node
    /// will learn of that version soon.
    fn on_newer_replica_set(&mut self, env: &mut LayerEnv<'_, L>, from: NodeId) {
        let message = format!("{} has a newer cluster state", env.cx.view().name_of(from));
        let failure = RequestError::new(FailureKind::Rejected, message);
        self.on_no_response(env, from, NoResponse::Rejected(failure));
    }

    /// Called when the layout changes, possibly including this operation's replica set. Responses
    /// from before and after such a change must not be counted together.
    fn on_layout_change(&mut self, _env: &mut LayerEnv<'_, L>) {}

    /// The storage id of a client's request, if the operation coordinates one.
    fn storage_id(&self) -> Option<KeyspaceId> {
        None
    }

    /// Called when that storage id is retired: with its successor if the keyspace was truncated, or
    /// with the client's error if it was dropped.
    fn on_retired(
        &mut self,
        _env: &mut LayerEnv<'_, L>,
        _successor: Result<KeyspaceId, RequestError>,
    ) {
    }

    /// Called instead if the keyspace was converted, so that its keys are in other partitions.
    fn on_converted(&mut self, _env: &mut LayerEnv<'_, L>, _keyspace: KeyspaceId) {}

    /// The size of the keys and records that count against the memory budget of requests.
    fn held_bytes(&self) -> usize {
        0
    }

    /// Called when the operation has grown beyond the budget. It ends if it safely can, and must
    /// leave [`Self::held_bytes`] unchanged.
    fn on_over_budget(&mut self, _env: &mut LayerEnv<'_, L>, _failure: RequestError) {}

    /// Called with the result of a load.
    fn on_loaded(
        &mut self,
        _env: &mut LayerEnv<'_, L>,
        _found: Result<Option<Record>, StoreError>,
    ) {
    }

    /// Called when a load has to wait for the disk.
    fn on_slow_read(&mut self, _env: &mut LayerEnv<'_, L>) {}

    /// Called with the result of a range scan.
    fn on_scanned(&mut self, env: &mut LayerEnv<'_, L>, page: Result<Page, StoreError>) {
        self.on_page(env, page.map(ScanPage::of));
    }

    /// Called with the result of a scan that may have a bound.
    fn on_page(&mut self, _env: &mut LayerEnv<'_, L>, _page: Result<ScanPage, StoreError>) {}

    /// Called with the result of a scan of changes.
    fn on_changes(&mut self, _env: &mut LayerEnv<'_, L>, _page: Result<ChangePage, StoreError>) {}

    /// Called with the rows that a backfill has left out.
    fn on_backfilled(&mut self, _env: &mut LayerEnv<'_, L>, _left_out: Result<Rows, StoreError>) {}

    /// Called once the store has noted its last sequence number.
    fn on_sequence(&mut self, _env: &mut LayerEnv<'_, L>) {}

    /// Called with the base record that the operation has been waiting for.
    fn on_base_record(
        &mut self,
        _env: &mut LayerEnv<'_, L>,
        _stored: Result<Option<Record>, StoreError>,
    ) {
    }

    /// Called instead for a `Waiter::Nth`.
    fn on_nth_base(
        &mut self,
        _env: &mut LayerEnv<'_, L>,
        _index: usize,
        _stored: Result<Option<Record>, StoreError>,
    ) {
    }

    /// Called instead, for a `Waiter::Overwrite`, with a timestamp that the base does not exceed.
    fn on_base_bound(&mut self, _env: &mut LayerEnv<'_, L>, _bound: Timestamp) {}

    /// Called when the operation's write has become durable, or has failed.
    fn on_stored(&mut self, _env: &mut LayerEnv<'_, L>, _result: Result<(), StoreError>) {}

    /// Called with the result of a child operation.
    fn on_child_result(&mut self, _env: &mut LayerEnv<'_, L>, _result: L::Child) {}

    /// Called with the result of a range delete.
    fn on_ranges_deleted(&mut self, _env: &mut LayerEnv<'_, L>, _result: Result<(), StoreError>) {}

    /// Called with a strong key's live record, according to its leader.
    fn on_settled(
        &mut self,
        _env: &mut LayerEnv<'_, L>,
        _key: Bytes,
        _found: Result<Option<Record>, RequestError>,
    ) {
    }

    /// Called when the live nodes have the operation's announcement.
    fn on_announced(&mut self, _env: &mut LayerEnv<'_, L>) {}

    /// Called when the operation's timer fires, which may be early.
    fn on_timeout(&mut self, _env: &mut LayerEnv<'_, L>) {}
}
