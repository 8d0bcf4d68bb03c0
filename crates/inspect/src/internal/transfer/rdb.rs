//! The output of `kvctl import` from an RDB file. A `name` is that of the input.

use std::collections::BTreeMap;

use kvorum_bulk::{RdbError, RdbEvent, RdbImportError, RdbSummary, SkipReason};
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use kvorum_client::json;
use serde::Serialize;

use super::summary::{Summary, existing_text};
use crate::internal::wording::{amended, number_of_keys};

/// Further skipped keys are named only on standard error.
const SKIPPED_KEYS_IN_JSON: usize = 1000;

/// Collects the keys that an import skips.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of skipped keys, by the name of the reason.
    reasons: BTreeMap<&'static str, u64>,
    skipped: Vec<(Vec<u8>, Skipped)>,
}

#[derive(Serialize)]
struct Imported<'a, K> {
    imported: u64,
    bytes: u64,
    seconds: f64,
    keyspaces: &'a [String],
    expired: u64,
    existing: u64,
    skipped: u64,
    skipped_by_reason: &'a BTreeMap<&'static str, u64>,
    skipped_keys: Vec<K>,
}

#[derive(Debug, Serialize)]
struct Skipped {
    database: u32,
    reason: &'static str,
    message: String,
}

impl Report {
    /// Records an event, and returns the line to show at once, if any.
    pub fn record(&mut self, event: RdbEvent<'_>) -> Option<String> {
        match event {
            RdbEvent::Skipped { database, key, reason } => {
                *self.reasons.entry(reason.name()).or_default() += 1;
                if self.skipped.len() < SKIPPED_KEYS_IN_JSON {
                    let message = reason.to_string();
                    let skipped = Skipped { database, reason: reason.name(), message };
                    self.skipped.push((key.to_vec(), skipped));
                }
                Some(format!("skipped {} of database {database}: {reason}", quoted(key)))
            }
            RdbEvent::Library { name } => Some(format!(
                "note: the functions of the library {} are left out; Kvorum runs scripts with EVAL",
                quoted(name.as_bytes())
            )),
            RdbEvent::ModuleData { module } => Some(format!(
                "note: the data of the module {} is left out; Kvorum has no modules",
                quoted(module.as_bytes())
            )),
            _ => None,
        }
    }

    /// The summary, as JSON.
    pub fn as_json<'a>(&'a self, done: &'a RdbSummary, summary: &Summary) -> impl Serialize {
        let skipped_keys = self.skipped.iter().map(|(key, skipped)| json::with_key(key, skipped));
        Imported {
            imported: summary.pairs,
            bytes: summary.bytes,
            seconds: summary.seconds,
            keyspaces: &done.keyspaces,
            expired: done.expired,
            existing: done.existing,
            skipped: done.skipped,
            skipped_by_reason: &self.reasons,
            skipped_keys: skipped_keys.collect(),
        }
    }

    /// Fails if any key was skipped.
    pub fn require_nothing_skipped(&self, name: &str, done: &RdbSummary) -> Result<(), Failure> {
        if done.skipped == 0 {
            return Ok(());
        }
        let count = |(reason, count): (&&str, _)| format!("{}: {count}", reason.replace('_', " "));
        let reasons: Vec<_> = self.reasons.iter().map(count).collect();
        let mut message = format!(
            "cannot import {} of {name} ({}); the others were copied",
            number_of_keys(done.skipped),
            reasons.join(", ")
        );
        if self.reasons.contains_key(SkipReason::FieldTtl.name()) {
            message += ". To copy hashes without the TTLs of their fields, add --accept-loss";
        }
        Err(Failure::new(Exit::Refused, message))
    }
}

/// The summary line.
pub fn as_text(done: &RdbSummary, summary: &Summary) -> String {
    let mut text = format!("imported {}", summary.text());
    if !done.keyspaces.is_empty() {
        text += &format!(" into `{}`", done.keyspaces.join("`, `"));
    }
    if done.expired > 0 {
        text += &format!("; {} had expired", done.expired);
    }
    text + &existing_text(done.existing)
}

/// Explains why the check before an import has failed.
pub fn refusal(name: &str, error: RdbImportError) -> Failure {
    amended(explain(name, error), |message| format!("{message}. Nothing was stored"))
}

/// Explains why the import has ended early.
pub fn failure(name: &str, error: RdbImportError) -> Failure {
    amended(explain(name, error), |message| {
        let stop = if message.ends_with('?') { "" } else { "." };
        format!("{message}{stop} The copy is incomplete: run the import again")
    })
}

pub(super) fn explain(name: &str, error: RdbImportError) -> Failure {
    let why = match error {
        RdbImportError::Read(RdbError::Io(error)) => {
            return Failure::other(format!("cannot read {name}: {error}"));
        }
        RdbImportError::Keyspace { name: keyspace, source } => {
            return Failure::of(&format!("import {name} into `{keyspace}`"), &source);
        }
        RdbImportError::Write { key, source } => {
            return Failure::offering(
                "-w",
                &format!("import {} from {name}", quoted(&key)),
                &source,
            );
        }
        RdbImportError::Stopped => return Failure::other(format!("the import of {name} stopped")),
        RdbImportError::Read(error) => format!("{error}; {}", remedy(&error)),
        RdbImportError::Database(number) => format!(
            "{error}; import each database by itself, as with --database {number} -k KEYSPACE"
        ),
        RdbImportError::SeveralDatabases(..) => {
            format!("{error}; omit -k to import database N into dbN, or choose one with --database")
        }
        other => other.to_string(),
    };
    Failure::new(Exit::Refused, format!("cannot import {name}: {why}"))
}

fn remedy(error: &RdbError) -> &'static str {
    match error {
        RdbError::NotRdb => "name its format with --format",
        RdbError::UnknownType { .. } => {
            "if a newer server has written it, import from that server with redis://HOST:PORT"
        }
        RdbError::TrailingData => {
            "if it is an append-only file, start Redis with it, and import the result of SAVE"
        }
        _ => "use an intact copy",
    }
}
