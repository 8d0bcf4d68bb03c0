//! Operations in flight. Each is a type with its own code: it is told what became of what it asked
//! for, reaches what all have in [`Common`], and no other operation.

use core::time::Duration;

use super::coordinator::{forward, get, put, scan, why};
use super::{Common, Effect, NoAnswer, Page, StoreError, hints, repair, replica};
use crate::{Failure, FailureKind, Message, NodeId, Op, Record, Replicas, StoredKey};

/// An operation in flight. What comes for it and it does not wait for, it ignores.
pub(super) trait InFlight {
    /// It has a name from now on, by which all that it asks for comes back. It gets a new one
    /// whenever it wants that what is still on its way is ignored, see [`Common::begin_anew`].
    fn begin(&mut self, common: &mut Common, op: Op);

    /// Whether something was sent to that node and not answered.
    fn waits_for(&self, _node: NodeId) -> bool {
        false
    }

    /// A node answers.
    fn answered(&mut self, _common: &mut Common, _from: NodeId, _answer: Message) {}

    /// A node will not answer.
    fn unanswered(&mut self, _common: &mut Common, _from: NodeId, _why: NoAnswer) {}

    /// A node did nothing, for it knows a newer row of the partition. This one will learn of it.
    fn row_is_newer(&mut self, common: &mut Common, from: NodeId) {
        let message = format!("{} knows more of the cluster", common.view.name_of(from));
        let failure = Failure::new(FailureKind::Rejected, message);
        self.unanswered(common, from, NoAnswer::Refused(failure));
    }

    /// The row of a partition has changed, perhaps that of its own: answers from before do not
    /// count beside those from after.
    fn row_may_have_changed(&mut self, _common: &mut Common) {}

    /// What it had read is here, or cannot be had.
    fn loaded(&mut self, _common: &mut Common, _found: Result<Option<Record>, StoreError>) {}

    /// What it had read takes a while: a disk is asked.
    fn is_loading(&mut self, _common: &mut Common) {}

    /// The range that it had read is here, or cannot be had.
    fn scanned(&mut self, _common: &mut Common, _page: Result<Page, StoreError>) {}

    /// The stored record that it goes on from is known, or cannot be.
    fn found(&mut self, _common: &mut Common, _stored: Result<Option<Record>, StoreError>) {}

    /// What it had stored is durable, or will never be.
    fn stored(&mut self, _common: &mut Common, _result: Result<(), StoreError>) {}

    /// Another operation of this shard, which it has begun, is done.
    fn told(&mut self, _common: &mut Common, _told: Told) {}

    /// The moment has come at which it wanted to be looked at, or an earlier one.
    fn is_due(&mut self, _common: &mut Common) {}
}

/// What one operation tells another.
#[derive(Debug)]
pub(super) enum Told {
    /// To a write: what the replicas hold, and how many of them.
    Read(Result<(Option<Record>, Replicas), Failure>),
    /// To who explains a key: the hints that are kept for its replicas.
    Hints(why::HintsOfKey),
}

/// Every kind of operation. The large ones stand in a box: all are moved about.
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
    StandInRead(hints::StandInRead),
    HintLookup(hints::HintLookup),
    HintRecovery(hints::HintRecovery),
    HintPage(hints::HintPage),
    Delivery(hints::Delivery),
    Sweep(repair::Sweep),
    Clear(repair::Clear),
    Compare(Box<repair::Compare>),
    Fetch(Box<repair::Fetch>),
    ReplicaFetch(Box<repair::ReplicaFetch>),
    BaseLoad(BaseLoad),
}

/// A stored record is read that others go on from: the shard itself tells them.
#[derive(Debug)]
pub(super) struct BaseLoad {
    pub(super) key: StoredKey,
    /// Whether nobody has asked for it.
    pub(super) quietly: bool,
}

impl InFlight for BaseLoad {
    fn begin(&mut self, common: &mut Common, op: Op) {
        common.emit(Effect::Load { op, key: self.key.clone(), until: Duration::MAX });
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
            Self::StandInRead(read) => read,
            Self::HintLookup(lookup) => lookup,
            Self::HintRecovery(recovery) => recovery,
            Self::HintPage(page) => page,
            Self::Delivery(delivery) => delivery,
            Self::Sweep(sweep) => sweep,
            Self::Clear(clear) => clear,
            Self::Compare(compare) => &mut **compare,
            Self::Fetch(fetch) => &mut **fetch,
            Self::ReplicaFetch(fetch) => &mut **fetch,
            Self::BaseLoad(load) => load,
        }
    }

    /// Whether it is a step of this node's repair.
    pub(super) fn is_repair(&self) -> bool {
        matches!(self, Self::Sweep(_) | Self::Clear(_) | Self::Compare(_) | Self::Fetch(_))
    }

    /// Whether nobody has asked for it: it does not count against what is asked.
    pub(super) fn is_background(&self) -> bool {
        match self {
            Self::HintRecovery(_) | Self::HintPage(_) | Self::Delivery(_) => true,
            _ if self.is_repair() => true,
            Self::BaseLoad(load) => load.quietly,
            _ => false,
        }
    }
}
