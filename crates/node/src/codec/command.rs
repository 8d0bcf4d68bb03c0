//! Converts the commands of strong keyspaces and their outcomes to and from protobuf. The shard
//! checks the sizes of keys, values and calls, as it does for clients.

use core::time::Duration;
use std::sync::Arc;

use kvorum_record::{KeyspaceId, Record, Status, Unapplied};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;
use kvorum_wire::v1;
use prost::Message;
use v1::command::Action;
use v1::update::Change;

use super::client::{attempt_from_wire, attempt_to_wire, replicas_from_wire, replicas_to_wire};
use super::strong::{ballot_from_wire, encoded};
use super::{BadFrame, journal, narrow, required};
use crate::strong::anchor::Anchor;
use crate::strong::command::Command;
use crate::strong::{Condition, Expiry, Invocation, KeyCommand, Outcome, Update};
use crate::{ClientOperation, ClientRequest};

pub(super) fn to_wire(command: KeyCommand, keyspace: u32, timeout_ms: u32) -> v1::Command {
    let KeyCommand { key, command, attempt, hops, journal } = command;
    let action = match command {
        Command::Read => Action::Read(v1::Nothing {}),
        Command::Inspect(transaction) => Action::Inspect(transaction.encode_to_vec().into()),
        Command::ReadOnlyProcedure(invocation) => {
            Action::Inspect(journal::procedure_to_wire(invocation))
        }
        Command::Partition(command) => Action::Partition(journal::partition_to_wire(*command)),
        Command::ReadAtLeader => Action::ReadAtLeader(v1::Nothing {}),
        Command::Update(update) => Action::Update(update_to_wire(update, None)),
        Command::Anchored(update, anchor) => Action::Update(update_to_wire(update, Some(anchor))),
        Command::Resolve { storage_id, proposal } => Action::Resolve(v1::Resolve {
            storage_id: storage_id.0,
            proposal: encoded(|out| proposal.encode(out)),
        }),
    };
    let attempt = attempt.map(attempt_to_wire);
    v1::Command {
        keyspace,
        timeout_ms,
        key,
        attempt,
        hops: hops.into(),
        journal: journal.map(|partition| partition.0.into()),
        is_bulk: false,
        action: Some(action),
    }
}

pub(super) fn from_wire(wire: v1::Command) -> Result<ClientRequest, BadFrame> {
    let command = match required(wire.action, "action")? {
        Action::Read(_) => Command::Read,
        Action::Inspect(transaction) => journal::read_from_wire(transaction)?,
        Action::Partition(command) => journal::partition_from_wire(command)?,
        Action::ReadAtLeader(_) => Command::ReadAtLeader,
        Action::Update(update) => update_from_wire(update)?,
        Action::Resolve(resolve) => Command::Resolve {
            storage_id: KeyspaceId(resolve.storage_id),
            proposal: ballot_from_wire(&resolve.proposal)?,
        },
    };
    let operation = ClientOperation::Command(KeyCommand {
        key: wire.key,
        command,
        attempt: wire.attempt.map(attempt_from_wire),
        hops: narrow(wire.hops, "hop")?,
        journal: wire.journal.map(|id| narrow(id, "partition").map(PartitionId)).transpose()?,
    });
    let timeout = Duration::from_millis(wire.timeout_ms.into());
    let request = ClientRequest::new(KeyspaceId(wire.keyspace), timeout, operation);
    Ok(ClientRequest { is_bulk: wire.is_bulk, ..request })
}

pub(super) fn outcome_to_wire(outcome: Outcome) -> v1::Outcome {
    use v1::outcome::Status as Wire;
    let Outcome { status, version, expires_at_ms, output, found, replicas } = outcome;
    let status = match status {
        Status::Applied => Wire::Applied,
        Status::Unapplied(_) => Wire::ConditionUnmet,
        Status::NotAnInteger => Wire::NotAnInteger,
        Status::Overflow => Wire::Overflow,
        Status::StaleAnchor => Wire::StaleAnchor,
    };
    v1::Outcome {
        status: status.into(),
        version: version.to_bits(),
        expires_at: expires_at_ms,
        output,
        found: found.map(|record| record.as_bytes().clone()),
        replicas: Some(replicas_to_wire(replicas)),
    }
}

pub(super) fn outcome_from_wire(outcome: v1::Outcome) -> Result<Outcome, BadFrame> {
    use v1::outcome::Status as Wire;
    let status = match outcome.status() {
        Wire::Applied => Status::Applied,
        Wire::ConditionUnmet => Status::Unapplied(Unapplied::Unstated),
        Wire::NotAnInteger => Status::NotAnInteger,
        Wire::Overflow => Status::Overflow,
        Wire::StaleAnchor => Status::StaleAnchor,
        Wire::Unspecified => {
            return Err(BadFrame(format!("there is no status {}", outcome.status)));
        }
    };
    Ok(Outcome {
        status,
        version: Timestamp::from_bits(outcome.version),
        expires_at_ms: outcome.expires_at,
        output: outcome.output,
        found: outcome.found.map(Record::parse).transpose()?,
        replicas: replicas_from_wire(outcome.replicas),
    })
}

