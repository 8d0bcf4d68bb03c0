//! The output of `kvctl export redis://`.

use kvorum_bulk::{ExportError, ExportSummary, RedisError, RedisInfo, RedisUrl};
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use serde::Serialize;

use super::export;
use super::redis::PASSWORD_VARIABLE;
use super::summary::Summary;
use crate::internal::wording::{amended, number_of_keys};

#[derive(Debug, Serialize)]
struct Exported {
    exported: u64,
    bytes: u64,
    seconds: f64,
    target: String,
    skipped: u64,
}

/// The summary, as JSON.
pub fn as_json(url: &RedisUrl, done: &ExportSummary, summary: &Summary) -> impl Serialize {
    let Summary { pairs: exported, bytes, seconds } = *summary;
    Exported { exported, bytes, seconds, target: url.to_string(), skipped: done.skipped }
}

/// Refuses a target that would take only some keys. Returns a note if it has keys already.
pub fn check_target(url: &RedisUrl, info: &RedisInfo) -> Result<Option<String>, Failure> {
    if info.is_cluster_node {
        let message = format!(
            "cannot export to {url}: it is a node of a Redis Cluster; export to a standalone \
             server, and move the keys on with `redis-cli --cluster import`"
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    Ok(info.keys.map(|count| {
        let keys = number_of_keys(count);
        format!("note: {url} has {keys} already; those that the export does not replace will stay")
    }))
}

/// The line for a key that the target does not take.
pub fn skipped(key: &[u8], reason: &str) -> String {
    format!("skipped {}: {reason}", quoted(key))
}

/// Fails if any key was skipped.
pub fn require_nothing_skipped(url: &RedisUrl, done: &ExportSummary) -> Result<(), Failure> {
    if done.skipped == 0 {
        return Ok(());
    }
    let keys = number_of_keys(done.skipped);
    let message = format!("cannot export {keys} to {url}; the others were copied");
    Err(Failure::new(Exit::Refused, message))
}

/// Explains why the target cannot be written.
pub fn unwritable(url: &RedisUrl, error: &RedisError) -> Failure {
    let password = format!("check the password in the URL or in {PASSWORD_VARIABLE}");
    let (exit, advice) = match error {
        RedisError::Connect(_) | RedisError::Io(_) | RedisError::Protocol => (
            Exit::Unavailable,
            "check the address and that Redis is running, use rediss:// only for TLS, and raise \
             --timeout if it is busy",
        ),
        RedisError::Tls(_) => {
            (Exit::Unavailable, "check --target-tls-ca and --target-tls-cert, or use redis://")
        }
        RedisError::PasswordNeeded | RedisError::WrongPassword | RedisError::PasswordUnexpected => {
            (Exit::Refused, password.as_str())
        }
        _ => (Exit::Refused, "use a primary with enough memory, whose user may run RESTORE"),
    };
    Failure::new(exit, format!("cannot export to {url}: {error}; {advice}"))
}

/// Explains why the export from `endpoints` has ended early.
pub fn failure(endpoints: &str, url: &RedisUrl, error: ExportError) -> Failure {
    match error {
        ExportError::Redis(error) => amended(unwritable(url, &error), |message| {
            format!("{message}. The copy is incomplete: run the export again")
        }),
        other => export::failure(endpoints, &url.to_string(), other),
    }
}
