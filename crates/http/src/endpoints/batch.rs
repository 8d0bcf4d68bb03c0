//! Batches: independent operations, of which those on the same key run in order.

use futures_util::future::join_all;
use http::StatusCode;
use kvorum_cluster::millis;
use kvorum_json::{Action, Operation};
use serde::Serialize;
use serde_json::{Value, json};

use super::call::{Call, Write};
use super::json::{Entry, context_text, with_key};
use crate::error::{ApiError, Code};
use crate::request::body::json_text;
use crate::request::parameters::{parse_context, parse_ttl};
use crate::response::Answer;

/// The most operations that run at a time.
const MAX_WAVE: usize = 64;
/// No get starts once the values have reached this size.
const MAX_RESULTS_BYTES: usize = 4 << 20;

#[derive(Default, Serialize)]
struct Results {
    /// The number of results that are errors.
    failed: usize,
    results: Vec<Outcome>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Outcome {
    Read(Entry),
    Other(Value),
}

pub(crate) async fn run(call: &Call<'_>) -> Result<Answer, ApiError> {
    let operations =
        kvorum_json::parse_batch(json_text(&call.body)?, parse_ttl).map_err(ApiError::invalid)?;
    let max_gets = (MAX_RESULTS_BYTES / call.principal.max_pair_bytes(&call.keyspace)).max(1);
    let mut results = Results::default();
    let mut worst_error = None;
    let mut bytes = 0;
    while results.results.len() < operations.len() {
        let start = results.results.len();
        let wave = next_wave(&operations[start..], max_gets);
        let is_full = bytes >= MAX_RESULTS_BYTES;
        let running = (start..).zip(wave).map(|(index, operation)| async move {
            if is_full && operation.action == Action::Get {
                let why = "the response to this batch is full; request this key in another batch";
                return Err(ApiError::new(&Code::OVERLOADED, why));
            }
            run_one(call, index, operation).await
        });
        for (operation, outcome) in wave.iter().zip(join_all(running).await) {
            let outcome = outcome.unwrap_or_else(|error| {
                results.failed += 1;
                let fields = with_key(&operation.key, error.to_json());
                // The error of the whole batch must not hide that a part may have been applied.
                if worst_error.is_none() || *error.code == Code::INDETERMINATE {
                    worst_error = Some(error);
                }
                Outcome::Other(fields)
            });
            if let Outcome::Read(entry) = &outcome {
                bytes += entry.bytes();
            }
            results.results.push(outcome);
        }
    }
    // A mistyped keyspace or a missing right must not look like a success.
    match worst_error {
        Some(error) if results.failed == operations.len() => Err(error),
        _ => Ok(Answer::json(StatusCode::OK, &results)),
    }
}

/// The operations at the front that can run together: they have different keys, and even their
/// largest values would fit into a response.
fn next_wave(waiting: &[Operation], max_gets: usize) -> &[Operation] {
    let mut gets = 0;
    for (index, operation) in waiting.iter().enumerate() {
        if operation.action == Action::Get {
            gets += 1;
        }
        let wave = &waiting[..index];
        if index == MAX_WAVE
            || gets > max_gets
            || wave.iter().any(|earlier| earlier.key == operation.key)
        {
            return wave;
        }
    }
    waiting
}

async fn run_one(
    call: &Call<'_>,
    index: usize,
    operation: &Operation,
) -> Result<Outcome, ApiError> {
    let key = &operation.key;
    let context = operation.context.as_deref().map(parse_context).transpose();
    let context = context.map_err(|why| ApiError::invalid(format!("invalid `context`: {why}")))?;
    let write = Write {
        index,
        key: key.clone(),
        ttl_ms: operation.ttl.map(millis),
        context: context.unwrap_or_default(),
    };
    let fields = match &operation.action {
        Action::Get => {
            let got = call.get(key.clone(), call.read_level).await?;
            let context = context_text(&got.context);
            return Ok(Outcome::Read(Entry {
                key: key.clone(),
                values: Some(got.values),
                context,
            }));
        }
        Action::Put(value) => {
            let stored = call.put(write, value.clone()).await?;
            let mut fields = json!({"stored": true});
            if let Some(version) = stored.version {
                fields["version"] = version.to_string().into();
            }
            if let Some(context) = context_text(&stored.context) {
                fields["context"] = context.into();
            }
            fields
        }
        Action::Delete => {
            call.delete(write).await?;
            json!({"deleted": true})
        }
        Action::Increment(amount) => call.increment(write, *amount).await?.to_json(),
    };
    Ok(Outcome::Other(with_key(key, fields)))
}