fn update_to_wire(update: Update, anchor: Option<Anchor>) -> v1::Update {
    let anchor = anchor.map(|Anchor { storage_id, version }| v1::UpdateAnchor {
        storage_id: storage_id.0,
        version: version.to_bits(),
    });
    let wire = |change, condition: Option<Condition>, expiry: Option<Expiry>| v1::Update {
        change: Some(change),
        condition: condition.map(condition_to_wire),
        expiry: expiry.and_then(expiry_to_wire),
        anchor,
    };
    match update {
        Update::Set { condition, value, expiry } => {
            wire(Change::Set(value), Some(condition), Some(expiry))
        }
        Update::SetTyped { condition, value, tag, expiry } => {
            let value = v1::TaggedValue { value, tag: tag.into() };
            wire(Change::SetTyped(value), Some(condition), Some(expiry))
        }
        Update::Transaction(transaction) => {
            wire(Change::Transaction(transaction.encode_to_vec().into()), None, None)
        }
        Update::Procedure(invocation) => {
            wire(Change::Transaction(journal::procedure_to_wire(invocation)), None, None)
        }
        Update::Stage(staging) => {
            let staging = Arc::unwrap_or_clone(staging);
            wire(Change::Transaction(journal::staging_to_wire(staging)), None, None)
        }
        Update::Delete { condition } => wire(Change::Delete(v1::Nothing {}), Some(condition), None),
        Update::Increment { amount, expiry } => wire(Change::Increment(amount), None, Some(expiry)),
        Update::Call { call, needs_space } => {
            wire(Change::Call(v1::Call { call, needs_space, interpreter: 0 }), None, None)
        }
        Update::InterpreterCall(Invocation { input, needs_space, interpreter }) => {
            wire(Change::Call(v1::Call { call: input, needs_space, interpreter }), None, None)
        }
    }
}

fn update_from_wire(wire: v1::Update) -> Result<Command, BadFrame> {
    let v1::Update { change, condition, expiry, anchor } = wire;
    let condition = || required(condition, "condition").map(condition_from_wire);
    let expiry = match expiry {
        None => Expiry::Ttl(None),
        Some(v1::update::Expiry::TtlMs(ttl_ms)) => Expiry::Ttl(Some(ttl_ms)),
        Some(v1::update::Expiry::ExpiresAt(at_ms)) => Expiry::At(at_ms),
    };
    let update = match required(change, "change")? {
        Change::Set(value) => Update::Set { condition: condition()?, value, expiry },
        Change::SetTyped(v1::TaggedValue { value, tag }) => {
            Update::SetTyped { condition: condition()?, value, tag: narrow(tag, "type")?, expiry }
        }
        Change::Transaction(transaction) => journal::update_from_wire(transaction)?,
        Change::Delete(_) => Update::Delete { condition: condition()? },
        Change::Increment(amount) => Update::Increment { amount, expiry },
        Change::Call(v1::Call { call, needs_space, interpreter }) => {
            Invocation { input: call, needs_space, interpreter }.into_call()
        }
    };
    let Some(v1::UpdateAnchor { storage_id, version }) = anchor else {
        return Ok(Command::Update(update));
    };
    let version = Timestamp::from_bits(version);
    Ok(Command::Anchored(update, Anchor { storage_id: KeyspaceId(storage_id), version }))
}

fn expiry_to_wire(expiry: Expiry) -> Option<v1::update::Expiry> {
    match expiry {
        Expiry::Ttl(ttl_ms) => ttl_ms.map(v1::update::Expiry::TtlMs),
        Expiry::At(at_ms) => Some(v1::update::Expiry::ExpiresAt(at_ms)),
    }
}

fn condition_to_wire(condition: Condition) -> v1::update::Condition {
    use v1::update::Condition as Wire;
    match condition {
        Condition::Always => Wire::Always(v1::Nothing {}),
        Condition::Absent => Wire::IfAbsent(v1::Nothing {}),
        Condition::Value(value) => Wire::IfValue(value),
        Condition::Version(version) => Wire::IfVersion(version),
        Condition::VersionIn(list) => Wire::IfVersionIn(v1::VersionList { versions: list.into() }),
        Condition::VersionNotIn(list) => {
            Wire::IfVersionNotIn(v1::VersionList { versions: list.into() })
        }
    }
}

fn condition_from_wire(condition: v1::update::Condition) -> Condition {
    use v1::update::Condition as Wire;
    match condition {
        Wire::Always(_) => Condition::Always,
        Wire::IfAbsent(_) => Condition::Absent,
        Wire::IfValue(value) => Condition::Value(value),
        Wire::IfVersion(version) => Condition::Version(version),
        Wire::IfVersionIn(list) => Condition::VersionIn(list.versions.into()),
        Wire::IfVersionNotIn(list) => Condition::VersionNotIn(list.versions.into()),
    }
}
