//! Operations in flight. Each kind is its own type, which receives the results of its requests as
//! events. It can access [`Common`], but no other operation.

use core::time::Duration;

use bytes::Bytes;

use super::coordinator::{forward, get, put, scan, why};
use super::{
    Common, Effect, HINTS_KEYSPACE, NoResponse, Page, StoreError, gc, hints, repair, replica,
    strong,
};
use crate::{Failure, FailureKind, KeyspaceId, Message, NodeId, Op, Record, Replicas, StoredKey};

/// The event handlers of an operation. Unexpected events are ignored.
pub(super) trait InFlight {
    /// Starts the operation with the id `op`, which routes results back to it. Called again with a
    /// new id after [`Common::restart`], so that results still in flight are ignored.
    fn on_start(&mut self, common: &mut Common, op: Op);

    /// Whether a request to `node` is outstanding.
    fn waits_for(&self, _node: NodeId) -> bool {
        false
    }

    /// Called when a node responds.
    fn on_response(&mut self, _common: &mut Common, _from: NodeId, _response: Message) {}

    /// Called when a request to a node has failed.
    fn on_no_response(&mut self, _common: &mut Common, _from: NodeId, _why: NoResponse) {}

    /// Called when a node ignored a request because it has a newer replica set version. This node
    /// will learn of that version soon.
    fn on_newer_replica_set(&mut self, common: &mut Common, from: NodeId) {
        let message = format!("{} has a newer cluster state", common.view.name_of(from));
        let failure = Failure::new(FailureKind::Rejected, message);
        self.on_no_response(common, from, NoResponse::Rejected(failure));
    }

    /// Called when the layout changes, possibly including this operation's replica set. Responses
    /// from before and after such a change must not be counted together.
    fn on_layout_change(&mut self, _common: &mut Common) {}

    /// The storage id of a client's request, if the operation coordinates one.
    fn storage_id(&self) -> Option<KeyspaceId> {
        None
    }

    /// Called when that storage id is retired: with its successor if the keyspace was truncated, or
    /// with the client's error if it was dropped.
    fn on_retired(&mut self, _common: &mut Common, _successor: Result<KeyspaceId, Failure>) {}

    /// The size of the keys and records that count against the memory budget of requests.
    fn held_bytes(&self) -> usize {
        0
    }

    /// Called when the operation has grown beyond the budget. It ends if it safely can, and must
    /// leave [`Self::held_bytes`] unchanged.
    fn on_over_budget(&mut self, _common: &mut Common, _failure: Failure) {}

    /// Called with the result of a load.
    fn on_loaded(&mut self, _common: &mut Common, _found: Result<Option<Record>, StoreError>) {}

    /// Called when a load has to wait for the disk.
    fn on_slow_read(&mut self, _common: &mut Common) {}

    /// Called with the result of a range scan.
    fn on_scanned(&mut self, _common: &mut Common, _page: Result<Page, StoreError>) {}

    /// Called with the base record that the operation has been waiting for.
    fn on_base_record(
        &mut self,
        _common: &mut Common,
        _stored: Result<Option<Record>, StoreError>,
    ) {
    }

    /// Called when the operation's write has become durable, or has failed.
    fn on_stored(&mut self, _common: &mut Common, _result: Result<(), StoreError>) {}

    /// Called with the result of a child operation.
    fn on_child_result(&mut self, _common: &mut Common, _result: ChildResult) {}

    /// Called when the operation's timer fires, which may be early.
    fn on_timeout(&mut self, _common: &mut Common) {}
}

/// A result passed from a child operation to its parent.
#[derive(Debug)]
pub(super) enum ChildResult {
    /// For a write: the merged record from its pre-read, and the replica counts.
    Read(Result<(Option<Record>, Replicas), Failure>),
    /// For `Why`: the hints stored for the key's replicas.
    Hints(why::HintsOfKey),
    /// For a strong command: the result of its round.
    Job(strong::JobResult),
    /// For strong operations: the partition's leader has changed.
    LeaderChanged,
    /// A strong key, and its live record according to the leader.
    Settled(Bytes, Result<Option<Record>, Failure>),
    /// For a purge: a strong key has expired, and this node is the one to delete it.
    Expired(StoredKey),
}

