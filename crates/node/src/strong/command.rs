//! Commands for a partition's leader, their outcomes, and how both travel in the closed types
//! [`Operation`] and [`Response`]. A command is a put, and an outcome is a value; each has its
//! further fields in place of the causal context.
//!
//! ```text
//! command:    an anchor, if any | 0xf5 | hops | kind | operand
//! anchor:     0xf6 | storage id (4, BE) | version (8, BE); also on a plain put or delete
//! condition:  0 always, 1 absent, 2 and the value, 3 and the version (8, BE)
//! call:       flags (1 needs space, 2 legacy anchor) | storage id (4, BE) | version (8, BE) | call
//! outcome:    status | version (8, BE) | expiry (8, BE; 0 for none) | output
//! ```

use bytes::{Buf, BufMut, Bytes};
use kvorum_register::Ballot;
use kvorum_vclock::{Dot, Timestamp};

use super::anchor::{ANCHOR_BYTES, Anchor};
use super::update::{Condition, Expiry, Status, Update};
use crate::{
    ActorId, Attempt, Failure, FailureKind, KeyspaceId, Operation, Record, Replicas, Response,
};

/// No causal context starts with this byte.
const MARKER: u8 = 0xf5;
const NEEDS_SPACE: u8 = 1;
const ANCHORED: u8 = 2;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    /// A read that any complete replica may try to serve from votes.
    Read,
    /// A read for which the replicas' votes did not suffice.
    ReadAtLeader,
    Update(Update),
    Anchored(Update, Anchor),
    /// Commits the key, to find out whether a deposed leader's proposal took effect. The status is
    /// `Applied` if it did, and `ConditionUnmet` if it never will.
    Resolve {
        storage_id: KeyspaceId,
        proposal: Ballot,
    },
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Outcome {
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
#[non_exhaustive]
pub struct Updated {
    /// Whether the condition held, and the key was changed.
    pub is_applied: bool,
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

/// Whether an operation comes from [`Update::into_operation`].
#[must_use]
pub fn is_update(operation: &Operation) -> bool {
    let Operation::Put { context, .. } = operation else { return false };
    context.get(Anchor::decode(context).map_or(0, |_| ANCHOR_BYTES)) == Some(&MARKER)
}

impl Update {
    /// The operation that runs this update on `key`. With an `attempt`, a retry applies it at most
    /// once, and returns the first result.
    #[must_use]
    pub fn into_operation(self, key: Bytes, attempt: Option<Attempt>) -> Operation {
        Command::Update(self).to_operation(key, attempt, 0)
    }
}

impl Updated {
    /// Interprets the response to an update.
    ///
    /// # Errors
    /// The update failed, or its outcome is indeterminate.
    pub fn from_response(response: Response) -> Result<Self, Failure> {
        let Outcome { status, version, expires_at_ms, output, found, replicas } =
            Outcome::from_response(response)?;
        let refuse = |why| Err(Failure::new(FailureKind::Precondition, why));
        let (is_applied, version) = (true, version.to_bits());
        let applied = Self { is_applied, version, expires_at_ms, output, current: None, replicas };
        match status {
            Status::Applied => Ok(applied),
            Status::ConditionUnmet => {
                let found = found.and_then(|record| record.versions().next());
                Ok(Self {
                    is_applied: false,
                    version: found.as_ref().map_or(0, |it| it.dot.time.to_bits()),
                    expires_at_ms: found.as_ref().and_then(|it| it.expires_at_ms),
                    current: found.and_then(|it| it.value),
                    ..applied
                })
            }
            Status::NotAnInteger => refuse(
                "cannot increment the key: its value is not a decimal 64-bit integer; set or \
                 delete it first",
            ),
            Status::StaleAnchor => {
                Err(Failure::new(FailureKind::Rejected, "the anchor is stale; renew it"))
            }
            Status::Overflow => {
                refuse("cannot increment the key: the sum does not fit in a signed 64-bit integer")
            }
        }
    }
}

impl Command {
    /// The operation for the next node. `hops` counts the nodes that have forwarded it.
    pub(crate) fn to_operation(&self, key: Bytes, attempt: Option<Attempt>, hops: u8) -> Operation {
        let call_bytes = match self.update() {
            Some(Update::Call { call, .. }) => call.len(),
            _ => 0,
        };
        let mut context = Vec::with_capacity(ANCHOR_BYTES + 16 + call_bytes);
        if let Some(anchor) = self.anchor().filter(|anchor| !anchor.is_legacy) {
            anchor.encode(&mut context);
        }
        context.extend([MARKER, hops]);
        let (mut value, mut lifetime) = (Bytes::new(), Expiry::Ttl(None));
        match self {
            Self::Read => context.push(0),
            Self::ReadAtLeader => context.push(1),
            Self::Resolve { storage_id, proposal } => {
                context.push(2);
                context.put_u32(storage_id.0);
                proposal.encode(&mut context);
            }
            Self::Update(update) | Self::Anchored(update, _) => {
                let legacy = self.anchor().filter(|anchor| anchor.is_legacy);
                (value, lifetime) = put_update(&mut context, update, legacy);
            }
        }
        let (ttl_ms, expires_at_ms) = match lifetime {
            Expiry::Ttl(ttl_ms) => (ttl_ms, None),
            Expiry::At(at_ms) => (None, Some(at_ms)),
        };
        let (level, consistency, copy, context) = (None, None, None, context.into());
        Operation::Put {
            key,
            value,
            ttl_ms,
            expires_at_ms,
            level,
            consistency,
            attempt,
            context,
            copy,
        }
    }

    /// The command of a get, put or delete, and its number of hops; `None` if it is malformed.
    pub(crate) fn from_operation(operation: &Operation) -> Option<(Self, u8)> {
        let (Operation::Put { context, .. } | Operation::Delete { context, .. }) = operation else {
            return matches!(operation, Operation::Get { .. }).then_some((Self::Read, 0));
        };
        let Some(anchor) = Anchor::decode(context) else {
            return Self::from_write(operation, context.clone());
        };
        match Self::from_write(operation, context.slice(ANCHOR_BYTES..))? {
            (Self::Update(update), hops) => Some((Self::Anchored(update, anchor), hops)),
            _ => None,
        }
    }

    fn from_write(operation: &Operation, mut context: Bytes) -> Option<(Self, u8)> {
        let Operation::Put { value, ttl_ms, expires_at_ms, .. } = operation else {
            let delete = Self::Update(Update::Delete { condition: Condition::Always });
            return context.is_empty().then_some((delete, 0));
        };
        let value = value.clone();
        let expiry = expires_at_ms.map_or(Expiry::Ttl(*ttl_ms), Expiry::At);
        let set = |condition, value| Self::Update(Update::Set { condition, value, expiry });
        if context.is_empty() {
            return Some((set(Condition::Always, value), 0));
        }
        let [MARKER, hops, kind] = *context.first_chunk()? else { return None };
        context.advance(3);
        let command = match kind {
            0 => Self::Read,
            1 => Self::ReadAtLeader,
            2 => {
                let storage_id = KeyspaceId(context.try_get_u32().ok()?);
                Self::Resolve { storage_id, proposal: Ballot::decode(&mut &context[..])? }
            }
            3 => set(condition(context)?, value),
            4 => Self::Update(Update::Delete { condition: condition(context)? }),
            5 => Self::Update(Update::Increment { amount: context.try_get_i64().ok()?, expiry }),
            6 => {
                let tag = context.try_get_u8().ok()?;
                Self::Update(Update::SetTyped {
                    condition: condition(context)?,
                    value,
                    tag,
                    expiry,
                })
            }
            7 => {
                let flags = context.try_get_u8().ok()?;
                let storage_id = KeyspaceId(context.try_get_u32().ok()?);
                let version = Timestamp::from_bits(context.try_get_u64().ok()?);
                let call = Update::Call { call: context, needs_space: flags & NEEDS_SPACE != 0 };
                match flags & ANCHORED {
                    0 => Self::Update(call),
                    _ => Self::Anchored(call, Anchor { storage_id, version, is_legacy: true }),
                }
            }
            _ => return None,
        };
        Some((command, hops))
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

/// Encodes an update, and returns the parts that travel in the put's own fields.
fn put_update(out: &mut Vec<u8>, update: &Update, anchor: Option<Anchor>) -> (Bytes, Expiry) {
    match update {
        Update::Set { condition, value, expiry } => {
            out.push(3);
            put_condition(out, condition);
            return (value.clone(), *expiry);
        }
        Update::Delete { condition } => {
            out.push(4);
            put_condition(out, condition);
        }
        Update::Increment { amount, expiry } => {
            out.push(5);
            out.put_i64(*amount);
            return (Bytes::new(), *expiry);
        }
        Update::SetTyped { condition, value, tag, expiry } => {
            out.extend([6, *tag]);
            put_condition(out, condition);
            return (value.clone(), *expiry);
        }
        Update::Call { call, needs_space } => {
            let flags = if *needs_space { NEEDS_SPACE } else { 0 };
            out.extend([7, flags | anchor.map_or(0, |_| ANCHORED)]);
            out.put_u32(anchor.map_or(0, |it| it.storage_id.0));
            out.put_u64(anchor.map_or(0, |it| it.version.to_bits()));
            out.put_slice(call);
        }
    }
    (Bytes::new(), Expiry::Ttl(None))
}

fn put_condition(out: &mut Vec<u8>, condition: &Condition) {
    match condition {
        Condition::Always => out.push(0),
        Condition::Absent => out.push(1),
        Condition::Value(value) => {
            out.push(2);
            out.put_slice(value);
        }
        Condition::Version(version) => {
            out.push(3);
            out.put_u64(*version);
        }
    }
}

fn condition(mut bytes: Bytes) -> Option<Condition> {
    Some(match bytes.try_get_u8().ok()? {
        0 => Condition::Always,
        1 => Condition::Absent,
        2 => Condition::Value(bytes),
        3 => Condition::Version(bytes.try_get_u64().ok()?),
        _ => return None,
    })
}

impl Outcome {
    /// An outcome that has changed nothing.
    pub(crate) fn unchanged(status: Status, found: Option<Record>) -> Self {
        let (version, output, replicas) = (Timestamp::MIN, Bytes::new(), Replicas::default());
        Self { status, version, expires_at_ms: None, output, found, replicas }
    }

    pub(crate) fn stale_anchor(version: Timestamp) -> Self {
        Self { version, ..Self::unchanged(Status::StaleAnchor, None) }
    }

    /// The response to a command.
    pub(crate) fn into_response(self) -> Response {
        let mut context = Vec::with_capacity(1 + 8 + 8 + self.output.len());
        context.push(self.status as u8);
        context.put_u64(self.version.to_bits());
        context.put_u64(self.expires_at_ms.unwrap_or(0));
        context.put_slice(&self.output);
        let Self { found: record, replicas, .. } = self;
        Response::Value { record, context: context.into(), as_of_ms: 0, replicas }
    }

    /// The response to a get. Only a committed write ends a value, so none counts as expired.
    pub(crate) fn into_value(self) -> Response {
        let Self { found: record, replicas, .. } = self;
        Response::Value { record, context: Bytes::new(), as_of_ms: 0, replicas }
    }

    /// The response to a put or a delete.
    pub(crate) fn into_written(self) -> Response {
        if self.status == Status::StaleAnchor {
            return self.into_response();
        }
        let Self { version, expires_at_ms, replicas, .. } = self;
        Response::Written { dot: dot_of(version), expires_at_ms, replicas }
    }

    pub(crate) fn from_response(response: Response) -> Result<Self, Failure> {
        let parse = |found, mut output: Bytes, replicas| {
            let status = Status::from_number(output.try_get_u8().ok()?)?;
            let version = Timestamp::from_bits(output.try_get_u64().ok()?);
            let expires_at_ms = Some(output.try_get_u64().ok()?).filter(|at_ms| *at_ms > 0);
            Some(Self { status, version, expires_at_ms, output, found, replicas })
        };
        let outcome = match response {
            Response::Failed(failure) => return Err(failure),
            Response::Value { record, context, replicas, .. } => parse(record, context, replicas),
            _ => None,
        };
        let why = "indeterminate: the leader's response is malformed";
        outcome.ok_or_else(|| Failure::new(FailureKind::Indeterminate, why))
    }
}

/// The dot of a version. Versions of a key never repeat, so they need no actor.
pub(crate) fn dot_of(version: Timestamp) -> Dot<ActorId> {
    Dot { time: version, actor: ActorId(0) }
}
