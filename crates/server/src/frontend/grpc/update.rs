//! Compare-and-set, staged pages and increment in protobuf.

use bytes::Bytes;
use kvorum_cluster::PAIR_BYTES_RANGE;
use kvorum_frontend::ApiRequest;
use kvorum_journal::Extent;
use kvorum_node::strong::{Condition, Expiry, MAX_TRANSACTION_BYTES, ROOT_TAG, Staging, Update};
use kvorum_node::{ClientOperation, ClientResponse, FailureKind, RequestError};
use kvorum_redis::paged::StringRoot;
use kvorum_redis::{Kind, collections};
use kvorum_wire::v1;
use v1::compare_and_set_request::{Change, Condition as WireCondition};
use v1::response::Result as Answer;

use super::convert::timeout;
use crate::codec::client::{attempt_from_wire, error_to_wire, invalid, replicas_to_wire};

/// The largest entry of any keyspace. A keyspace's own limit does not apply to an expected value,
/// which may have been stored before that limit was lowered.
const MAX_EXPECTED_BYTES: usize = *PAIR_BYTES_RANGE.end() as usize;
/// The id and the count with which a root starts.
const EXTENT_BYTES: usize = 20;

/// The size of the key, the expected value and the new value.
pub(super) fn bytes(request: &v1::CompareAndSetRequest) -> usize {
    let expected = match &request.condition {
        Some(WireCondition::IfValue(value)) => value.len(),
        _ => 0,
    };
    let new = match &request.change {
        Some(Change::Set(value) | Change::SetTyped(v1::TypedValue { value, .. })) => value.len(),
        Some(Change::Stage(staged)) => {
            staged.pages.iter().map(|page| size_of::<Bytes>() + page.len()).sum()
        }
        _ => 0,
    };
    request.key.len() + expected + new
}

/// Whether the comparison can fail, so that its response carries the current value.
pub(super) fn is_conditional(request: &v1::CompareAndSetRequest) -> bool {
    !matches!(request.condition, Some(WireCondition::Always(_)))
}

