//! Requests for the one key in the path.

use http::StatusCode;
use http::header::ETAG;
use kvorum_frontend::RequestKind;
use kvorum_node::strong::{Expiry, Update};

use super::call::{Call, Write};
use super::json::{Entry, Found, context_text, with_key};
use crate::error::{ApiError, Code};
use crate::request::conditions::{Preconditions, Verdict};
use crate::response::Answer;
use crate::routes::parameter::{AMOUNT, CONTEXT};

pub(crate) const EXPIRES_AT: &str = "kvorum-expires-at";
pub(crate) const SLOPPY_QUORUM: &str = "kvorum-sloppy";

pub(crate) async fn get(call: &Call<'_>) -> Result<Answer, ApiError> {
    let preconditions = Preconditions::parse(&call.parameters)?;
    let got = call.get(call.key.clone(), call.read_level).await?;
    let context = context_text(&got.context);
    let version = got.values.first().and_then(|found| found.version);
    // Preconditions apply only where the status would be 200 (RFC 9110, section 13.2.1).
    let answer = match &got.values[..] {
        [] => {
            let why = format!("the keyspace `{}` has no such key", call.keyspace);
            ApiError::new(&Code::NOT_FOUND, why).into()
        }
        // A put that a proxy has repeated leaves equal siblings, which need no merge.
        [newest, older @ ..] if older.iter().all(|sibling| sibling.value == newest.value) => {
            match preconditions.for_read(version) {
                Verdict::Send => value_answer(newest),
                Verdict::NotModified => Answer::not_modified(),
                Verdict::Failed => {
                    let why = "the value has none of the ETags in If-Match; read it without that";
                    ApiError::new(&Code::CONDITION_FAILED, why).into()
                }
            }
        }
        _ => {
            let siblings =
                Entry { key: call.key.clone(), values: Some(got.values), context: context.clone() };
            Answer::json(StatusCode::MULTIPLE_CHOICES, &siblings)
        }
    };
    Ok(with_context(with_etag(answer, version), context))
}

pub(crate) async fn put(call: &Call<'_>) -> Result<Answer, ApiError> {
    let write = write_of(call)?;
    let value = call.body.clone();
    if let Some(condition) = Preconditions::parse(&call.parameters)?.for_write() {
        let update = Update::Set { condition, value, expiry: Expiry::Ttl(write.ttl_ms) };
        return Box::pin(write_if(call, write, update)).await;
    }
    let stored = call.put(write, value).await?;
    let answer = with_etag(Answer::empty(StatusCode::NO_CONTENT), stored.version);
    Ok(with_context(answer, context_text(&stored.context)))
}

pub(crate) async fn delete(call: &Call<'_>) -> Result<Answer, ApiError> {
    let write = write_of(call)?;
    if let Some(condition) = Preconditions::parse(&call.parameters)?.for_write() {
        return write_if(call, write, Update::Delete { condition }).await;
    }
    call.delete(write).await?;
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

pub(crate) async fn increment(call: &Call<'_>) -> Result<Answer, ApiError> {
    let amount = call.parameters.parse_with(&AMOUNT, kvorum_json::parse_integer)?.unwrap_or(1);
    let counter = call.increment(write_of(call)?, amount).await?;
    Ok(Answer::json(StatusCode::OK, &with_key(&call.key, counter.to_json())))
}

async fn write_if(call: &Call<'_>, write: Write, update: Update) -> Result<Answer, ApiError> {
    let is_delete = matches!(update, Update::Delete { .. });
    let updated = call.update(RequestKind::CompareAndSet, write, update).await?;
    if updated.is_applied {
        let version = if is_delete { None } else { Some(updated.version) };
        return Ok(with_etag(Answer::empty(StatusCode::NO_CONTENT), version));
    }
    if updated.version == 0 {
        let why = "nothing was written, because the key does not exist";
        return Err(ApiError::new(&Code::CONDITION_FAILED, why));
    }
    let why =
        format!("nothing was written: the key has version {}; read it again", updated.version);
    Ok(with_etag(ApiError::new(&Code::CONDITION_FAILED, why).into(), Some(updated.version)))
}

fn write_of(call: &Call<'_>) -> Result<Write, ApiError> {
    Ok(Write {
        index: 0,
        key: call.key.clone(),
        ttl_ms: call.parameters.ttl_ms()?,
        context: call.parameters.context()?,
    })
}

fn value_answer(found: &Found) -> Answer {
    if !found.is_string() {
        return Answer::json(StatusCode::OK, found);
    }
    match found.expires_at_ms {
        Some(at_ms) => Answer::value(found.value.clone()).header(EXPIRES_AT, at_ms),
        None => Answer::value(found.value.clone()),
    }
}

fn with_context(answer: Answer, context: Option<String>) -> Answer {
    match context {
        Some(context) => answer.header(CONTEXT.name, context),
        None => answer,
    }
}

fn with_etag(answer: Answer, version: Option<u64>) -> Answer {
    match version {
        Some(version) => answer.header(ETAG, format_args!("\"{version}\"")),
        None => answer,
    }
}
