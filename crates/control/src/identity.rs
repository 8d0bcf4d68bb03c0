//! Whether this process may act as its node, and whether its data directory can be trusted.

mod ceiling;
pub(super) mod corruption;
pub(super) mod data_loss;
pub(super) mod duplicate_name;
pub(super) mod incarnation;
pub(super) mod peer_ceilings;
pub(super) mod split_brain;

use core::time::Duration;

use kvorum_cluster::{Bar, Cluster, Fitness};
use kvorum_record::{DirectoryId, NodeId};
use kvorum_vclock::Timestamp;

use super::agreed::AgreedState;
use super::context::Context;
use super::membership::clock::PeerClocks;
use super::membership::{Membership, ProcessEvent};
use super::topology::Topology;
use super::{ControlConfig, ControlEffect, Remembered};
use ceiling::Ceiling;
use corruption::Corruption;
use data_loss::DataLoss;
use duplicate_name::{DuplicateName, NameAction, name_owner};
use incarnation::IncarnationGuard;
use split_brain::SplitBrain;

const PEERS_KNOW_LATER_INCARNATION: &str =
    "its data directory is an older copy: its peers know a later incarnation of this node";
const PEERS_KNOW_LATER_MARK: &str =
    "its data directory is an older copy: its peers know a later clock high-water mark";

/// This process's claim to its node id, name, cluster and data. Owns the identity file.
#[derive(Debug)]
pub(super) struct Identity {
    incarnation: IncarnationGuard,
    ceiling: Ceiling,
    data_loss: DataLoss,
    duplicate_name: DuplicateName,
    split_brain: SplitBrain,
    /// The identity file is out of date.
    is_unsaved: bool,
    is_saving: bool,
}

impl Identity {
    pub(super) fn new(config: &ControlConfig, corruption: Corruption, now: Duration) -> Self {
        Self {
            incarnation: IncarnationGuard::new(config, now),
            ceiling: Ceiling::new(config.clock_floor),
            data_loss: DataLoss::new(config, corruption),
            duplicate_name: DuplicateName::default(),
            split_brain: SplitBrain::default(),
            is_unsaved: false,
            is_saving: false,
        }
    }

    pub(super) fn incarnation(&self) -> &IncarnationGuard {
        &self.incarnation
    }

    pub(super) fn corruption(&self) -> &Corruption {
        self.data_loss.corruption()
    }

    pub(super) fn data_loss_mut(&mut self) -> &mut DataLoss {
        &mut self.data_loss
    }

    pub(super) fn duplicate_name(&self) -> &DuplicateName {
        &self.duplicate_name
    }

    pub(super) fn duplicate_name_mut(&mut self) -> &mut DuplicateName {
        &mut self.duplicate_name
    }

    pub(super) fn split_brain(&self) -> &SplitBrain {
        &self.split_brain
    }

    pub(super) fn split_brain_mut(&mut self) -> &mut SplitBrain {
        &mut self.split_brain
    }

    /// Why this process is fenced, if it is.
    pub(super) fn bar(&self, topo: Topology<'_>) -> Option<Bar> {
        let taken = name_owner(topo).map(|_| Bar::NameTaken);
        let split_brain = self.split_brain.is_detected().then_some(Bar::Strayed);
        self.incarnation.bar().or(taken).or(split_brain)
    }

    /// Which requests this node must reject.
    pub(super) fn fitness(&self, topo: Topology<'_>, clock: &PeerClocks) -> Fitness {
        let lost = self.data_loss.is_unrecorded().then_some(Bar::Losses);
        clock.fitness(self.bar(topo).or(lost))
    }

    /// Tracks the processes of other nodes, and reacts to another process with this node's id.
    pub(super) fn observe(
        &mut self,
        event: ProcessEvent,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) {
        match event {
            ProcessEvent::Updated(id) => {
                if let Some((member, meta)) = members.get(&id).zip(members.meta_of(&id)) {
                    self.incarnation.remember(id, member.address(), meta, members, cx.elapsed());
                }
            }
            ProcessEvent::Forgotten(id) => self.incarnation.forget(id),
            ProcessEvent::Superseded(..) if self.incarnation.is_fenced() => {}
            ProcessEvent::Superseded(foreign, record) => {
                if self.incarnation.superseded(foreign, record, members, cx) {
                    self.distrust_directory(PEERS_KNOW_LATER_INCARNATION, members, state, cx);
                }
                self.changed(cx);
            }
        }
    }

