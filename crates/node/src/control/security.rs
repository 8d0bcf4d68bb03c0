//! The entry points of [`Control`] for users and the security policy.

use core::net::IpAddr;
use core::time::Duration;

use super::consensus::changes::ChangeKind;
use super::{Control, ControlEffect, Requester, SecurityRequest};
use crate::Now;

impl Control {
    /// Requests a change of users or the security policy. The outcome is a
    /// [`ControlEffect::Changed`] with this ticket.
    pub fn change_security(
        &mut self,
        now: Now,
        ticket: u64,
        request: SecurityRequest,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        self.cx.set_now(now);
        self.consensus.request(ticket, ChangeKind::Security(request), timeout, &mut self.cx);
        self.settle(out);
    }

    /// Names the user who has just requested the change with this ticket. The change is rejected if
    /// that user lacks the right in the state to which it would be applied. Call it before any
    /// further input.
    pub fn attribute_change(&mut self, ticket: u64, requester: Requester) {
        self.consensus.attribute(ticket, requester);
    }

    /// Announces that this node has a certificate for clients. `insecure_clients` are the addresses
    /// of its active anonymous or unencrypted clients; call again when they change.
    ///
    /// TLS can be required only once all members have announced this, and without force only while
    /// they name no client.
    pub fn offer_client_tls(&mut self, insecure_clients: &[IpAddr]) {
        self.members.offer_client_tls(insecure_clients);
    }
}