/// Every kind of operation. Large variants are boxed, because values are moved often.
#[derive(Debug)]
pub(super) enum Pending {
    Put(Box<put::Put>),
    Get(Box<get::Get>),
    Scan(Box<scan::Scan>),
    Why(why::Why),
    WhyHints(why::WhyHints),
    Forward(Box<forward::Forward>),
    ReplicaRead(replica::ReplicaRead),
    ReplicaScan(replica::ReplicaScan),
    FallbackRead(hints::FallbackRead),
    HintLookup(hints::HintLookup),
    HintRecovery(hints::HintRecovery),
    HintPage(hints::HintPage),
    Delivery(hints::Delivery),
    Sweep(repair::Sweep),
    Clear(repair::Clear),
    Compare(Box<repair::Compare>),
    Fetch(Box<repair::Fetch>),
    ReplicaFetch(Box<repair::ReplicaFetch>),
    SourceMarks(Box<repair::SourceMarks>),
    MarksLoad(gc::MarksLoad),
    Purge(Box<gc::Purge>),
    BaseLoad(BaseLoad),
    StrongRead(Box<strong::Read>),
    Route(Box<strong::Route>),
    Round(Box<strong::Round>),
    KeyRead(strong::KeyRead),
    Probe(strong::Probe),
    SettlePage(Box<strong::SettlePage>),
}

/// Loads a base record. The shard itself notifies the waiters.
#[derive(Debug)]
pub(super) struct BaseLoad {
    pub(super) key: StoredKey,
    /// Whether this is a background load.
    pub(super) in_background: bool,
    /// Whether the partition's checkpoint marks are being read first.
    pub(super) reads_marks: bool,
}

impl InFlight for BaseLoad {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        let partition = self.key.partition();
        self.reads_marks = common.needs_marks(partition) && self.key.keyspace() != HINTS_KEYSPACE;
        let key = if self.reads_marks { gc::marks_key(partition) } else { self.key.clone() };
        common.emit(Effect::Load { op, key, until: Duration::MAX });
    }
}

impl Pending {
    pub(super) fn operation(&mut self) -> &mut dyn InFlight {
        match self {
            Self::Put(put) => &mut **put,
            Self::Get(get) => &mut **get,
            Self::Scan(scan) => &mut **scan,
            Self::Why(why) => why,
            Self::WhyHints(hints) => hints,
            Self::Forward(forward) => &mut **forward,
            Self::ReplicaRead(read) => read,
            Self::ReplicaScan(scan) => scan,
            Self::FallbackRead(read) => read,
            Self::HintLookup(lookup) => lookup,
            Self::HintRecovery(recovery) => recovery,
            Self::HintPage(page) => page,
            Self::Delivery(delivery) => delivery,
            Self::Sweep(sweep) => sweep,
            Self::Clear(clear) => clear,
            Self::Compare(compare) => &mut **compare,
            Self::Fetch(fetch) => &mut **fetch,
            Self::ReplicaFetch(fetch) => &mut **fetch,
            Self::SourceMarks(marks) => &mut **marks,
            Self::MarksLoad(load) => load,
            Self::Purge(purge) => &mut **purge,
            Self::BaseLoad(load) => load,
            Self::StrongRead(read) => &mut **read,
            Self::Route(route) => &mut **route,
            Self::Round(round) => &mut **round,
            Self::KeyRead(read) => read,
            Self::Probe(probe) => probe,
            Self::SettlePage(page) => &mut **page,
        }
    }

    /// Whether it is a step of this node's repair.
    pub(super) fn is_repair(&self) -> bool {
        matches!(
            self,
            Self::Sweep(_)
                | Self::Clear(_)
                | Self::Compare(_)
                | Self::Fetch(_)
                | Self::SourceMarks(_)
        )
    }

    /// Whether this is background work, which does not count towards the operation limit.
    pub(super) fn is_background(&self) -> bool {
        match self {
            Self::HintRecovery(_) | Self::HintPage(_) | Self::Delivery(_) => true,
            Self::MarksLoad(_) | Self::Purge(_) => true,
            // The commands of a round, and the reads of a page, count themselves.
            Self::Round(_) | Self::SettlePage(_) | Self::Probe(_) => true,
            Self::Route(route) => route.is_background,
            _ if self.is_repair() => true,
            Self::BaseLoad(load) => load.in_background,
            _ => false,
        }
    }
}
