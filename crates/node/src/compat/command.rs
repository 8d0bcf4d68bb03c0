//! Commands and their outcomes, as the released types and peer protocols below 14 carry them. A
//! command is a put, and an outcome is a value; each has its further fields in place of the causal
//! context.
//!
//! ```text
//! command:    an anchor, if any | 0xf5 | hops | kind | operand
//! anchor:     0xf6 | storage id (4, BE) | version (8, BE)
//! condition:  0 always, 1 absent, 2 and the value, 3 and the version (8, BE)
//! call:       flags (1 needs space, 2 legacy anchor) | storage id (4, BE) | version (8, BE) | call
//! outcome:    status | version (8, BE) | expiry (8, BE; 0 for none) | output
//! ```

use bytes::{Buf, BufMut, Bytes};
use kvorum_register::Ballot;
use kvorum_vclock::Timestamp;

use crate::strong::anchor::Anchor;
use crate::strong::command::Command;
use crate::strong::update::Status;
use crate::strong::{Condition, Expiry, KeyCommand, Outcome, Update};
use crate::{ClientOperation, ClientResponse, KeyspaceId};

/// No causal context starts with one of these two bytes.
const MARKER: u8 = 0xf5;
const ANCHOR_MARKER: u8 = 0xf6;
const ANCHOR_BYTES: usize = 1 + 4 + 8;
const NEEDS_SPACE: u8 = 1;
const ANCHORED: u8 = 2;

pub(super) fn is_command(context: &[u8]) -> bool {
    let start = if context.starts_with(&[ANCHOR_MARKER]) { ANCHOR_BYTES } else { 0 };
    context.get(start) == Some(&MARKER)
}

pub(super) fn encode(
    KeyCommand { key, command, attempt, hops, .. }: &KeyCommand,
) -> ClientOperation {
    let mut context = Vec::with_capacity(64);
    if let Some(anchor) = command.anchor().filter(|anchor| !anchor.is_legacy) {
        context.push(ANCHOR_MARKER);
        put_anchor(&mut context, Some(anchor));
    }
    context.extend([MARKER, *hops]);
    let mut value = Bytes::new();
    let mut expiry = Expiry::Ttl(None);
    match command {
        Command::Read => context.push(0),
        Command::ReadAtLeader => context.push(1),
        // Journals need peer protocol 14, and `Shard::step`.
        Command::Inspect(_) | Command::ReadOnlyProcedure(_) | Command::Partition(_) => {
            context.push(u8::MAX);
        }
        Command::Resolve { storage_id, proposal } => {
            context.push(2);
            context.put_u32(storage_id.0);
            proposal.encode(&mut context);
        }
        Command::Update(update) | Command::Anchored(update, _) => {
            let legacy = command.anchor().filter(|anchor| anchor.is_legacy);
            (value, expiry) = put_update(&mut context, update, legacy);
        }
    }
    let (ttl_ms, expires_at_ms) = match expiry {
        Expiry::Ttl(ttl_ms) => (ttl_ms, None),
        Expiry::At(at_ms) => (None, Some(at_ms)),
    };
    ClientOperation::Put {
        key: key.clone(),
        value,
        ttl_ms,
        expires_at_ms,
        level: None,
        consistency: None,
        attempt: *attempt,
        context: context.into(),
        copy: None,
    }
}

/// Replaces a put with the command that it carries. If that is malformed or asks for a weaker
/// quorum, it stays a put, which a strong keyspace refuses.
pub(super) fn decode(operation: &mut ClientOperation) {
    if operation.allows_strict_quorum()
        && let Some(command) = command_in(operation)
    {
        *operation = ClientOperation::Command(command);
    }
}

