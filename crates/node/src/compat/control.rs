//! The predecessors of [`Control::propose`].

use core::time::Duration;

use crate::control::{ClusterChange, LayoutRequest, Proposal, Requester, SecurityRequest};
use crate::{BackupRecord, Control, ControlEffect, KeyspaceChange, Now};

impl Control {
    /// Proposes a [`ClusterChange::Keyspace`] without a requester.
    #[deprecated(note = "use `Control::propose`")]
    pub fn change_keyspaces(
        &mut self,
        now: Now,
        ticket: u64,
        change: KeyspaceChange,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let proposal = Proposal::new(ClusterChange::Keyspace(change), None);
        self.propose(now, ticket, proposal, timeout, out);
    }

    /// Proposes a [`ClusterChange::Layout`] without a requester.
    #[deprecated(note = "use `Control::propose`")]
    pub fn change_layout(
        &mut self,
        now: Now,
        ticket: u64,
        request: LayoutRequest,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let proposal = Proposal::new(ClusterChange::Layout(request), None);
        self.propose(now, ticket, proposal, timeout, out);
    }

    /// Proposes a [`ClusterChange::Security`] without a requester.
    #[deprecated(note = "use `Control::propose`")]
    pub fn change_security(
        &mut self,
        now: Now,
        ticket: u64,
        request: SecurityRequest,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let proposal = Proposal::new(ClusterChange::Security(request), None);
        self.propose(now, ticket, proposal, timeout, out);
    }

    /// Proposes a [`ClusterChange::Backup`] without a requester.
    #[deprecated(note = "use `Control::propose`")]
    pub fn record_backup(
        &mut self,
        now: Now,
        ticket: u64,
        backup: BackupRecord,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let proposal = Proposal::new(ClusterChange::Backup(backup), None);
        self.propose(now, ticket, proposal, timeout, out);
    }

    /// Names the user who has just requested the change with this ticket. The change is rejected if
    /// that user lacks the right in the state to which it would be applied. Call it before any
    /// further input.
    #[deprecated(note = "use `Control::propose`")]
    pub fn attribute_change(&mut self, ticket: u64, requester: Requester) {
        if let Some(proposal) = self.pending_proposal(ticket) {
            proposal.requester = Some(requester);
        }
    }
}
