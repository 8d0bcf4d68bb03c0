//! Transactions, in the JSON of `kvctl txn`.

use http::StatusCode;
use kvorum_cluster::millis;
use kvorum_frontend::watch::WatchCursor;
use kvorum_frontend::{ApiRequest, RequestKind};
use kvorum_json::{Action, Condition, Operation, Test};
use kvorum_node::strong::{self, Step, Transaction};
use serde_json::{Value, json};

use super::call::Call;
use super::json::{cursor_text, journal_row, replicas};
use crate::error::ApiError;
use crate::request::body::json_text;
use crate::request::parameters::parse_ttl;
use crate::response::Answer;

pub(crate) async fn run(call: &Call<'_>) -> Result<Answer, ApiError> {
    let parsed = kvorum_json::parse_transaction(json_text(&call.body)?, parse_ttl)
        .map_err(ApiError::invalid)?;
    let mut transaction = Transaction::default();
    for Condition { key, test } in parsed.conditions {
        let test = match test {
            Test::Value(value) => strong::Test::Value(value),
            Test::Version(version) => strong::Test::Version(version),
            Test::Absent => strong::Test::Absent(true),
            Test::Present => strong::Test::Absent(false),
            Test::AtLeast(least) => strong::Test::AtLeast(least),
        };
        transaction.require(key, test);
    }
    transaction.then = parsed.then.iter().cloned().map(step).collect();
    transaction.otherwise = parsed.otherwise.iter().cloned().map(step).collect();

    let only_reads = parsed
        .then
        .iter()
        .chain(&parsed.otherwise)
        .all(|operation| operation.action == Action::Get);
    let attempt = if only_reads { None } else { call.attempt(0)? };
    let mut request =
        ApiRequest::transaction(call.keyspace.clone(), call.timeout, transaction, attempt);
    request.bytes = Some(call.body.len());
    let coverage = call.attach_coverage(&mut request);
    let transacted = call.run(RequestKind::Transact, request).await?.response.into_transacted()?;
    let mut cursor = WatchCursor::from(&transacted.position);
    if let Some(coverage) = coverage {
        coverage.widen(&mut cursor);
    }

    let branch = if transacted.succeeded { parsed.then } else { parsed.otherwise };
    let results = branch
        .iter()
        .zip(&transacted.rows)
        .map(|(operation, row)| journal_row(&operation.key, row.as_ref()));
    let mut document = json!({
        "succeeded": transacted.succeeded,
        "version": transacted.version.to_string(),
        "cursor": cursor_text(&cursor),
        "replicas": replicas(transacted.replicas),
    });
    document["results"] = Value::from_iter(results);
    Ok(Answer::json(StatusCode::OK, &document))
}

fn step(Operation { key, action, ttl, .. }: Operation) -> Step {
    match action {
        Action::Get => Step::get(key),
        Action::Put(value) => Step::put(key, value, ttl.map(millis)),
        Action::Delete => Step::delete(key),
        Action::Increment(amount) => Step::increment(key, amount, ttl.map(millis)),
    }
}