fn command_in(operation: &ClientOperation) -> Option<KeyCommand> {
    let ClientOperation::Put { key, value, ttl_ms, expires_at_ms, attempt, context, .. } =
        operation
    else {
        return None;
    };
    let mut context = is_command(context).then(|| context.clone())?;
    let mut prefix = None;
    if context.try_get_u8().ok()? == ANCHOR_MARKER {
        prefix = Some(anchor(&mut context, false)?);
        context.advance(1);
    }
    let hops = context.try_get_u8().ok()?;
    let kind = context.try_get_u8().ok()?;
    let value = value.clone();
    let expiry = expires_at_ms.map_or(Expiry::Ttl(*ttl_ms), Expiry::At);
    let command = match kind {
        0 => Command::Read,
        1 => Command::ReadAtLeader,
        2 => {
            let storage_id = KeyspaceId(context.try_get_u32().ok()?);
            Command::Resolve { storage_id, proposal: Ballot::decode(&mut &context[..])? }
        }
        3 => Command::Update(Update::Set { condition: condition(context)?, value, expiry }),
        4 => Command::Update(Update::Delete { condition: condition(context)? }),
        5 => Command::Update(Update::Increment { amount: context.try_get_i64().ok()?, expiry }),
        6 => {
            let tag = context.try_get_u8().ok()?;
            Command::Update(Update::SetTyped { condition: condition(context)?, value, tag, expiry })
        }
        7 => {
            let flags = context.try_get_u8().ok()?;
            let anchor = anchor(&mut context, true)?;
            let call = Update::Call { call: context, needs_space: flags & NEEDS_SPACE != 0 };
            match flags & ANCHORED {
                0 => Command::Update(call),
                _ => Command::Anchored(call, anchor),
            }
        }
        _ => return None,
    };
    let command = match (command, prefix) {
        (command, None) => command,
        (Command::Update(update), Some(anchor)) => Command::Anchored(update, anchor),
        _ => return None,
    };
    Some(KeyCommand { key: key.clone(), command, attempt: *attempt, hops, journal: None })
}

pub(super) fn encode_outcome(outcome: Outcome) -> ClientResponse {
    let Outcome { status, version, expires_at_ms, output, found, replicas } = outcome;
    let mut context = Vec::with_capacity(1 + 8 + 8 + output.len());
    context.push(status.number());
    context.put_u64(version.to_bits());
    context.put_u64(expires_at_ms.unwrap_or(0));
    context.put_slice(&output);
    ClientResponse::Value { record: found, context: context.into(), as_of_ms: 0, replicas }
}

/// Decodes the response to a command. Only whoever awaits it knows that it is one.
pub(crate) fn decode_outcome(response: ClientResponse) -> ClientResponse {
    outcome_in(&response).map_or(response, ClientResponse::Outcome)
}

fn outcome_in(response: &ClientResponse) -> Option<Outcome> {
    let ClientResponse::Value { record, context, replicas, .. } = response else { return None };
    let mut fields = context.clone();
    Some(Outcome {
        status: Status::from_number(fields.try_get_u8().ok()?)?,
        version: Timestamp::from_bits(fields.try_get_u64().ok()?),
        expires_at_ms: Some(fields.try_get_u64().ok()?).filter(|at_ms| *at_ms > 0),
        output: fields,
        found: record.clone(),
        replicas: *replicas,
    })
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
        Update::Transaction(_)
        | Update::Procedure(_)
        | Update::Stage(_)
        | Update::InterpreterCall(_) => out.push(u8::MAX),
        Update::Call { call, needs_space } => {
            let flags = if *needs_space { NEEDS_SPACE } else { 0 };
            out.extend([7, flags | anchor.map_or(0, |_| ANCHORED)]);
            put_anchor(out, anchor);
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

fn put_anchor(out: &mut Vec<u8>, anchor: Option<Anchor>) {
    out.put_u32(anchor.map_or(0, |anchor| anchor.storage_id.0));
    out.put_u64(anchor.map_or(0, |anchor| anchor.version.to_bits()));
}

fn anchor(fields: &mut Bytes, is_legacy: bool) -> Option<Anchor> {
    let storage_id = KeyspaceId(fields.try_get_u32().ok()?);
    let version = Timestamp::from_bits(fields.try_get_u64().ok()?);
    Some(Anchor { storage_id, version, is_legacy })
}
