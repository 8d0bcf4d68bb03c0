//! Turns credentials into principals. Everything it needs is on this node, so a client can log in
//! while other nodes are down.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_frontend::{Credentials, Refusal};
use tokio::sync::watch;

use super::action::Action;
use super::identity::Method;
use super::observer::Observer;
use super::principal::Principal;
use super::refusal;
use super::voucher::Voucher;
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
    pub(super) watches: AtomicU64,
}

impl Gate {
    pub(crate) fn new(
        snapshot: watch::Receiver<Snapshot>,
        clock: Clock,
        peer_credentials: PeerCredentials,
        has_certificate: bool,
        observer: Observer,
    ) -> Arc<Self> {
        let watches = AtomicU64::new(0);
        Arc::new(Self { snapshot, clock, peer_credentials, has_certificate, observer, watches })
    }

    pub(crate) fn observer(&self) -> &Observer {
        &self.observer
    }

    /// The number of open watches.
    pub(crate) fn watches(&self) -> u64 {
        self.watches.load(Ordering::Relaxed)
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

    /// Like [`Self::admit`], for the client of a trusted peer, which has connected from `relay`.
    pub(crate) fn admit_relayed(
        self: &Arc<Self>,
        voucher: &Voucher,
        relay: Option<SocketAddr>,
        action: Action<'_>,
    ) -> Result<Principal, Refusal> {
        let origin = voucher.origin_here(relay);
        let principal = Principal::relayed(Arc::clone(self), origin, &voucher.credential);
        principal.authorize(action)?;
        self.observer.admitted(principal.caller(), action);
        Ok(principal)
    }

    /// Like [`Self::admit`], for a client that also names its user. The name is ignored where the
    /// token is, in a cluster without users.
    pub(crate) fn admit_user(
        self: &Arc<Self>,
        credentials: Credentials<'_>,
        name: &[u8],
        action: Action<'_>,
    ) -> Result<Principal, Refusal> {
        let principal = Principal::new(Arc::clone(self), credentials);
        principal.authorize(action)?;
        let caller = principal.caller();
        let is_named = caller.user.as_ref().is_some_and(|user| user.as_bytes() == name);
        if !is_named && caller.method != Method::Anonymous {
            let refusal = refusal::unauthenticated("the token belongs to another user");
            self.observer.refused(caller, action, &refusal);
            return Err(refusal);
        }
        self.observer.admitted(caller, action);
        Ok(principal)
    }

    /// Whether [`Self::admit`] would succeed. Nothing is recorded.
    pub(crate) fn accepts(
        self: &Arc<Self>,
        credentials: Credentials<'_>,
        action: Action<'_>,
    ) -> bool {
        Principal::new(Arc::clone(self), credentials).may(action)
    }

    /// Whether the cluster refuses unencrypted clients.
    pub(crate) fn requires_tls(&self) -> bool {
        self.snapshot.borrow().view.catalog.security().policy().clients_need_tls()
    }
}
