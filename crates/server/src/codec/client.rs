//! The protobuf messages that the client protocol and the peer protocol share.

use std::num::NonZeroU8;

use kvorum_node::{ActorId, Attempt, Consistency, Copied, Failure, FailureKind, Operation};
use kvorum_quorum::Level;
use kvorum_wire::internal::v1;

use crate::codec::error_text;

/// Decodes a get, ignoring its keyspace and timeout.
pub(crate) fn get_from_wire(get: v1::GetRequest) -> Result<Operation, Failure> {
    let consistency = consistency_from_wire(get.consistency)?;
    Ok(Operation::Get { key: get.key, level: level_from_wire(get.level)?, consistency })
}

/// Decodes a put, ignoring its keyspace and timeout.
pub(crate) fn put_from_wire(put: v1::PutRequest) -> Result<Operation, Failure> {
    let (level, consistency) =
        (level_from_wire(put.level)?, consistency_from_wire(put.consistency)?);
    let attempt = put.attempt.map(attempt_from_wire);
    let v1::PutRequest { key, value, ttl_ms, expires_at: expires_at_ms, context, copy, .. } = put;
    let copy = copy.map(|v1::Copied { number, at: at_ms }| Copied { number, at_ms });
    Ok(Operation::Put {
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
pub(crate) fn delete_from_wire(delete: v1::DeleteRequest) -> Result<Operation, Failure> {
    let (level, consistency) =
        (level_from_wire(delete.level)?, consistency_from_wire(delete.consistency)?);
    let v1::DeleteRequest { key, context, .. } = delete;
    Ok(Operation::Delete {
        key,
        level,
        consistency,
        attempt: delete.attempt.map(attempt_from_wire),
        context,
    })
}

pub(crate) fn attempt_from_wire(attempt: v1::Attempt) -> Attempt {
    let v1::Attempt { id, retried_after_ms, first_asked, .. } = attempt;
    Attempt { id, retried_after_ms, first_asked: first_asked.map(ActorId) }
}

pub(crate) fn attempt_to_wire(attempt: Attempt) -> v1::Attempt {
    let Attempt { id, retried_after_ms, first_asked } = attempt;
    v1::Attempt {
        id,
        retried_after_ms,
        first_asked: first_asked.map(|process| process.0),
        anchor: None,
    }
}

pub(crate) fn consistency_from_wire(consistency: i32) -> Result<Option<Consistency>, Failure> {
    match v1::Consistency::try_from(consistency) {
        Ok(v1::Consistency::Unspecified) => Ok(None),
        Ok(v1::Consistency::Sloppy) => Ok(Some(Consistency::Sloppy)),
        Ok(v1::Consistency::Strict) => Ok(Some(Consistency::Strict)),
        Err(_) => Err(invalid(format!("unknown consistency {consistency}; use sloppy or strict"))),
    }
}

pub(crate) fn consistency_to_wire(consistency: Option<Consistency>) -> i32 {
    let consistency = match consistency {
        None => v1::Consistency::Unspecified,
        Some(Consistency::Sloppy) => v1::Consistency::Sloppy,
        Some(Consistency::Strict) => v1::Consistency::Strict,
    };
    consistency.into()
}

pub(crate) fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::Invalid, message)
}

pub(crate) fn level_from_wire(level: Option<v1::Level>) -> Result<Option<Level>, Failure> {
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

pub(crate) fn level_to_wire(level: Level) -> v1::Level {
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

pub(crate) fn replicas_to_wire(replicas: kvorum_node::Replicas) -> v1::Replicas {
    v1::Replicas {
        wanted: replicas.wanted.into(),
        answered: replicas.answered.into(),
        agreed: replicas.agreed.into(),
        sloppy: replicas.sloppy,
    }
}

pub(crate) fn replicas_from_wire(replicas: Option<v1::Replicas>) -> kvorum_node::Replicas {
    let replicas = replicas.unwrap_or_default();
    let count = |n: u32| u8::try_from(n).unwrap_or(u8::MAX);
    kvorum_node::Replicas {
        wanted: count(replicas.wanted),
        answered: count(replicas.answered),
        agreed: count(replicas.agreed),
        sloppy: replicas.sloppy,
    }
}

pub(crate) fn error_to_wire(failure: Failure) -> v1::Error {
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
    let message = error_text::bounded(failure.message);
    v1::Error { kind: kind.into(), message, ..Default::default() }
}

pub(crate) fn error_from_wire(error: v1::Error) -> Failure {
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
    Failure::new(kind, error.message)
}
