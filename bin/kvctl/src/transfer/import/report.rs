//! What is told of an import: lines that are bad, notes, what was left away, and the end.

use kvorum_cli::{Exit, Failure};
use kvorum_client::Keyspace;
use serde::Serialize;

use super::input::Input;
use super::store::Lifetime;
use crate::format::Format;
use crate::output::quoted;
use crate::transfer::progress::{Progress, Summary, print_summary};

/// So many bad lines are shown, the others counted.
const SHOWN: u64 = 10;
/// So many keys that had expired are named.
const NAMED: usize = 3;

pub(super) struct Report {
    /// Of the file.
    pub(super) name: String,
    pub(super) progress: Progress,
    /// Values of which the file does not say when they end.
    pub(super) unsaid: u64,
    bad_lines: u64,
    expired: u64,
    /// The first of these, with their lines.
    expired_keys: Vec<String>,
    format: Format,
    keyspace: Keyspace,
    lifetime: Lifetime,
    is_lifetime_asked: bool,
}

#[derive(Debug, Serialize)]
struct JsonImported {
    imported: u64,
    bytes: u64,
    seconds: f64,
    bad_lines: u64,
    expired: u64,
}

impl Report {
    pub(super) fn new(
        input: &Input,
        keyspace: Keyspace,
        lifetime: Lifetime,
        is_lifetime_asked: bool,
    ) -> Report {
        Report {
            name: input.name.clone(),
            progress: Progress::new(input.length),
            unsaid: 0,
            bad_lines: 0,
            expired: 0,
            expired_keys: Vec::new(),
            format: input.format,
            keyspace,
            lifetime,
            is_lifetime_asked,
        }
    }

    pub(super) fn looks_like(&self, found: Format) {
        let (name, format) = (&self.name, self.format);
        self.progress.complain(&format!(
            "note: {name} is read as {format}, and looks like {found}: --format {found} reads that"
        ));
    }

    pub(super) fn note(&self, line: u64, note: &str) {
        self.progress.complain(&format!("note: {} line {line}: {note}", self.name));
    }

    pub(super) fn bad_line(&mut self, line: u64, reason: &str) {
        self.bad_lines += 1;
        if self.bad_lines <= SHOWN {
            self.progress.complain(&format!("{} line {line}: {reason}", self.name));
        }
        if self.bad_lines == SHOWN {
            self.progress.complain(&format!("further bad lines of {} are only counted", self.name));
        }
    }

    pub(super) fn expired(&mut self, line: u64, key: &[u8]) {
        self.expired += 1;
        if self.expired_keys.len() < NAMED {
            self.expired_keys.push(format!("{} (line {line})", quoted(key)));
        }
    }

    pub(super) fn finish(self, wants_json: bool, from_line: u64) -> Result<(), Failure> {
        let notes = [self.empty_note(from_line), self.expired_note(), self.lifetime_note()];
        notes.iter().flatten().for_each(|note| self.progress.complain(&format!("note: {note}")));
        let summary = self.progress.summary();
        print_summary(
            &self.text(&summary),
            wants_json.then(|| self.json(&summary)).as_ref(),
            true,
        )?;
        if self.bad_lines == 0 {
            return Ok(());
        }
        let lines =
            if self.bad_lines == 1 { "1 line".into() } else { format!("{} lines", self.bad_lines) };
        let message =
            format!("cannot import {lines} of {}; correct and import them again", self.name);
        Err(Failure::new(Exit::Refused, message))
    }

    fn empty_note(&self, from_line: u64) -> Option<String> {
        let name = &self.name;
        (self.progress.pairs + self.bad_lines + self.expired == 0).then(|| match from_line {
            1 => format!("{name} is empty: it has no pairs"),
            _ => format!("{name} has no pairs from line {from_line} on"),
        })
    }

    fn expired_note(&self) -> Option<String> {
        let keys = self.expired_keys.join(", ");
        let more = if self.expired > NAMED as u64 { ", ..." } else { "" };
        let name = &self.name;
        (self.expired > 0).then(|| {
            format!("{} of {name} had expired and are not imported: {keys}{more}", self.expired)
        })
    }

    /// Where the keyspace gives a lifetime, what a file leaves open matters. That tsv and csv do so
    /// is known.
    fn lifetime_note(&self) -> Option<String> {
        let ttl = humantime::format_duration(self.keyspace.ttl?);
        if self.unsaid == 0 || self.is_lifetime_asked || self.format != Format::Jsonl {
            return None;
        }
        let (count, keyspace) = (self.unsaid, &self.keyspace.name);
        Some(match self.lifetime {
            Lifetime::Forever => format!(
                "values without expires_at, where others have one, never expire ({count} of them); \
                 --ttl '{ttl}' would \
                 give them the lifetime of `{keyspace}`"
            ),
            _ => format!(
                "values without expires_at live for {ttl}, as `{keyspace}` says ({count} of them); \
                 --no-ttl would keep \
                 them for ever"
            ),
        })
    }

    fn text(&self, summary: &Summary) -> String {
        let expired = match self.expired {
            0 => String::new(),
            count => format!(", left away {count} that had expired"),
        };
        format!("imported {}{expired}", summary.text())
    }

    fn json(&self, summary: &Summary) -> JsonImported {
        JsonImported {
            imported: summary.pairs,
            bytes: summary.bytes,
            seconds: summary.seconds,
            bad_lines: self.bad_lines,
            expired: self.expired,
        }
    }
}
