//! Procedures: transactions whose meaning the embedding program defines, such as Redis commands.

use core::fmt::Debug;
use core::panic::RefUnwindSafe;

use bytes::Bytes;
use kvorum_journal::{Miss, Row};
use kvorum_ring::Placement;
use prost::Message;

use super::Update;
use super::command::{Command, KeyCommand};
use crate::{Attempt, ClientOperation, Record, StoredKey};

/// Gives procedures their meaning on a journal's leader. All nodes must use the same one.
pub trait Interpreter: Debug + Send + Sync + RefUnwindSafe {
    /// Decodes the input of an [`Invocation`]. Also returns the keys to load beforehand.
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)>;

    /// What one procedure may load, and what it may write: at most 1 GiB. Beyond that, it is not
    /// [applied](super::Updated::is_applied).
    fn limit_bytes(&self) -> usize;

    /// The messages for an expired key, given its keyspace's name and notification settings.
    fn expired(&self, keyspace: &str, notifications: u32, key: &[u8]) -> Vec<Bytes>;

    /// A value with pages in one piece; `None` if it is damaged, or larger than `limit_bytes`.
    ///
    /// # Errors
    /// It is called again once the pages are loaded.
    fn flatten(
        &self,
        root: &Row,
        rows: &mut kvorum_journal::Transaction<'_>,
        limit_bytes: usize,
    ) -> Result<Option<Bytes>, Miss>;

    /// Whether a value is of a type that placement `key` cannot hold.
    fn needs_journal(&self, row: &Row) -> bool;

    /// What a [`ShardEffect::Load`](crate::ShardEffect::Load) would find, if that is in memory. A
    /// procedure cannot pause, so any other row makes it start again.
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>>;
}

/// One attempt at an [`Invocation`]. It may be dropped at any time.
pub trait Procedure: Debug + Send {
    /// Returns the output. It must be quick, and change nothing but `rows` and itself.
    ///
    /// # Errors
    /// It is called again later. After [`Miss::BUSY`], ask for that with
    /// [`ShardInput::Resume`](crate::ShardInput::Resume).
    fn run(
        &mut self,
        rows: &mut kvorum_journal::Transaction<'_>,
        input: ProcedureInput,
    ) -> Result<Bytes, Miss>;
}

/// What the result of a procedure may depend on, besides the rows.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ProcedureInput {
    /// The leader's time, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The keyspace's placement. A procedure must keep to the group of its key.
    pub placement: Placement,
    /// Its default TTL.
    pub default_ttl_ms: Option<u64>,
    /// Its limit on a key and its value.
    pub pair_bytes: usize,
    /// Its notification settings, which the node does not interpret.
    pub notifications: u32,
}

/// A request to run a procedure.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Invocation {
    /// For [`Interpreter::start`]. The caller bounds its size, and that of the output.
    #[prost(bytes = "bytes", tag = "1")]
    pub input: Bytes,
    /// Whether it can add data. If not, it also runs on a full disk.
    #[prost(bool, tag = "2")]
    pub needs_space: bool,
}

impl ClientOperation {
    /// Runs a procedure on the group of `key`; see
    /// [`into_updated`](crate::ClientResponse::into_updated). Without an attempt, it must only
    /// read.
    #[must_use]
    pub fn procedure(key: Bytes, invocation: Invocation, attempt: Option<Attempt>) -> Self {
        let command = if attempt.is_some() {
            Command::Update(Update::Procedure(invocation))
        } else {
            Command::ReadOnlyProcedure(invocation)
        };
        Self::Command(KeyCommand::new(key, command, attempt))
    }
}
