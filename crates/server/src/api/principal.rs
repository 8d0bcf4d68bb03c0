//! The client on whose behalf a request runs, and its rights.
//!
//! Rights are looked up once, and again only when the catalog or the cluster keys have changed or
//! the token has expired. Checking a request takes no lock, allocation or hash.

use std::sync::Arc;
use std::time::Duration;

use kvorum_auth::User;
use kvorum_cluster::{Catalog, Now, View};
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{ApiRequest, Credentials, Origin, Part, Refusal, Right};

use super::action::Action;
use super::gate::Gate;
use super::identity::{Caller, Facts, Holder, Identity, Method, Proof, identify};
use super::observer::Meter;
use super::refusal;
use super::voucher::{Verified, Voucher};
use crate::api::request::action_of;
use crate::runtime::shard_loop::ReplyObserver;

/// How often an idle stream checks what can change without a new view: the time and the keys.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Principal(Arc<Resolved>);

/// A client's identity, and what it was derived from.
struct Resolved {
    gate: Arc<Gate>,
    proof: Proof,
    remote: Option<Remote>,
    catalog: Arc<Catalog>,
    has_layout: bool,
    /// Set if the proof depends on the cluster keys.
    key_generation: Option<u64>,
    identity: Identity,
    meter: Meter,
}

impl Principal {
    pub(super) fn new(gate: Arc<Gate>, credentials: Credentials<'_>) -> Self {
        Self::resolve(gate, credentials.remote.cloned(), credentials.origin, Proof::of(credentials))
    }

    pub(super) fn relayed(gate: Arc<Gate>, origin: Origin, credential: &Verified) -> Self {
        Self::resolve(gate, None, origin, Proof::relayed(credential))
    }

    fn resolve(gate: Arc<Gate>, remote: Option<Remote>, origin: Origin, proof: Proof) -> Self {
        let view = Arc::clone(&gate.snapshot.borrow().view);
        let key_generation = proof.claims_cluster_key().then(|| gate.peer_credentials.generation());
        let facts = Facts {
            view: &view,
            unix_ms: gate.clock.now().unix_ms,
            has_peer_credentials: gate.peer_credentials.is_configured(),
            has_certificate: gate.has_certificate,
            protection: gate.observer.listeners().protection,
            is_cluster_key: proof.is_cluster_key(&gate.peer_credentials),
        };
        let identity = identify(origin, &proof, facts);
        let meter = gate.observer.meter(&identity, view.catalog.security());
        let (catalog, has_layout) = (Arc::clone(&view.catalog), view.layout.is_some());
        Self(Arc::new(Resolved {
            gate,
            proof,
            remote,
            catalog,
            has_layout,
            key_generation,
            identity,
            meter,
        }))
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.0.identity.caller
    }

    /// The client's user; `None` if it is refused, or holds the cluster key.
    pub(super) fn user(&self) -> Option<&Arc<User>> {
        let Ok(Holder::User(user)) = &self.0.identity.holder else { return None };
        Some(user)
    }

    /// The name under which the client is recorded; `None` if its credentials match no user.
    pub(crate) fn user_name(&self) -> Option<&Arc<str>> {
        self.caller().user.as_ref()
    }

    pub(crate) fn remote(&self) -> Option<&Remote> {
        self.0.remote.as_ref()
    }

    /// How the client has authenticated.
    pub(crate) fn method(&self) -> Method {
        self.caller().method
    }

    /// Describes the client to a member that is to serve its call. A relayed call takes a
    /// connection between the nodes, so only those who may see the members can have one.
    pub(crate) fn voucher(&self) -> Result<Voucher, Refusal> {
        self.authorize(Action::new("relay", Right::Monitor))?;
        let Caller { origin, method, user, token_id } = self.caller().clone();
        let credential = match method {
            Method::Anonymous => Some(Verified::None),
            Method::Token => token_id.map(Verified::Token),
            Method::ClusterKey => token_id.map(Verified::ClusterKey),
            Method::Certificate => user.map(Verified::Certificate),
        };
        Ok(Voucher { origin, credential: credential.expect("an accepted client is identified") })
    }

    pub(super) fn gate(&self) -> &Gate {
        &self.0.gate
    }

    pub(super) fn shared_gate(&self) -> &Arc<Gate> {
        &self.0.gate
    }