pub(super) fn comparison_from_wire(
    request: v1::CompareAndSetRequest,
) -> Result<ApiRequest, RequestError> {
    let v1::CompareAndSetRequest { keyspace, key, ttl_ms, expires_at, timeout_ms, .. } = request;
    let condition = condition_from_wire(request.condition)?;
    let expiry = expires_at.map_or(Expiry::Ttl(ttl_ms), Expiry::At);
    let attempt = request.attempt.map(attempt_from_wire);
    let update = match request.change {
        Some(Change::Set(value)) => Update::Set { condition, value, expiry },
        Some(Change::SetTyped(typed)) => match checked_kind(&typed)? {
            Kind::String if typed.value_type < ROOT_TAG.into() => {
                Update::Set { condition, value: typed.value, expiry }
            }
            _ => {
                let tag = typed.value_type as u8;
                Update::SetTyped { condition, value: typed.value, tag, expiry }
            }
        },
        Some(Change::Stage(staged)) => {
            if !matches!(condition, Condition::Always) || ttl_ms.or(expires_at).is_some() {
                return Err(invalid("`stage` needs the condition `always`, and no expiry".into()));
            }
            let operation = ClientOperation::stage(key, staging_from_wire(staged)?, attempt);
            let mut decoded = ApiRequest::new(keyspace, timeout(timeout_ms), operation);
            decoded.needs_journals = true;
            return Ok(decoded);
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
    let needs_journals =
        matches!(update, Update::SetTyped { tag, .. } if tag >= Kind::Stream.tag());
    let mut decoded = ApiRequest::update(keyspace, timeout(timeout_ms), key, update, attempt);
    decoded.needs_journals = needs_journals;
    Ok(decoded)
}

fn staging_from_wire(staged: v1::StagedPages) -> Result<Staging, RequestError> {
    let Ok(id) = <[u8; 16]>::try_from(&staged.id[..]) else {
        return Err(invalid("the id of staged pages must be 16 random bytes".into()));
    };
    if staged.pages.iter().map(Bytes::len).sum::<usize>() > MAX_TRANSACTION_BYTES {
        return Err(invalid("the staged pages exceed 2 MiB; send fewer at a time".into()));
    }
    let staging = Staging {
        staged: Extent::new(u128::from_be_bytes(id), staged.first),
        pages: staged.pages,
        ..Staging::default()
    };
    Ok(staging)
}

/// Checks that a value is what its type says, because the Redis commands rely on that.
/// They check roots and pages themselves.
fn checked_kind(typed: &v1::TypedValue) -> Result<Kind, RequestError> {
    let v1::TypedValue { value_type, value } = typed;
    let tag = u8::try_from(*value_type).ok();
    let kind = tag.and_then(|tag| Kind::from_tag(tag & !ROOT_TAG)).ok_or_else(|| {
        invalid(format!("this node does not know the value type {value_type}; upgrade all nodes"))
    })?;
    if matches!(tag, Some(ROOT_TAG..)) {
        if value.len() <= EXTENT_BYTES || kind == Kind::String && !is_string_root(value) {
            return Err(invalid("the value is not a root; pass one that a scan returned".into()));
        }
        return Ok(kind);
    }
    let name = kind.name();
    if kind != Kind::String && value.is_empty() {
        return Err(invalid(format!("an empty {name} cannot be stored; delete the key instead")));
    }
    collections::validate(kind, value).map_err(|error| {
        invalid(format!(
            "the value is not an encoded {name}: {error}; pass the bytes that a get returned"
        ))
    })?;
    Ok(kind)
}

fn is_string_root(value: &Bytes) -> bool {
    let pages = value[..EXTENT_BYTES].last_chunk().map_or(0, |count| u32::from_be_bytes(*count));
    StringRoot::decode(value.slice(EXTENT_BYTES..), pages).is_some()
}

fn condition_from_wire(condition: Option<WireCondition>) -> Result<Condition, RequestError> {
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
        Some(WireCondition::Always(true)) => Ok(Condition::Always),
        Some(WireCondition::IfAbsent(false) | WireCondition::Always(false)) | None => Err(invalid(
            "the compare-and-set has no condition; give `if_value`, `if_version`, or `if_absent` \
             as true"
                .into(),
        )),
    }
}

pub(super) fn increment_from_wire(request: v1::IncrementRequest) -> ApiRequest {
    let v1::IncrementRequest { keyspace, key, amount, ttl_ms, timeout_ms, attempt, .. } = request;
    let update = Update::Increment { amount: amount.unwrap_or(1), expiry: Expiry::Ttl(ttl_ms) };
    let attempt = attempt.map(attempt_from_wire);
    ApiRequest::update(keyspace, timeout(timeout_ms), key, update, attempt)
}

pub(super) fn comparison_to_wire(response: ClientResponse) -> Answer {
    let current_type = response.record().map_or(0, |record| record.tag().into());
    match response.into_updated() {
        Ok(updated) => Answer::CompareAndSet(v1::CompareAndSetResponse {
            applied: Some(updated.is_applied),
            version: updated.version,
            current_type: if updated.current.is_some() { current_type } else { 0 },
            current: updated.current,
            expires_at: updated.expires_at_ms,
            replicas: Some(replicas_to_wire(updated.replicas)),
        }),
        Err(failure) => Answer::Error(error_to_wire(failure)),
    }
}

pub(super) fn increment_to_wire(response: ClientResponse) -> Answer {
    let incremented = response.into_updated().and_then(|updated| {
        // The receipt of another kind of update has no sum.
        let why = "the attempt id belongs to another operation; use a new id for each";
        let sum = str::from_utf8(&updated.output).ok().and_then(|text| text.parse().ok());
        Ok(v1::IncrementResponse {
            value: Some(sum.ok_or_else(|| RequestError::new(FailureKind::Invalid, why))?),
            version: updated.version,
            expires_at: updated.expires_at_ms,
            replicas: Some(replicas_to_wire(updated.replicas)),
        })
    });
    incremented.map_or_else(|failure| Answer::Error(error_to_wire(failure)), Answer::Increment)
}

#[cfg(test)]
mod tests {
    use kvorum_redis::collections::Collection;

    use super::*;

    #[test]
    fn the_numbers_of_value_types_are_the_stored_tags() {
        use v1::ValueType::{Hash, List, Set, SortedSet, Stream, String};
        let kinds =
            [Kind::String, Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet, Kind::Stream];
        let numbers = [String, Hash, List, Set, SortedSet, Stream].map(i32::from);
        assert_eq!(kinds.map(|kind| i32::from(kind.tag())), numbers);
        assert_eq!(v1::ValueType::Root as u8, ROOT_TAG);
    }

    #[test]
    fn a_typed_value_must_be_what_its_type_says() {
        let list = Collection::List(vec!["one".into()]).encode().unwrap();
        let check = |value_type, value| {
            checked_kind(&v1::TypedValue { value_type, value }).map_err(|it| it.message)
        };
        assert_eq!(check(2, list.clone()), Ok(Kind::List));
        assert_eq!(check(0, "".into()), Ok(Kind::String));
        for (value_type, value, why) in [
            (2, list.slice(..list.len() - 1), "not an encoded list"),
            (1, list.clone(), "not an encoded hash"),
            (3, "".into(), "an empty set"),
            (128, vec![0; 30].into(), "not a root"),
            (128 + 2, vec![0; 19].into(), "not a root"),
            (256 + 2, list, "value type 258"),
        ] {
            let message = check(value_type, value).unwrap_err();
            assert!(message.contains(why), "{message}");
        }
    }
}
