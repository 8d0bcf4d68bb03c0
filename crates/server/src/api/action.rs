//! What a client asks to do, and the right that it needs.

use std::fmt;

use kvorum_node::DEFAULT_KEYSPACE_NAME;

/// Names in requests are cut to this length in messages and records. No valid name is as long.
const MAX_SHOWN_BYTES: usize = 256;

/// A class of requests that is granted as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    /// See what every client needs for routing. All users have it, and so has `anonymous` as long
    /// as it has another right.
    Connect,
    /// Get and scan the keys of a keyspace, and inspect their replicas.
    Read,
    /// Put and delete the keys of a keyspace.
    Write,
    /// Create, alter, truncate and drop a keyspace.
    Manage,
    /// See the state of the cluster.
    Monitor,
    /// Change the cluster and its users, and start maintenance.
    Admin,
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connect => "connect",
            Self::Read => "read",
            Self::Write => "write",
            Self::Manage => "manage",
            Self::Monitor => "monitor",
            Self::Admin => "admin",
        })
    }
}

/// One thing that a client asks to do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Action<'a> {
    /// The same for all protocols, such as `get` or `keyspace.drop`.
    pub(super) name: &'static str,
    pub(super) right: Right,
    /// As the client named it: it may not exist.
    pub(super) keyspace: Option<&'a str>,
    /// What else the action applies to, such as a node or a user. Never a secret.
    pub(super) target: Option<&'a str>,
}

impl<'a> Action<'a> {
    pub(crate) const fn new(name: &'static str, right: Right) -> Self {
        Self { name, right, keyspace: None, target: None }
    }

    /// An empty name means the default keyspace, as it does in the catalog.
    pub(super) fn on_keyspace(self, keyspace: &'a str) -> Self {
        let keyspace = if keyspace.is_empty() { DEFAULT_KEYSPACE_NAME } else { keyspace };
        Self { keyspace: Some(keyspace), ..self }
    }

    pub(super) fn on(self, target: &'a str) -> Self {
        Self { target: Some(target), ..self }
    }

    /// The action with its names cut to a length that is fit for a message or a log.
    pub(super) fn shown(self) -> Self {
        let cut = |name: &'a str| &name[..name.floor_char_boundary(MAX_SHOWN_BYTES)];
        Self { keyspace: self.keyspace.map(cut), target: self.target.map(cut), ..self }
    }
}