    /// The same client with its present rights, if they may have changed. They are always taken
    /// from the gate's view: a shard's `view` can lag behind the one that admitted a new token.
    pub(super) fn refreshed(&self, view: &View, now: Now) -> Option<Self> {
        let this = &*self.0;
        let is_current = Arc::ptr_eq(&this.catalog, &view.catalog)
            && this.has_layout == view.layout.is_some()
            && this.key_generation.is_none_or(|it| it == this.gate.peer_credentials.generation())
            && this.identity.expires_at_ms.is_none_or(|at_ms| now.unix_ms < at_ms);
        (!is_current).then(|| self.resolve_again())
    }

    pub(super) fn has_old_catalog(&self) -> bool {
        !Arc::ptr_eq(&self.0.catalog, &self.gate().snapshot.borrow().view.catalog)
    }

    pub(super) fn resolve_again(&self) -> Self {
        Self::resolve(
            Arc::clone(&self.0.gate),
            self.0.remote.clone(),
            self.caller().origin,
            self.0.proof.clone(),
        )
    }

    /// Decides whether the client has the right to an action.
    pub(super) fn authorize(&self, action: Action<'_>) -> Result<(), Refusal> {
        let refusal = match &self.0.identity.holder {
            Ok(holder) if holder.may(action) => return Ok(()),
            Ok(Holder::Waiting(refusal)) | Err(refusal) => refusal.clone(),
            Ok(_) => refusal::permission_denied(self.caller(), action.shown()),
        };
        self.gate().observer.refused(self.caller(), action.shown(), &refusal);
        Err(refusal)
    }

    /// Authorises a data request and charges it to its user. Returns what has to be told of its
    /// reply, if anything.
    pub(super) fn admit(
        &self,
        request: &ApiRequest,
        now: Now,
    ) -> Result<Option<Arc<dyn ReplyObserver>>, Refusal> {
        self.authorize(action_of(request))?;
        self.0.meter.admit(&self.gate().observer, self.caller(), request, now)
    }

    /// Whether a request is allowed, and needs neither a charge nor an audit line.
    pub(super) fn admit_part(&self, part: Part<'_>, now: Now) -> bool {
        self.may(Action::new("combined", part.right).on_target(part.target))
            && self.0.meter.admit_unobserved(
                &self.gate().observer,
                self.caller(),
                part.target.keyspace,
                now,
            )
    }

    /// Charges a response of a watch to its user, or returns how long it has to wait.
    pub(super) fn pace(&self, bytes: usize, now: Now) -> Option<Duration> {
        self.0.meter.pace(&self.gate().observer, self.caller(), bytes, now)
    }

    /// Like [`Self::authorize`], for an answer that only leaves out what the client may not see.
    /// Nothing is recorded.
    pub(super) fn may(&self, action: Action<'_>) -> bool {
        self.0.identity.holder.as_ref().is_ok_and(|holder| holder.may(action))
    }

    /// Whether the client may know that a keyspace exists.
    pub(super) fn may_see(&self, keyspace: &str) -> bool {
        self.0.identity.holder.as_ref().is_ok_and(|holder| holder.may_see(keyspace))
    }

    /// Whether the client's rights can change without a new view.
    pub(super) fn is_timed(&self) -> bool {
        self.0.identity.expires_at_ms.is_some() || self.method() == Method::ClusterKey
    }

    /// Brings the client's rights up to date with the gate's view, and authorises an action again.
    pub(super) fn reauthorize(&mut self, action: Action<'_>) -> Result<(), Refusal> {
        let view = Arc::clone(&self.gate().snapshot.borrow().view);
        if let Some(refreshed) = self.refreshed(&view, self.gate().clock.now()) {
            *self = refreshed;
        }
        self.authorize(action)
    }

    /// Completes when the client may no longer do what it was authorised to, which ends its stream.
    pub(super) async fn until_refused(mut self, action: Action<'_>) -> Refusal {
        let (mut snapshot, clock) = (self.gate().snapshot.clone(), self.gate().clock);
        loop {
            snapshot.mark_unchanged();
            if let Err(refusal) = self.reauthorize(action) {
                return refusal;
            }
            let due = self.is_timed().then(|| clock.elapsed() + RECHECK_INTERVAL);
            tokio::select! {
                Ok(()) = snapshot.changed() => {}
                () = clock.sleep_until(due) => {}
            }
        }
    }
}
