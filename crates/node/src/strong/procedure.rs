//! Procedures: transactions whose meaning the embedding program defines, such as Redis commands.

use core::fmt::Debug;
use core::panic::RefUnwindSafe;
use core::time::Duration;
use kvorum_record::{KeyspaceId, Record, StoredKey};
use kvorum_vclock::Timestamp;

use bytes::Bytes;
use kvorum_journal::{Miss, Row};
use kvorum_ring::{PartitionId, Placement};
use prost::Message;

use super::command::{Command, KeyCommand};
use super::{CallInput, Evaluation, Update};
use crate::{Attempt, ClientOperation};

/// Identifies an [`Interpreter`] on all nodes of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InterpreterId(u32);

impl InterpreterId {
    /// Id 0, which an [`Invocation`] has by default.
    pub const REDIS: Self = Self(0);

    /// The id with this number.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The number that peers exchange.
    pub(crate) const fn number(self) -> u32 {
        self.0
    }
}

/// Gives procedures and calls their meaning on a leader. All nodes must
/// [register](crate::ShardConfig::interpreters) the same ones, under the same ids.
pub trait Interpreter: Debug + Send + Sync + RefUnwindSafe {
    /// Decodes the input of an [`Invocation`]. Also returns the keys to load beforehand.
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)>;

    /// What one procedure may load, and what it may write: at most 1 GiB. Beyond that, it is not
    /// [applied](super::Updated::is_applied).
    fn limit_bytes(&self) -> usize;

    /// The messages for an expired key, given its keyspace's name and notification settings. Only
    /// [`InterpreterId::REDIS`] is asked, which defines those settings.
    fn expired(&self, keyspace: &str, notifications: u32, key: &[u8]) -> Vec<Bytes>;

    /// The same for an evicted key; by default none.
    fn evicted(&self, _keyspace: &str, _notifications: u32, _key: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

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
    /// procedure cannot pause, so any other row makes it start again. The interpreter with the
    /// lowest id is asked on behalf of all.
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// Like [`try_load`](Self::try_load), but it may return the [summary](Record::summary_of_row)
    /// of a row.
    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.try_load(key)
    }

    /// Like [`try_load`](Self::try_load), for a [`Snapshot`](kvorum_journal::Snapshot). It is
    /// called on that one's thread, and may wait for the disk.
    fn load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.try_load(key)
    }

    /// Whether [`flatten`](Self::flatten) and [`needs_journal`](Self::needs_journal) go to this
    /// interpreter for rows with this tag, which is below [`ROOT_TAG`](super::ROOT_TAG).
    /// [`InterpreterId::REDIS`] has the tags that no other one owns.
    fn owns_tag(&self, _tag: u32) -> bool {
        false
    }

    /// Evaluates a [call](ClientOperation::call), under the rules of an
    /// [`Evaluator`](super::Evaluator). `None` rejects it. The calls of [`InterpreterId::REDIS`] go
    /// to [`ShardConfig::evaluator`](crate::ShardConfig::evaluator) instead.
    fn evaluate(&self, _call: &Bytes, _input: CallInput<'_>) -> Option<Evaluation> {
        None
    }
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
pub struct ProcedureInput {
    /// The leader's time, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The keyspace's placement. A procedure must keep to the group of its key.
    pub placement: Placement,
    /// Its default TTL.
    pub default_ttl_ms: Option<u64>,
    /// Its limit on a key and its value.
    pub pair_bytes: usize,
    /// Its limit on a string above that; 0 if there may be none.
    pub max_value_bytes: usize,
    /// Its notification settings, which the node does not interpret.
    pub notifications: u32,
    /// Its id, which is also its storage id until the first truncation or conversion.
    pub keyspace: KeyspaceId,
    /// The storage id of the journal.
    pub storage_id: KeyspaceId,
    /// Its partition.
    pub partition: PartitionId,
    /// The peer protocol that the cluster has switched to. No later leader has an older one.
    pub protocol: u32,
}

impl ProcedureInput {
    /// About how long ago a key was last used or written; zero in a keyspace that does not evict.
    #[must_use]
    pub fn idle_time(
        &self,
        rows: &kvorum_journal::Transaction<'_>,
        key: &[u8],
        version: u64,
    ) -> Duration {
        let written_ms = Timestamp::from_bits(version).millis();
        let age = Duration::from_millis(self.unix_ms.saturating_sub(written_ms));
        rows.idle_time(key).unwrap_or_default().min(age)
    }
}

/// A request to run a procedure or a call.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Invocation {
    /// For [`Interpreter::start`] or [`Interpreter::evaluate`]. The caller of a procedure bounds
    /// its size, and that of the output.
    #[prost(bytes = "bytes", tag = "1")]
    pub input: Bytes,
    /// Whether it can add data. If not, it also runs on a full disk.
    #[prost(bool, tag = "2")]
    pub needs_space: bool,
    #[prost(uint32, tag = "3")]
    pub(crate) interpreter: u32,
}

impl Invocation {
    /// An invocation that can add data.
    #[must_use]
    pub fn new(interpreter: InterpreterId, input: Bytes) -> Self {
        Self { input, needs_space: true, interpreter: interpreter.0 }
    }

    /// The interpreter that understands the input.
    #[must_use]
    pub fn interpreter(&self) -> InterpreterId {
        InterpreterId(self.interpreter)
    }

    pub(crate) fn into_call(self) -> Update {
        if self.interpreter() == InterpreterId::REDIS {
            Update::Call { call: self.input, needs_space: self.needs_space }
        } else {
            Update::InterpreterCall(self)
        }
    }
}

impl ClientOperation {
    /// Runs a call on `key`, with any placement. It works like [`Update::Call`], for any
    /// interpreter, and needs a new attempt id for each submission.
    #[must_use]
    pub fn call(key: Bytes, invocation: Invocation, attempt: Option<Attempt>) -> Self {
        Self::update(key, invocation.into_call(), attempt)
    }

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
