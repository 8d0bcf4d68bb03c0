//! Turns credentials into principals. Everything it needs is on this node, so a client can log in
//! while other nodes are down.

use std::sync::Arc;

use tokio::sync::watch;

use super::action::Action;
use super::identity::Credentials;
use super::observer::Observer;
use super::principal::Principal;
use super::refusal::Refusal;
use crate::host::clock::Clock;
use crate::peer::credentials::PeerCredentials;
use crate::runtime::control_loop::Snapshot;

/// One per node, shared by all its front ends.
pub(crate) struct Gate {
    pub(super) snapshot: watch::Receiver<Snapshot>,
    pub(super) clock: Clock,
    pub(super) peer_credentials: PeerCredentials,
    /// Whether the node serves TLS to clients.
    pub(super) has_certificate: bool,
    pub(super) observer: Observer,
}

impl Gate {
    pub(crate) fn new(
        snapshot: watch::Receiver<Snapshot>,
        clock: Clock,
        peer_credentials: PeerCredentials,
        has_certificate: bool,
        observer: Observer,
    ) -> Arc<Self> {
        Arc::new(Self { snapshot, clock, peer_credentials, has_certificate, observer })
    }

    pub(crate) fn observer(&self) -> &Observer {
        &self.observer
    }

    /// Authenticates a client, and authorises the action with which it arrives.
    pub(crate) fn admit(
        self: &Arc<Self>,
        credentials: Credentials<'_>,
        action: Action<'_>,
    ) -> Result<Principal, Refusal> {
        let principal = Principal::new(Arc::clone(self), credentials);
        principal.authorize(action)?;
        self.observer.admitted(principal.caller(), action);
        Ok(principal)
    }
}