    /// Handles a peer's record of this node's earlier processes.
    pub(super) fn recalled(
        &mut self,
        from: NodeId,
        remembered: Remembered,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) {
        let topo = Topology::new(members, state, cx);
        if let Some(known) = self.incarnation.recalled(from, remembered, topo) {
            self.ceiling.exceed(known);
            self.distrust_directory(PEERS_KNOW_LATER_MARK, members, state, cx);
        }
    }

    /// Marks the data directory as an older copy, which may be missing both votes and writes. A new
    /// directory id keeps this node from voting until it is re-elected.
    fn distrust_directory(
        &mut self,
        why: &str,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) {
        members.set_directory(DirectoryId(cx.random_u64()));
        self.changed(cx);
        self.data_loss.suspect(why, members, state, cx);
    }

    /// Must be called before a newer cluster state is saved: it may reveal missing data.
    pub(super) fn check_next_state(
        &mut self,
        topo: Topology<'_>,
        next: &Cluster,
        cx: &mut Context,
    ) {
        if self.data_loss.check_next_state(topo, next) {
            self.changed(cx);
        }
    }

    /// Starts or ends recovery according to the cluster state.
    pub(super) fn settle_data_loss(
        &mut self,
        members: &mut Membership,
        state: &AgreedState,
        cx: &mut Context,
    ) {
        if self.data_loss.settle(&self.incarnation, members, state, cx) {
            self.changed(cx);
        }
    }

    /// Advances the checks of the node id and the name.
    pub(super) fn settle(
        &mut self,
        topo: Topology<'_>,
        clock: &PeerClocks,
        cx: &mut Context,
    ) -> Option<NameAction> {
        self.incarnation.settle(topo, clock.is_verifiable(topo.layout(), cx.now()), cx);
        self.duplicate_name.settle(topo, cx)
    }

    fn changed(&mut self, cx: &mut Context) {
        self.is_unsaved = true;
        cx.invalidate_view();
    }

    /// Writes the identity file if it is out of date.
    pub(super) fn save(&mut self, directory: DirectoryId, cx: &mut Context) {
        if self.is_unsaved && !self.is_saving {
            (self.is_unsaved, self.is_saving) = (false, true);
            let (boot, in_doubt) = (self.incarnation.boot(), self.data_loss.unrecorded());
            let is_blank = self.data_loss.is_blank();
            cx.emit(ControlEffect::SaveIdentity { boot, in_doubt, is_blank, directory });
        }
    }

    pub(super) fn is_saving(&self) -> bool {
        self.is_saving
    }

    /// Records the result of writing the identity file. A failed write is retried.
    pub(super) fn finish_save(&mut self, succeeded: bool) {
        self.is_saving = false;
        self.is_unsaved |= !succeeded;
    }

    /// Raises the clock high-water mark when due, but only after peers have checked the old one.
    pub(super) fn raise_ceiling(&mut self, current: Option<&Cluster>, cx: &mut Context) {
        if !self.incarnation.is_checking()
            && let Some(ceiling) = self.ceiling.due(cx.now())
        {
            let peers = self.incarnation.peer_ceilings(current);
            cx.emit(ControlEffect::SaveCeiling { ceiling, peers });
        }
    }

    pub(super) fn ceiling_saved(
        &mut self,
        ceiling: Timestamp,
        members: &mut Membership,
        cx: &mut Context,
    ) {
        let durable = self.ceiling.saved(ceiling, cx.elapsed());
        members.update(cx, |own| own.ceiling = durable);
    }

    pub(super) fn ceiling_save_failed(&mut self) {
        self.ceiling.save_failed();
    }
}
