//! Prints the progress, skipped keys and summary of an import from Redis.

use std::collections::BTreeMap;

use kvorum_bulk::{RedisImportEvent, RedisImportSummary, RedisInfo, RedisUrl, SkipReason};
use kvorum_cli::{Exit, Failure};
use kvorum_client::json;
use serde::Serialize;

use crate::output::{number_of_keys, quoted};
use crate::transfer::progress::{Progress, print_summary};

/// Further skipped keys are named only on standard error.
const SKIPPED_KEYS_IN_JSON: usize = 1000;

pub(super) struct Report<'a> {
    pub(super) progress: Progress,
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
    /// Starts the progress line, and warns about keys that this import does not cover.
    pub(super) fn new(url: &'a RedisUrl, info: &RedisInfo, keyspace: &'a str) -> Self {
        let progress = Progress::new(info.keys);
        if info.is_cluster_node {
            progress.complain(&format!(
                "note: {url} is one node of a Redis Cluster, and only its own keys are copied; \
                 import from each of the other primaries too"
            ));
        }
        if !info.other_databases.is_empty() {
            let numbers: Vec<_> = info.other_databases.iter().map(u32::to_string).collect();
            progress.complain(&format!(
                "note: other databases of this server also have keys ({}); each needs its own \
                 import",
                numbers.join(", ")
            ));
        }
        if info.is_incomplete {
            progress.complain(&format!(
                "note: {url} refuses INFO, so a stale replica and other databases go unnoticed; \
                 give its user +info"
            ));
        }
        let (reasons, skipped) = Default::default();
        Report { progress, url, keyspace, is_cluster_node: info.is_cluster_node, reasons, skipped }
    }

    pub(super) fn event(&mut self, event: RedisImportEvent<'_>) {
        match event {
            RedisImportEvent::Read(keys) => self.progress.read(keys),
            RedisImportEvent::Stored(totals) => self.progress.show(totals),
            RedisImportEvent::Skipped { key, reason } => {
                self.progress.complain(&format!("skipped {}: {reason}", quoted(key)));
                *self.reasons.entry(reason.name()).or_default() += 1;
                if self.skipped.len() < SKIPPED_KEYS_IN_JSON {
                    self.skipped.push((key.to_vec(), reason.clone()));
                }
            }
            _ => {}
        }
    }

    /// Names the remedy, if keys were skipped that a keyspace with journals might hold.
    pub(super) fn suggest_conversion(&self) {
        if ["too_large", "unsupported_type"].iter().any(|name| self.reasons.contains_key(name)) {
            self.progress.complain(&format!(
                "note: for streams and large collections, run `kvctl keyspace convert {} \
                 --placement single`, and import again",
                self.keyspace
            ));
        }
    }

    pub(super) fn finish(self, done: &RedisImportSummary, wants_json: bool) -> Result<(), Failure> {
        let RedisImportSummary { totals, skipped, vanished, .. } = *done;
        let Report { url, keyspace, .. } = self;
        if totals.records + skipped + vanished == 0 {
            self.progress.complain(&format!("note: {url} has no keys"));
        }
        let summary = self.progress.summary(totals);
        let mut text = format!("imported {} into `{keyspace}`", summary.text());
        if vanished > 0 {
            text += &format!("; {vanished} expired or were deleted meanwhile");
        }
        let skipped_keys = self.skipped.iter().map(|(key, reason)| {
            json::with_key(key, Skipped { reason: reason.name(), message: reason.to_string() })
        });
        let json = Imported {
            imported: summary.pairs,
            bytes: summary.bytes,
            seconds: summary.seconds,
            source: url.to_string(),
            keyspace,
            cluster_node: self.is_cluster_node,
            vanished,
            skipped,
            skipped_by_reason: &self.reasons,
            skipped_keys: skipped_keys.collect(),
        };
        let printed = print_summary(&text, wants_json.then_some(&json), true);
        if skipped == 0 {
            return printed;
        }
        let count = |(name, count): (&&str, _)| format!("{}: {count}", name.replace('_', " "));
        let reasons: Vec<_> = self.reasons.iter().map(count).collect();
        let mut message = format!(
            "cannot import {} of {url} ({}); the others were copied",
            number_of_keys(skipped),
            reasons.join(", ")
        );
        if self.reasons.contains_key(SkipReason::FieldTtl.name()) {
            message += ". To copy hashes without the TTLs of their fields, add --accept-loss";
        }
        Err(Failure::new(Exit::Refused, message))
    }
}
