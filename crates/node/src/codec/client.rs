//! The protobuf messages that the client protocol and the peer protocol share.

use std::num::NonZeroU8;

use kvorum_cluster::Consistency;
use kvorum_quorum::Level;
use kvorum_record::ActorId;
use kvorum_wire::v1;

use super::error_text;
use crate::{Attempt, Cause, ClientOperation, Copied, FailureKind, Replicas, RequestError};

/// Decodes a get, ignoring its keyspace and timeout.
pub fn get_from_wire(get: v1::GetRequest) -> Result<ClientOperation, RequestError> {
    let consistency = consistency_from_wire(get.consistency)?;
    Ok(ClientOperation::Get { key: get.key, level: level_from_wire(get.level)?, consistency })
}

/// Decodes a put, ignoring its keyspace and timeout.
pub fn put_from_wire(put: v1::PutRequest) -> Result<ClientOperation, RequestError> {
    let level = level_from_wire(put.level)?;
    let consistency = consistency_from_wire(put.consistency)?;
    let attempt = put.attempt.map(attempt_from_wire);
    let v1::PutRequest { key, value, ttl_ms, expires_at: expires_at_ms, context, copy, .. } = put;
    let copy = copy.map(|v1::Copied { number, at: at_ms }| Copied { number, at_ms });
    Ok(ClientOperation::Put {
        key,
        value,
        ttl_ms,
        expires_at_ms,
        level,
        consistency,
        attempt,
        context,
        copy,
    })
}

/// Decodes a delete, ignoring its keyspace and timeout.
pub fn delete_from_wire(delete: v1::DeleteRequest) -> Result<ClientOperation, RequestError> {
    let level = level_from_wire(delete.level)?;
    let consistency = consistency_from_wire(delete.consistency)?;
    let v1::DeleteRequest { key, context, .. } = delete;
    Ok(ClientOperation::Delete {
        key,
        level,
        consistency,
        attempt: delete.attempt.map(attempt_from_wire),
        context,
    })
}

pub fn attempt_from_wire(attempt: v1::Attempt) -> Attempt {
    let v1::Attempt { id, retried_after_ms, first_asked, .. } = attempt;
    Attempt { id, retried_after_ms, first_asked: first_asked.map(ActorId) }
}

pub(super) fn attempt_to_wire(attempt: Attempt) -> v1::Attempt {
    let Attempt { id, retried_after_ms, first_asked } = attempt;
    v1::Attempt {
        id,
        retried_after_ms,
        first_asked: first_asked.map(|process| process.0),
        anchor: None,
    }
}

pub fn consistency_from_wire(consistency: i32) -> Result<Option<Consistency>, RequestError> {
    match v1::Consistency::try_from(consistency) {
        Ok(v1::Consistency::Unspecified) => Ok(None),
        Ok(v1::Consistency::Sloppy) => Ok(Some(Consistency::Sloppy)),
        Ok(v1::Consistency::Strict) => Ok(Some(Consistency::Strict)),
        Err(_) => Err(invalid(format!("unknown consistency {consistency}; use sloppy or strict"))),
    }
}

pub fn consistency_to_wire(consistency: Option<Consistency>) -> i32 {
    let consistency = match consistency {
        None => v1::Consistency::Unspecified,
        Some(Consistency::Sloppy) => v1::Consistency::Sloppy,
        Some(Consistency::Strict) => v1::Consistency::Strict,
    };
    consistency.into()
}

pub fn invalid(message: String) -> RequestError {
    RequestError::new(FailureKind::Invalid, message)
}

pub fn level_from_wire(level: Option<v1::Level>) -> Result<Option<Level>, RequestError> {
    use v1::level::{Level as Wire, Name};
    let Some(level) = level.and_then(|level| level.level) else { return Ok(None) };
    let bad = |what: &dyn std::fmt::Display| {
        invalid(format!(
            "invalid consistency level {what}; use one, two, three, quorum, all, local_quorum, \
             each_quorum or a number from 1 to 64"
        ))
    };
    let level = match level {
        Wire::Number(number) => {
            let number =
                u8::try_from(number).ok().filter(|number| *number <= 64).and_then(NonZeroU8::new);
            Level::Number(number.ok_or_else(|| bad(&"(number out of range)"))?)
        }
        Wire::Name(name) => match Name::try_from(name) {
            Ok(Name::One) => Level::One,
            Ok(Name::Two) => Level::Two,
            Ok(Name::Three) => Level::Three,
            Ok(Name::Quorum) => Level::Quorum,
            Ok(Name::All) => Level::All,
            Ok(Name::LocalQuorum) => Level::LocalQuorum,
            Ok(Name::EachQuorum) => Level::EachQuorum,
            Ok(Name::Unspecified) => return Ok(None),
            Err(_) => return Err(bad(&name)),
        },
    };
    Ok(Some(level))
}

