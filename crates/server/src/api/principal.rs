//! The client on whose behalf a request runs, and its rights.

use std::net::SocketAddr;

use kvorum_node::{Failure, FailureKind};

/// A class of requests that is granted as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Right {
    /// Get and scan keys, and inspect their replicas.
    Read,
    /// Put and delete keys.
    Write,
    /// See the state of the cluster.
    Monitor,
    /// Create, alter and drop keyspaces.
    Manage,
    /// Change the cluster and start maintenance.
    Admin,
}

#[derive(Clone, Debug)]
pub(crate) struct Principal {
    /// The remote end of its connection. Unread responses are limited per connection.
    pub(super) address: Option<SocketAddr>,
    rights: &'static [Right],
}

impl Principal {
    /// A client that has not authenticated. Nodes do not authenticate clients, so it has all
    /// rights.
    pub(crate) fn anonymous(address: Option<SocketAddr>) -> Self {
        use Right::{Admin, Manage, Monitor, Read, Write};
        Self { address, rights: &[Read, Write, Monitor, Manage, Admin] }
    }

    #[cfg(test)]
    pub(super) fn with_rights(rights: &'static [Right]) -> Self {
        Self { address: None, rights }
    }

    pub(super) fn authorize(&self, right: Right) -> Result<(), Failure> {
        if self.rights.contains(&right) {
            return Ok(());
        }
        let message = format!("permission denied: this request needs the right {right:?}");
        Err(Failure::new(FailureKind::Precondition, message))
    }
}
