//! The entry points of [`Control`] for users and the security policy.

use core::net::IpAddr;
use core::time::Duration;

use super::consensus::changes::ChangeKind;
use super::{Control, ControlEffect, SecurityRequest};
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

    /// Announces that this node has a certificate for clients. `insecure_clients` are the addresses
    /// of its active anonymous or unencrypted clients; call again when they change.
    ///
    /// TLS can be required only once all members have announced this, and without force only while
    /// they name no client.
    pub fn offer_client_tls(&mut self, insecure_clients: &[IpAddr]) {
        self.members.offer_client_tls(insecure_clients);
    }
}
