//! Changes of users and the security policy in the cluster state. `kvorum-auth` has their rules.

use std::sync::Arc;

use kvorum_auth::{Change, Circumstances, Security, SecurityError};

use super::{ChangeId, Cluster};

impl Cluster {
    /// Applies a change of users or the policy. Returns the next version, or the current one if the
    /// change is a no-op.
    ///
    /// # Errors
    /// Fails if the change is invalid or refused.
    pub fn secured(
        &self,
        id: ChangeId,
        change: &Change,
        given: Circumstances,
    ) -> Result<Self, SecurityError> {
        let security = self.catalog.security().apply(change, given)?;
        if security == **self.catalog.security() {
            return Ok(self.clone());
        }
        Ok(self.with_security(security).with_change_id(id))
    }

    /// The next version, in which nodes require TLS of each other.
    #[must_use]
    pub fn with_peer_tls(&self) -> Self {
        self.next().requiring_peer_tls()
    }

    /// The same version with that requirement, for a state that has not been proposed yet.
    pub fn requiring_peer_tls(self) -> Self {
        let given = Circumstances::new(0, false);
        let security = self.catalog.security().apply(&Change::RequirePeerTls, given);
        let security = security.expect("requiring TLS of peers has no precondition");
        let catalog = Arc::unwrap_or_clone(self.catalog).with_security(Arc::new(security));
        Self { catalog: Arc::new(catalog), ..self }
    }

    /// This first state, which has not been proposed yet, with [`Security::closed`].
    pub fn closed(self) -> Self {
        let catalog =
            Arc::unwrap_or_clone(self.catalog).with_security(Arc::new(Security::closed()));
        Self { catalog: Arc::new(catalog), ..self }
    }

    /// Whether nodes require TLS of each other.
    #[must_use]
    pub fn requires_peer_tls(&self) -> bool {
        self.catalog.security().policy().peers_need_tls()
    }

    /// Whether members that have credentials accept peers that have none. This is false for an
    /// outdated state, which may not record whether the cluster has a key.
    #[must_use]
    pub fn is_open_to_peers(&self) -> bool {
        !self.is_outdated() && !self.requires_peer_tls()
    }

    fn with_security(&self, security: Security) -> Self {
        let next = self.next();
        let catalog = Arc::unwrap_or_clone(next.catalog).with_security(Arc::new(security));
        Self { catalog: Arc::new(catalog), ..next }
    }
}
