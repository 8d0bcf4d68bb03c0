//! Commands for a partition's leader, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_record::{KeyspaceId, Record, Status, Unapplied, dot_of};
use kvorum_register::Ballot;
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;
use prost::Message;

use super::anchor::Anchor;
use super::journal::{Action, PartitionCommand};
use super::update::{Condition, Expiry, Update, field_bytes};
use super::{Invocation, Transaction};
use crate::{
    Attempt, Cause, ClientOperation, ClientRequest, ClientResponse, FailureKind, Replicas,
    RequestError,
};

/// A command on one key of a strong keyspace; see [`ClientOperation::update`].
#[derive(Clone, Debug, PartialEq)]
pub struct KeyCommand {
    pub(crate) key: Bytes,
    pub(crate) command: Command,
    /// Public only for simulations, which retry and falsify it.
    #[doc(hidden)]
    pub attempt: Option<Attempt>,
    /// The number of nodes that have forwarded it.
    pub(crate) hops: u8,
    /// With placement `range`, the partition that the sender has chosen. Maps differ after a move.
    pub(crate) journal: Option<PartitionId>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    /// A read that any complete replica may try to serve from votes.
    Read,
    /// A read for which the replicas' votes did not suffice.
    ReadAtLeader,
    Update(Update),
    Anchored(Update, Anchor),
    /// Commits the key, to find out whether a deposed leader's proposal took effect. The status is
    /// `Applied` if it did, and `ProposalLost` if it never will.
    Resolve {
        storage_id: KeyspaceId,
        proposal: Ballot,
    },
    /// A transaction that only reads.
    Inspect(Arc<Transaction>),
    ReadOnlyProcedure(Invocation),
    Partition(Box<PartitionCommand>),
}

/// The result of a [`KeyCommand`]; see [`ClientResponse::into_updated`].
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    pub(crate) status: Status,
    /// The version that an applied update wrote. For [`Command::Resolve`], the version floor;
    /// for [`Status::StaleAnchor`], that of the new anchor.
    pub(crate) version: Timestamp,
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) output: Bytes,
    /// The live value that a read or an unapplied update found.
    pub(crate) found: Option<Record>,
    pub(crate) replicas: Replicas,
}

/// The result of an [`Update`].
#[derive(Clone, Debug, PartialEq)]
pub struct Updated {
    /// Whether the condition held, and the key was changed.
    pub is_applied: bool,
    /// Whether a procedure was not applied because it has exceeded
    /// [its limit](super::Interpreter::limit_bytes).
    pub is_too_large: bool,
    /// The version that was written, or else the current one; 0 for an absent key. It rises with
    /// every change of a key, also across deletes and truncations, so it is a fencing token.
    pub version: u64,
    /// The expiry of that version, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
    /// What an applied update, or any call, returned.
    pub output: Bytes,
    /// If the update was not applied: the current value. For a retry, that may be a later one than
    /// the condition was checked against.
    pub current: Option<Bytes>,
    /// The quorum that decided.
    pub replicas: Replicas,
}

impl ClientResponse {
    /// Interprets the response to an update.
    ///
    /// # Errors
    /// The update failed, or its outcome is indeterminate.
    pub fn into_updated(self) -> Result<Updated, RequestError> {
        let Outcome { status, version, expires_at_ms, output, found, replicas } =
            self.into_outcome()?;
        let refuse = |cause, why: &str| {
            Err(RequestError::new(FailureKind::Precondition, why).with_cause(cause))
        };
        let version = version.to_bits();
        let applied = Updated {
            is_applied: true,
            is_too_large: false,
            version,
            expires_at_ms,
            output,
            current: None,
            replicas,
        };
        match status {
            Status::Applied => Ok(applied),
            Status::Unapplied(reason) => {
                let found = found.and_then(|record| record.versions().next());
                Ok(Updated {
                    is_applied: false,
                    is_too_large: reason == Unapplied::TooLarge,
                    version: found.as_ref().map_or(0, |found| found.dot.time.to_bits()),
                    expires_at_ms: found.as_ref().and_then(|found| found.expires_at_ms),
                    current: found.and_then(|found| found.value),
                    ..applied
                })
            }
            Status::NotAnInteger => refuse(
                Cause::NotAnInteger,
                "its value is not a decimal 64-bit integer; set or delete it first",
            ),
            Status::Overflow => {
                refuse(Cause::Overflow, "the sum does not fit in a signed 64-bit integer")
            }
            Status::StaleAnchor => {
                Err(RequestError::new(FailureKind::Rejected, "the anchor is stale; renew it"))
            }
        }
    }

    pub(crate) fn into_outcome(self) -> Result<Outcome, RequestError> {
        match self {
            Self::Outcome(outcome) => Ok(outcome),
            Self::Failed(error) => Err(error),
            _ => {
                let why = "indeterminate: the leader's response is malformed";
                Err(RequestError::new(FailureKind::Indeterminate, why))
            }
        }
    }
}

impl KeyCommand {
    /// The update, unless a node has made the command for its own use.
    #[must_use]
    pub fn update(&self) -> Option<&Update> {
        self.command.update()
    }

    /// The command for a request to a strong keyspace; `None` if it has a causal context.
    pub(crate) fn of(request: ClientRequest) -> Option<Self> {
        let condition = Condition::Always;
        let mut made = match request.operation {
            ClientOperation::Command(command) => command,
            ClientOperation::Get { key, .. } => Self::new(key, Command::Read, None),
            ClientOperation::Put {
                key, value, ttl_ms, expires_at_ms, attempt, context, ..
            } if context.is_empty() => {
                let expiry = expires_at_ms.map_or(Expiry::Ttl(ttl_ms), Expiry::At);
                Self::new(key, Command::Update(Update::Set { condition, value, expiry }), attempt)
            }
            ClientOperation::Delete { key, attempt, context, .. } if context.is_empty() => {
                Self::new(key, Command::Update(Update::Delete { condition }), attempt)
            }
            _ => return None,
        };
        if let Some(anchor) = request.anchor
            && let Command::Update(update) = made.command
        {
            made.command = Command::Anchored(update, anchor);
        }
        Some(made)
    }

