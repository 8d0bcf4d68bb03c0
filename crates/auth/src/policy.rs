//! The security settings that apply to a whole cluster.

use crate::Pattern;

/// What a cluster demands and records. The default demands and records nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub(crate) clients_need_tls: bool,
    pub(crate) peers_need_tls: bool,
    /// Sorted and distinct.
    pub(crate) audited: Vec<Pattern>,
    /// Sorted and distinct.
    pub(crate) audited_writes: Vec<Pattern>,
}

impl Policy {
    /// Sets whether clients must use TLS.
    #[must_use]
    pub fn with_client_tls(self, clients_need_tls: bool) -> Self {
        Self { clients_need_tls, ..self }
    }

    /// Sets whether nodes must use TLS with each other.
    #[must_use]
    pub fn with_peer_tls(self, peers_need_tls: bool) -> Self {
        Self { peers_need_tls, ..self }
    }

    /// Adds keyspaces whose data access is audited.
    #[must_use]
    pub fn with_audited(mut self, keyspaces: impl IntoIterator<Item = Pattern>) -> Self {
        self.audited.extend(keyspaces);
        self.audited.sort_unstable();
        self.audited.dedup();
        self
    }

    /// Adds keyspaces whose writes are audited with their commands and keys.
    #[must_use]
    pub fn with_audited_writes(mut self, keyspaces: impl IntoIterator<Item = Pattern>) -> Self {
        self.audited_writes.extend(keyspaces);
        self.audited_writes.sort_unstable();
        self.audited_writes.dedup();
        self
    }

    /// Whether clients must use TLS.
    #[must_use]
    pub fn clients_need_tls(&self) -> bool {
        self.clients_need_tls
    }

    /// Whether nodes must use TLS with each other.
    #[must_use]
    pub fn peers_need_tls(&self) -> bool {
        self.peers_need_tls
    }

    /// The keyspaces whose data access is audited, sorted.
    #[must_use]
    pub fn audited(&self) -> &[Pattern] {
        &self.audited
    }

    /// Whether reads and writes of the keyspace are audited. Linear in the number of patterns.
    #[must_use]
    pub fn audits(&self, keyspace: &str) -> bool {
        self.audited.iter().any(|pattern| pattern.matches(keyspace))
    }

    /// The keyspaces whose writes are audited with their commands and keys, sorted.
    #[must_use]
    pub fn audited_writes(&self) -> &[Pattern] {
        &self.audited_writes
    }

    /// Whether the keyspace is among the [`audited_writes`](Self::audited_writes).
    #[must_use]
    pub fn audits_writes(&self, keyspace: &str) -> bool {
        self.audited_writes.iter().any(|pattern| pattern.matches(keyspace))
    }

    /// Whether any keyspace is audited, in either way.
    #[must_use]
    pub fn audits_anything(&self) -> bool {
        !self.audited.is_empty() || !self.audited_writes.is_empty()
    }
}
