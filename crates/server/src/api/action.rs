//! What a client asks to do, and the right that it needs.

use kvorum_cluster::DEFAULT_KEYSPACE_NAME;
use kvorum_frontend::{Right, Target};

/// Names in requests are cut to this length in messages and records. No valid name is as long.
const MAX_SHOWN_BYTES: usize = 256;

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

    pub(super) fn on_target(self, target: Target) -> Self {
        Self { target: target.stored_in, ..self.on_keyspace(target.keyspace) }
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
