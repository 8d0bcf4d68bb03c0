//! The bad lines, notes and summary of an import from a file.

use kvorum_bulk::{ImportEvent, ImportSummary, Ttl};
use kvorum_cli::internal::{exact_duration, quoted};
use kvorum_cli::{Exit, Failure};
use kvorum_client::Keyspace;
use kvorum_dump::{Format, Reader};
use serde::Serialize;

use crate::internal::transfer::summary::{Summary, existing_text};

/// Further bad lines, and expired or repeated keys, are only counted.
const BAD_LINES_SHOWN: u64 = 10;
const KEYS_SHOWN: usize = 3;

/// Collects the events of an import, for its notes.
#[derive(Debug)]
pub struct Report<'a> {
    /// The name of the input.
    name: &'a str,
    keyspace: &'a Keyspace,
    from_line: u64,
    /// Whether the choice of a TTL needs a note: TSV and CSV are known to have no expiries.
    explains_ttl: bool,
    has_expiries: bool,
    bad_lines: u64,
    expired_keys: Vec<String>,
    repeated_keys: Vec<String>,
    is_table: bool,
}

#[derive(Debug, Serialize)]
struct Imported {
    imported: u64,
    bytes: u64,
    seconds: f64,
    bad_lines: u64,
    expired: u64,
    existing: u64,
    repeated: u64,
}

impl<'a> Report<'a> {
    /// Starts the report of an import that has not read any entry yet.
    pub fn new(name: &'a str, reader: &Reader, keyspace: &'a Keyspace, ttl: Ttl) -> Self {
        let format = reader.format();
        Report {
            name,
            keyspace,
            from_line: reader.start_line(),
            explains_ttl: ttl == Ttl::Auto && format == Format::Jsonl,
            has_expiries: reader.has_expiries(),
            bad_lines: 0,
            expired_keys: Vec::new(),
            repeated_keys: Vec::new(),
            is_table: matches!(format, Format::Csv | Format::Cqlsh),
        }
    }

    /// Records an event, and returns the lines to show at once.
    pub fn record(&mut self, event: ImportEvent<'_>) -> Vec<String> {
        let name = self.name;
        let mut lines = Vec::new();
        match event {
            ImportEvent::Note { line, note } => {
                lines.push(format!("note: {name} line {line}: {note}"));
            }
            ImportEvent::BadLine { line, reason } if self.bad_lines < BAD_LINES_SHOWN => {
                self.bad_lines += 1;
                lines.push(format!("{name} line {line}: {reason}"));
                if self.bad_lines == BAD_LINES_SHOWN {
                    lines.push(format!("further bad lines of {name} are only counted"));
                }
            }
            ImportEvent::Expired { line, key } if self.expired_keys.len() < KEYS_SHOWN => {
                self.expired_keys.push(format!("{} (line {line})", quoted(key)));
            }
            ImportEvent::Repeated { line, key } if self.repeated_keys.len() < KEYS_SHOWN => {
                self.repeated_keys.push(format!("{} (line {line})", quoted(key)));
            }
            _ => {}
        }
        lines
    }

    /// The notes on a finished import.
    pub fn notes(&self, done: &ImportSummary) -> Vec<String> {
        let ImportSummary { totals, bad_lines, expired, repeated, unspecified_expiries, .. } =
            *done;
        let notes = [
            (totals.records + bad_lines + expired + done.existing == 0).then(|| self.empty_note()),
            (expired > 0).then(|| self.expired_note(expired)),
            (repeated > 0).then(|| self.repeated_note(done)),
            self.ttl_note(unspecified_expiries),
        ];
        notes.iter().flatten().map(|note| format!("note: {note}")).collect()
    }

    /// Fails if any line of the input could not be imported.
    pub fn require_no_bad_lines(&self, done: &ImportSummary) -> Result<(), Failure> {
        let bad_lines = done.bad_lines;
        let lines = match bad_lines {
            0 => return Ok(()),
            1 => "1 line".into(),
            _ => format!("{bad_lines} lines"),
        };
        let message =
            format!("cannot import {lines} of {}; fix the input and import it again", self.name);
        Err(Failure::new(Exit::Refused, message))
    }

    fn empty_note(&self) -> String {
        match self.from_line {
            1 => format!("{} is empty: it has no entries", self.name),
            line => format!("{} has no entries from line {line} on", self.name),
        }
    }

    fn expired_note(&self, count: u64) -> String {
        let keys = self.expired_keys.join(", ");
        let more = if count > KEYS_SHOWN as u64 { ", ..." } else { "" };
        format!(
            "skipped {count} of the entries in {} because they had expired: {keys}{more}",
            self.name
        )
    }

    fn repeated_note(&self, done: &ImportSummary) -> String {
        let effect = if self.keyspace.mode == "causal" {
            "added their values as siblings to"
        } else {
            "replaced"
        };
        let more = if done.repeated > self.repeated_keys.len() as u64 { ", ..." } else { "" };
        let advice = if self.is_table {
            "; to keep every row, build the key from several columns, as in --key '{a}/{b}'"
        } else {
            ""
        };
        format!(
            "{} of the entries in {} {effect} an earlier one with the same key: {}{more}{advice}",
            repeated_count(done),
            self.name,
            self.repeated_keys.join(", ")
        )
    }

    /// Explains which TTL the `count` values without an expiry got, if the keyspace has a default.
    fn ttl_note(&self, count: u64) -> Option<String> {
        let ttl = self.keyspace.ttl.filter(|_| self.explains_ttl && count > 0)?;
        let ttl = exact_duration(ttl);
        let keyspace = &self.keyspace.name;
        Some(if self.has_expiries {
            format!(
                "values without expires_at never expire, because others in the file have one \
                 ({count} of them); --ttl '{ttl}' would give them the default TTL of `{keyspace}`"
            )
        } else {
            format!(
                "values without expires_at expire after {ttl}, the default TTL of `{keyspace}` \
                 ({count} of them); --no-ttl would keep them forever"
            )
        })
    }
}

/// Notes on how the input is read, and whether it seems to have another format.
pub fn format_notes(name: &str, reader: &Reader) -> Vec<String> {
    let format = reader.format();
    let mut notes = Vec::new();
    if let Some(found) = reader.suspected_format() {
        notes.push(format!(
            "note: {name} is read as {format}, but looks like {found}: use --format {found} if \
             it is"
        ));
    }
    if matches!(format, Format::Etcd | Format::Consul) {
        notes.push(format!(
            "note: {name} is read as an export of {format}, and its base64 is decoded"
        ));
    }
    notes
}

/// The summary line.
pub fn as_text(done: &ImportSummary, summary: &Summary) -> String {
    let mut text = format!("imported {}", summary.text());
    if done.repeated > 0 {
        text += &format!(", {} of them with a repeated key", repeated_count(done));
    }
    if done.expired > 0 {
        text += &format!(", skipped {} that had expired", done.expired);
    }
    text + &existing_text(done.existing)
}

/// The summary, as JSON.
pub fn as_json(done: &ImportSummary, summary: &Summary) -> impl Serialize {
    Imported {
        imported: summary.pairs,
        bytes: summary.bytes,
        seconds: summary.seconds,
        bad_lines: done.bad_lines,
        expired: done.expired,
        existing: done.existing,
        repeated: done.repeated,
    }
}

fn repeated_count(done: &ImportSummary) -> String {
    let about = if done.is_repeated_estimate { "about " } else { "" };
    format!("{about}{}", done.repeated)
}
