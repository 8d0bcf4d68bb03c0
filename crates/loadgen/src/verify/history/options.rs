//! How to interpret a history: its data type, and its format.

use std::io::BufRead;

use kvorum_history::edn::Reader;
use kvorum_history::jsonl::{self, Object, Recording};

use crate::Error;

/// The options of [`check_history`](super::check_history). The public fields apply only to EDN.
#[derive(Debug, Clone)]
pub struct CheckOptions {
    /// `None` for counters.
    object: Option<Object>,
    /// Whether each value is a tuple of a key and a value, as in `jepsen.independent`.
    pub independent: bool,
    /// The initial value of registers, in EDN. The default is `nil`.
    pub initial: Option<String>,
    /// Whether a read of `nil` is legal in every state, as in Knossos.
    pub ignore_nil_reads: bool,
}

pub(super) enum Format {
    Jsonl(Option<Object>),
    Edn(Reader),
}

impl CheckOptions {
    /// For a history in which each key is an `object`.
    pub fn new(object: Object) -> CheckOptions {
        CheckOptions { object: Some(object), ..CheckOptions::counters() }
    }

    /// For a history in which each key is a counter.
    pub fn counters() -> CheckOptions {
        CheckOptions { object: None, independent: false, initial: None, ignore_nil_reads: false }
    }

    /// Chooses the format of a history that starts with `head`.
    pub(super) fn format(&self, head: &[u8]) -> Result<Format, Error> {
        if !is_edn(head) {
            if self.independent || self.initial.is_some() || self.ignore_nil_reads {
                return Err(Error::Invalid(
                    "--independent, --initial and --ignore-nil-reads need a history in EDN; omit \
                     them for JSON Lines"
                        .into(),
                ));
            }
            return Ok(Format::Jsonl(self.object));
        }
        let reader = self.object.map_or_else(Reader::counters, Reader::new);
        let reader = reader.independent(self.independent).ignore_nil_reads(self.ignore_nil_reads);
        let Some(initial) = &self.initial else { return Ok(Format::Edn(reader)) };
        let invalid = |error| Error::Invalid(format!("cannot use --initial: {error}"));
        reader.initial(initial).map(Format::Edn).map_err(invalid)
    }
}

impl Format {
    pub(super) fn read(&self, source: impl BufRead) -> Result<Recording, jsonl::Error> {
        match self {
            Format::Jsonl(Some(object)) => jsonl::read(source, *object),
            Format::Jsonl(None) => jsonl::read_counters(source),
            Format::Edn(reader) => reader.read(source),
        }
    }
}

/// After any opening brackets, JSON has a quote, and EDN a keyword, tag, comment or list.
fn is_edn(head: &[u8]) -> bool {
    let first = head.iter().find(|byte| !byte.is_ascii_whitespace() && !b"[{".contains(byte));
    matches!(first, Some(b':' | b'#' | b';' | b'('))
}
