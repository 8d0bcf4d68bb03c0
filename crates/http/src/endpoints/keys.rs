//! Requests for the one key in the path.

use http::StatusCode;
use http::header::ETAG;
use kvorum_frontend::RequestKind;
use kvorum_node::strong::{Expiry, Update};
use serde_json::json;

use super::call::{Call, Write};
use super::json::{Entry, context_text, with_key};
use crate::error::{ApiError, Code};
use crate::request::parameters::version_of_etag;
use crate::response::Answer;
use crate::routes::parameter::{AMOUNT, CONTEXT, IF_CHANGED};

pub(crate) const EXPIRES_AT: &str = "kvorum-expires-at";
pub(crate) const SLOPPY_QUORUM: &str = "kvorum-sloppy";

pub(crate) async fn get(call: &Call<'_>) -> Result<Answer, ApiError> {
    let got = call.get(call.key.clone(), call.read_level).await?;
    let context = context_text(&got.context);
    let version = got.values.first().and_then(|found| found.version);
    let answer = match &got.values[..] {
        [] => {
            let why = format!("the keyspace `{}` has no such key", call.keyspace);
            ApiError::new(&Code::NOT_FOUND, why).into()
        }
        _ if is_unchanged(call, version) => Answer::empty(StatusCode::NOT_MODIFIED),
        [only] if only.is_string() => match only.expires_at_ms {
            Some(at_ms) => Answer::value(only.value.clone()).header(EXPIRES_AT, at_ms),
            None => Answer::value(only.value.clone()),
        },
        [collection] => Answer::json(StatusCode::OK, collection),
        _ => {
            let siblings =
                Entry { key: call.key.clone(), values: Some(got.values), context: context.clone() };
            Answer::json(StatusCode::MULTIPLE_CHOICES, &siblings)
        }
    };
    let answer = with_etag(answer, version);
    Ok(match context {
        Some(context) => answer.header(CONTEXT.name, context),
        None => answer,
    })
}

pub(crate) async fn put(call: &Call<'_>) -> Result<Answer, ApiError> {
    let write = write_of(call)?;
    let value = call.body.clone();
    if let Some(condition) = call.parameters.condition()? {
        let update = Update::Set { condition, value, expiry: Expiry::Ttl(write.ttl_ms) };
        return Box::pin(write_if(call, write, update)).await;
    }
    let version = call.put(write, value).await?;
    Ok(with_etag(Answer::empty(StatusCode::NO_CONTENT), version))
}

pub(crate) async fn delete(call: &Call<'_>) -> Result<Answer, ApiError> {
    let write = write_of(call)?;
    if let Some(condition) = call.parameters.condition()? {
        return write_if(call, write, Update::Delete { condition }).await;
    }
    call.delete(write).await?;
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

pub(crate) async fn increment(call: &Call<'_>) -> Result<Answer, ApiError> {
    let amount = call.parameters.parsed(&AMOUNT)?.unwrap_or(1);
    let counter = call.increment(write_of(call)?, amount).await?;
    let fields = json!({"value": counter.value, "version": counter.version.to_string()});
    Ok(Answer::json(StatusCode::OK, &with_key(&call.key, fields)))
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

fn is_unchanged(call: &Call<'_>, version: Option<u64>) -> bool {
    let Some(tags) = call.parameters.get(&IF_CHANGED) else { return false };
    let tags = String::from_utf8_lossy(tags);
    tags == "*" || tags.split(',').filter_map(version_of_etag).any(|known| Some(known) == version)
}

fn with_etag(answer: Answer, version: Option<u64>) -> Answer {
    match version {
        Some(version) => answer.header(ETAG, format_args!("\"{version}\"")),
        None => answer,
    }
}