    pub(crate) fn new(key: Bytes, command: Command, attempt: Option<Attempt>) -> Self {
        Self { key, command, attempt, hops: 0, journal: None }
    }
}

impl Command {
    pub(crate) fn transaction(&self) -> Option<&Transaction> {
        match (self, self.update()) {
            (Self::Inspect(transaction), _) | (_, Some(Update::Transaction(transaction))) => {
                Some(transaction)
            }
            _ => None,
        }
    }

    pub(crate) fn procedure(&self) -> Option<&Invocation> {
        match (self, self.update()) {
            (Self::ReadOnlyProcedure(invocation), _) | (_, Some(Update::Procedure(invocation))) => {
                Some(invocation)
            }
            _ => None,
        }
    }

    pub(crate) fn action(&self) -> Option<&Action> {
        if let Self::Partition(command) = self { Some(&command.action) } else { None }
    }

    pub(crate) fn is_watch(&self) -> bool {
        matches!(self.action(), Some(Action::Watch(_)))
    }

    pub(crate) fn starts_move(&self) -> bool {
        matches!(self.action(), Some(Action::Peer(request)) if request.starts_move())
    }

    pub(crate) fn needs_space(&self) -> bool {
        self.update().is_some_and(Update::needs_space)
            || matches!(self.action(), Some(Action::Copy(_) | Action::Stage(_)))
            || matches!(self.action(), Some(Action::Adopt(step)) if !step.is_last())
            || matches!(self.action(), Some(Action::Peer(request)) if request.adds_data())
    }

    /// Whether a journal has sent it, for a transaction that is admitted already. No limit on
    /// operations applies: those in flight may all wait for the locks that it would release.
    pub(crate) fn is_from_journal(&self) -> bool {
        matches!(self.action(), Some(Action::Peer(_)))
    }

    /// Adds the reason that a receipt or a frame has omitted from this command's status.
    pub(crate) fn explain(&self, status: Status) -> Status {
        if status != Status::Unapplied(Unapplied::Unstated) {
            return status;
        }
        let reason = match self {
            Self::Update(update) | Self::Anchored(update, _) => match update {
                Update::Procedure(_) => Unapplied::TooLarge,
                Update::Call { .. } | Update::InterpreterCall(_) | Update::Transaction(_) => {
                    Unapplied::NothingToWrite
                }
                _ => Unapplied::ConditionUnmet,
            },
            Self::ReadOnlyProcedure(_) => Unapplied::TooLarge,
            Self::Read | Self::ReadAtLeader | Self::Inspect(_) => Unapplied::NothingToWrite,
            Self::Resolve { .. } => Unapplied::ProposalLost,
            Self::Partition(command) => match command.action {
                Action::Watch(_) => Unapplied::CursorExpired,
                Action::Page(_) => Unapplied::NeedsJournal,
                Action::Adopt(_) => Unapplied::AdoptionRefused,
                _ => Unapplied::Unstated,
            },
        };
        Status::Unapplied(reason)
    }

    /// The size of what it carries.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Inspect(transaction) => transaction.encoded_len(),
            Self::ReadOnlyProcedure(invocation) => field_bytes(invocation),
            Self::Partition(command) => command.bytes(),
            _ => self.update().map_or(0, Update::bytes),
        }
    }

    pub(crate) fn update(&self) -> Option<&Update> {
        if let Self::Update(update) | Self::Anchored(update, _) = self {
            Some(update)
        } else {
            None
        }
    }

    pub(crate) fn anchor(&self) -> Option<Anchor> {
        if let Self::Anchored(_, anchor) = self { Some(*anchor) } else { None }
    }
}

impl Outcome {
    /// The outcome of a command that has only found this record.
    #[doc(hidden)]
    #[must_use]
    pub fn unapplied(found: Option<Record>) -> Self {
        Self::unchanged(Status::Unapplied(Unapplied::ConditionUnmet), found)
    }

    /// The size of [`Updated::output`].
    #[doc(hidden)]
    #[must_use]
    pub fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// An outcome that has changed nothing.
    pub(crate) fn unchanged(status: Status, found: Option<Record>) -> Self {
        let (version, output, replicas) = (Timestamp::MIN, Bytes::new(), Replicas::default());
        Self { status, version, expires_at_ms: None, output, found, replicas }
    }

    pub(crate) fn stale_anchor(version: Timestamp) -> Self {
        Self { version, ..Self::unchanged(Status::StaleAnchor, None) }
    }

    /// The response to a get. Only a committed write ends a value, so none counts as expired.
    #[doc(hidden)]
    #[must_use]
    pub fn into_value(self) -> ClientResponse {
        let Self { found: record, replicas, .. } = self;
        ClientResponse::Value { record, context: Bytes::new(), as_of_ms: 0, replicas }
    }

    /// The response to a put or a delete.
    pub(crate) fn into_written(self) -> ClientResponse {
        if self.status == Status::StaleAnchor {
            return ClientResponse::Outcome(self);
        }
        let Self { version, expires_at_ms, replicas, .. } = self;
        ClientResponse::Written { dot: dot_of(version), expires_at_ms, replicas }
    }
}
