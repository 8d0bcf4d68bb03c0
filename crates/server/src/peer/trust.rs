//! Which peers this node accepts at one moment, given its credentials and the cluster state.
//!
//! | this node has | cluster state | peers without TLS |
//! |---|---|---|
//! | no credentials | any | are accepted |
//! | credentials | open | are accepted, until every member has credentials |
//! | credentials, and a protected port beyond loopback | open | are refused |
//! | credentials | none yet, or outdated | are refused |
//! | credentials | requires TLS | are refused |
//!
//! Only the agreed state can open a node that has credentials. What a peer says or fails to do
//! cannot, and a node without a state learns it only from authenticated peers.

use std::sync::Arc;

use kvorum_cluster::Cluster;
use kvorum_tls::rustls::pki_types::CertificateDer;

use crate::peer::credentials::Loaded;
use crate::peer::rejection::Rejection;

/// What the cluster state says about peers without TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// There is no state yet, or it is too old to tell whether the cluster has a key.
    #[default]
    Unknown,
    Open,
    TlsRequired,
}

impl Stage {
    /// The stage once `cluster` is in force. The requirement outlasts a forced recovery on a member
    /// that has missed it; the cluster then agrees on it again.
    pub(crate) fn after(self, cluster: Option<&Cluster>) -> Self {
        match cluster {
            _ if self == Self::TlsRequired => self,
            Some(cluster) if cluster.requires_peer_tls() => Self::TlsRequired,
            Some(cluster) if cluster.is_open_to_peers() => Self::Open,
            _ => Self::Unknown,
        }
    }
}

/// The credentials and the stage that are in force.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trust {
    pub(super) own: Arc<Loaded>,
    pub(super) stage: Stage,
    /// Protected mode guards the peer port, so even an open cluster does not open it.
    pub(super) is_protected: bool,
    /// `--compress-over-tls`.
    pub(super) compresses_over_tls: bool,
}

impl Trust {
    /// Whether peers need no credentials.
    pub(crate) fn is_open(&self) -> bool {
        !self.own.is_configured() || self.stage == Stage::Open && !self.is_protected
    }

    pub(crate) fn requires_tls(&self) -> bool {
        self.stage == Stage::TlsRequired
    }

    /// Checks a peer without TLS.
    pub(crate) fn check_plaintext(&self) -> Result<(), Rejection> {
        if self.is_open() {
            Ok(())
        } else if self.own.has_own_ca() {
            Err(Rejection::NoCertificate)
        } else {
            Err(Rejection::Unsealed)
        }
    }

    /// Checks the certificates that a peer presented in a handshake, which may be long past. This
    /// is stricter than accepting a handshake: it refuses certificates for client use only, which
    /// the same CA may have issued to users.
    pub(crate) fn check_chain(&self, chain: &[CertificateDer<'_>]) -> Result<(), Rejection> {
        match &self.own.tls {
            Some(tls) if tls.still_trusts(chain) => Ok(()),
            _ => Err(self.mismatch()),
        }
    }

    /// Why a TLS connection between this node and a peer fails.
    pub(super) fn mismatch(&self) -> Rejection {
        match self.own.tls {
            None => Rejection::NoKeyHere,
            Some(_) if self.own.has_own_ca() => Rejection::Untrusted,
            Some(_) => Rejection::OtherKey,
        }
    }
}

#[cfg(test)]
mod tests;
