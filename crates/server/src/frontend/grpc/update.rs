//! Compare-and-set and increment in protobuf.

use kvorum_node::strong::{Condition, Expiry, Update, Updated};
use kvorum_node::{Failure, FailureKind, PAIR_BYTES_RANGE, Response};
use kvorum_wire::v1;
use v1::compare_and_set_request::{Change, Condition as WireCondition};
use v1::response::Result as Answer;

use super::convert::timeout;
use crate::api::data::ClientRequest;
use crate::codec::client::{attempt_from_wire, error_to_wire, invalid, replicas_to_wire};

/// The largest entry of any keyspace. A keyspace's own limit does not apply to an expected value,
/// which may have been stored before that limit was lowered.
const MAX_EXPECTED_BYTES: usize = *PAIR_BYTES_RANGE.end() as usize;

/// The size of the key, the expected value and the new value.
pub(super) fn bytes(request: &v1::CompareAndSetRequest) -> usize {
    let expected = match &request.condition {
        Some(WireCondition::IfValue(value)) => value.len(),
        _ => 0,
    };
    let new = if let Some(Change::Set(value)) = &request.change { value.len() } else { 0 };
    request.key.len() + expected + new
}

pub(super) fn comparison_from_wire(
    request: v1::CompareAndSetRequest,
) -> Result<ClientRequest, Failure> {
    let v1::CompareAndSetRequest { keyspace, key, ttl_ms, expires_at, timeout_ms, .. } = request;
    let condition = condition_from_wire(request.condition)?;
    let update = match request.change {
        Some(Change::Set(value)) => {
            let expiry = expires_at.map_or(Expiry::Ttl(ttl_ms), Expiry::At);
            Update::Set { condition, value, expiry }
        }
        Some(Change::Delete(true)) if ttl_ms.or(expires_at).is_some() => {
            return Err(invalid("a delete takes no `ttl_ms` or `expires_at`; omit them".into()));
        }
        Some(Change::Delete(true)) => Update::Delete { condition },
        Some(Change::Delete(false)) | None => {
            let why = "the compare-and-set has no change; give `set`, or `delete` as true";
            return Err(invalid(why.into()));
        }
    };
    let attempt = request.attempt.map(attempt_from_wire);
    Ok(ClientRequest::update(keyspace, timeout(timeout_ms), key, update, attempt))
}

fn condition_from_wire(condition: Option<WireCondition>) -> Result<Condition, Failure> {
    match condition {
        Some(WireCondition::IfValue(value)) if value.len() > MAX_EXPECTED_BYTES => {
            Err(invalid(format!(
                "the expected value has {} bytes; no value has more than {MAX_EXPECTED_BYTES}",
                value.len()
            )))
        }
        Some(WireCondition::IfValue(value)) => Ok(Condition::Value(value)),
        Some(WireCondition::IfAbsent(true)) => Ok(Condition::Absent),
        Some(WireCondition::IfVersion(version)) => Ok(Condition::Version(version)),
        Some(WireCondition::IfAbsent(false)) | None => Err(invalid(
            "the compare-and-set has no condition; give `if_value`, `if_version`, or `if_absent` \
             as true"
                .into(),
        )),
    }
}

pub(super) fn increment_from_wire(request: v1::IncrementRequest) -> ClientRequest {
    let v1::IncrementRequest { keyspace, key, amount, ttl_ms, timeout_ms, attempt, .. } = request;
    let update = Update::Increment { amount: amount.unwrap_or(1), expiry: Expiry::Ttl(ttl_ms) };
    let attempt = attempt.map(attempt_from_wire);
    ClientRequest::update(keyspace, timeout(timeout_ms), key, update, attempt)
}

pub(super) fn comparison_to_wire(response: Response) -> Answer {
    match Updated::from_response(response) {
        Ok(updated) => Answer::CompareAndSet(v1::CompareAndSetResponse {
            applied: Some(updated.is_applied),
            version: updated.version,
            current: updated.current,
            expires_at: updated.expires_at_ms,
            replicas: Some(replicas_to_wire(updated.replicas)),
        }),
        Err(failure) => Answer::Error(error_to_wire(failure)),
    }
}

pub(super) fn increment_to_wire(response: Response) -> Answer {
    let incremented = Updated::from_response(response).and_then(|updated| {
        // The receipt of another kind of update has no sum.
        let why = "the attempt id belongs to another operation; use a new id for each";
        let sum = str::from_utf8(&updated.output).ok().and_then(|text| text.parse().ok());
        Ok(v1::IncrementResponse {
            value: Some(sum.ok_or_else(|| Failure::new(FailureKind::Invalid, why))?),
            version: updated.version,
            expires_at: updated.expires_at_ms,
            replicas: Some(replicas_to_wire(updated.replicas)),
        })
    });
    incremented.map_or_else(|failure| Answer::Error(error_to_wire(failure)), Answer::Increment)
}