pub fn level_to_wire(level: Level) -> v1::Level {
    use v1::level::{Level as Wire, Name};
    let name = match level {
        Level::One => Name::One,
        Level::Two => Name::Two,
        Level::Three => Name::Three,
        Level::Quorum => Name::Quorum,
        Level::All => Name::All,
        Level::LocalQuorum => Name::LocalQuorum,
        Level::EachQuorum => Name::EachQuorum,
        Level::Number(number) => {
            return v1::Level { level: Some(Wire::Number(number.get().into())) };
        }
    };
    v1::Level { level: Some(Wire::Name(name.into())) }
}

pub fn replicas_to_wire(replicas: Replicas) -> v1::Replicas {
    v1::Replicas {
        wanted: replicas.wanted.into(),
        answered: replicas.answered.into(),
        agreed: replicas.agreed.into(),
        sloppy: replicas.sloppy,
    }
}

pub(super) fn replicas_from_wire(replicas: Option<v1::Replicas>) -> Replicas {
    let replicas = replicas.unwrap_or_default();
    let count = |n: u32| u8::try_from(n).unwrap_or(u8::MAX);
    Replicas {
        wanted: count(replicas.wanted),
        answered: count(replicas.answered),
        agreed: count(replicas.agreed),
        sloppy: replicas.sloppy,
    }
}

pub fn error_to_wire(failure: RequestError) -> v1::Error {
    use v1::error::Kind;
    let kind = match failure.kind {
        FailureKind::Invalid => Kind::Invalid,
        FailureKind::Rejected => Kind::Rejected,
        FailureKind::Overloaded => Kind::Overloaded,
        FailureKind::Indeterminate => Kind::Indeterminate,
        FailureKind::TimedOut => Kind::TimedOut,
        FailureKind::DataLoss => Kind::DataLoss,
        FailureKind::Precondition => Kind::Precondition,
    };
    let cause = match failure.cause {
        None => v1::Cause::Unspecified,
        Some(Cause::DiskFull) => v1::Cause::DiskFull,
        Some(Cause::WrongMode) => v1::Cause::WrongMode,
        Some(Cause::NotAnInteger) => v1::Cause::NotAnInteger,
        Some(Cause::Overflow) => v1::Cause::Overflow,
        Some(Cause::NeedsContext) => v1::Cause::NeedsContext,
        Some(Cause::KeyspaceFull) => v1::Cause::KeyspaceFull,
    };
    let message = error_text::bounded(failure.message);
    v1::Error { kind: kind.into(), message, cause: cause.into(), ..Default::default() }
}

pub(super) fn error_from_wire(error: v1::Error) -> RequestError {
    use v1::error::Kind;
    let kind = match error.kind() {
        Kind::Invalid => FailureKind::Invalid,
        Kind::Rejected => FailureKind::Rejected,
        Kind::Overloaded => FailureKind::Overloaded,
        Kind::TimedOut => FailureKind::TimedOut,
        Kind::DataLoss => FailureKind::DataLoss,
        Kind::Precondition => FailureKind::Precondition,
        // An unknown kind comes from a newer peer. Indeterminate is the only safe interpretation.
        Kind::Indeterminate | Kind::Unspecified => FailureKind::Indeterminate,
    };
    let cause = match error.cause() {
        v1::Cause::Unspecified => None,
        v1::Cause::DiskFull => Some(Cause::DiskFull),
        v1::Cause::WrongMode => Some(Cause::WrongMode),
        v1::Cause::NotAnInteger => Some(Cause::NotAnInteger),
        v1::Cause::Overflow => Some(Cause::Overflow),
        v1::Cause::NeedsContext => Some(Cause::NeedsContext),
        v1::Cause::KeyspaceFull => Some(Cause::KeyspaceFull),
    };
    RequestError { kind, message: error.message, cause }
}
