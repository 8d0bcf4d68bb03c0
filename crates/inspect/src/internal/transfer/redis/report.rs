//! The notes, skipped keys and summary of an import from Redis.

use std::collections::BTreeMap;

use kvorum_bulk::{RedisImportEvent, RedisImportSummary, RedisInfo, RedisUrl, SkipReason};
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use kvorum_client::{Keyspace, Placement, json};
use serde::Serialize;

use crate::internal::transfer::summary::{Summary, existing_text};
use crate::internal::wording::number_of_keys;

/// Further skipped keys are named only on standard error.
const SKIPPED_KEYS_IN_JSON: usize = 1000;

/// Collects the keys that an import skips.
#[derive(Debug)]
pub struct Report<'a> {
    url: &'a RedisUrl,
    keyspace: &'a str,
    is_cluster_node: bool,
    /// The number of skipped keys, by the name of the reason.
    reasons: BTreeMap<&'static str, u64>,
    skipped: Vec<(Vec<u8>, SkipReason)>,
}

#[derive(Serialize)]
struct Imported<'a, K> {
    imported: u64,
    bytes: u64,
    seconds: f64,
    source: String,
    keyspace: &'a str,
    cluster_node: bool,
    vanished: u64,
    existing: u64,
    skipped: u64,
    skipped_by_reason: &'a BTreeMap<&'static str, u64>,
    skipped_keys: Vec<K>,
}

#[derive(Serialize)]
struct Skipped {
    reason: &'static str,
    message: String,
}

impl<'a> Report<'a> {
    /// Starts the report of an import into `keyspace`.
    pub fn new(url: &'a RedisUrl, info: &RedisInfo, keyspace: &'a str) -> Self {
        let (reasons, skipped) = Default::default();
        Report { url, keyspace, is_cluster_node: info.is_cluster_node, reasons, skipped }
    }

    /// Records an event, and returns the line to show at once, if any.
    pub fn record(&mut self, event: RedisImportEvent<'_>) -> Option<String> {
        let RedisImportEvent::Skipped { key, reason } = event else { return None };
        *self.reasons.entry(reason.name()).or_default() += 1;
        if self.skipped.len() < SKIPPED_KEYS_IN_JSON {
            self.skipped.push((key.to_vec(), reason.clone()));
        }
        Some(format!("skipped {}: {reason}", quoted(key)))
    }

    /// Names the remedy, if keys were skipped that `target` might hold if it had journals.
    pub fn conversion_note(&self, target: &Keyspace) -> Option<String> {
        let is_convertible = target.is_strong() && target.placement == Placement::Key;
        let might_help =
            ["too_large", "unsupported_type"].iter().any(|name| self.reasons.contains_key(name));
        if !is_convertible || !might_help {
            return None;
        }
        Some(format!(
            "note: for streams and large collections, run `kvctl keyspace convert {} --placement \
             single`, and import again",
            self.keyspace
        ))
    }

    /// The note for a source without keys.
    pub fn empty_note(&self, done: &RedisImportSummary) -> Option<String> {
        let is_empty = done.totals.records + done.skipped + done.vanished + done.existing == 0;
        is_empty.then(|| format!("note: {} has no keys", self.url))
    }

    /// The summary line.
    pub fn as_text(&self, done: &RedisImportSummary, summary: &Summary) -> String {
        let mut text = format!("imported {} into `{}`", summary.text(), self.keyspace);
        if done.vanished > 0 {
            text += &format!("; {} expired or were deleted meanwhile", done.vanished);
        }
        text + &existing_text(done.existing)
    }

    /// The summary, as JSON.
    pub fn as_json(&self, done: &RedisImportSummary, summary: &Summary) -> impl Serialize {
        let RedisImportSummary { skipped, vanished, existing, .. } = *done;
        let Report { url, keyspace, .. } = *self;
        let skipped_keys = self.skipped.iter().map(|(key, reason)| {
            json::with_key(key, Skipped { reason: reason.name(), message: reason.to_string() })
        });
        Imported {
            imported: summary.pairs,
            bytes: summary.bytes,
            seconds: summary.seconds,
            source: url.to_string(),
            keyspace,
            cluster_node: self.is_cluster_node,
            vanished,
            existing,
            skipped,
            skipped_by_reason: &self.reasons,
            skipped_keys: skipped_keys.collect(),
        }
    }

    /// Fails if any key was skipped.
    pub fn require_nothing_skipped(&self, done: &RedisImportSummary) -> Result<(), Failure> {
        if done.skipped == 0 {
            return Ok(());
        }
        let url = self.url;
        let count = |(name, count): (&&str, _)| format!("{}: {count}", name.replace('_', " "));
        let reasons: Vec<_> = self.reasons.iter().map(count).collect();
        let mut message = format!(
            "cannot import {} of {url} ({}); the others were copied",
            number_of_keys(done.skipped),
            reasons.join(", ")
        );
        if self.reasons.contains_key(SkipReason::FieldTtl.name()) {
            message += ". To copy hashes without the TTLs of their fields, add --accept-loss";
        }
        Err(Failure::new(Exit::Refused, message))
    }
}

/// Names the source's libraries of functions, if it has any.
pub(crate) fn functions_note(info: &RedisInfo) -> Option<String> {
    let which = match (info.function_libraries, &info.function_library_names[..]) {
        (0, _) => return None,
        (count, []) => format!("{count} libraries"),
        (_, names) => format!("`{}`", names.join("`, `")),
    };
    Some(format!("note: the functions of {which} are left out; Kvorum runs scripts with EVAL"))
}

/// Notes on the keys that an import from this source does not cover.
pub fn source_notes(url: &RedisUrl, info: &RedisInfo) -> Vec<String> {
    let mut notes = Vec::new();
    if info.is_cluster_node {
        notes.push(format!(
            "note: {url} is one node of a Redis Cluster, and only its own keys are copied; \
             import from each of the other primaries too"
        ));
    }
    if !info.other_databases.is_empty() {
        let numbers: Vec<_> = info.other_databases.iter().map(u32::to_string).collect();
        notes.push(format!(
            "note: other databases of this server also have keys ({}); each needs its own \
             import",
            numbers.join(", ")
        ));
    }
    notes.extend(functions_note(info));
    if info.is_incomplete {
        notes.push(format!(
            "note: {url} refuses INFO, so a stale replica and other databases go unnoticed; \
             give its user +info"
        ));
    }
    notes
}
