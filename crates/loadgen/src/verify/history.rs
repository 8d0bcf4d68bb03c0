//! Reads a recorded history and checks each key for linearizability. The file format and the
//! checker belong to `kvorum-history`.

mod json;
mod text;

use std::fmt;
use std::io::{self, Read as _, Take};
use std::path::Path;

use kvorum_history::jsonl::{self, Object, Recording};
use kvorum_history::linearizability::{Stuck, Undecided, Unexplained};
use kvorum_textfile::{Encoding, TextFile, has_old_line_ends};

use crate::Error;

/// The number of bytes examined to detect the line endings.
const HEAD: usize = 64 * 1024;

/// The size limit of a history, which is checked in memory.
const MAX_GIB: u64 = 1;

/// The verdict on a history. `Display` gives a summary and explains the first violation.
#[derive(Debug)]
pub struct HistoryVerdict {
    recording: Recording,
    /// The index of the first key that is not linearizable.
    first: Option<(usize, Stuck)>,
    /// Number of keys that are not linearizable.
    stuck: usize,
    /// The indexes of keys that are too concurrent to decide.
    undecided: Vec<(usize, Undecided)>,
}

impl HistoryVerdict {
    /// Whether every key is linearizable.
    pub fn is_linearizable(&self) -> bool {
        self.first.is_none()
    }

    /// The verdict as a JSON object, followed by a newline.
    pub fn to_json(&self) -> String {
        json::json(self)
    }
}

impl fmt::Display for HistoryVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::text(self))
    }
}

/// Checks the history in a file, or on standard input if `path` is `-`.
///
/// # Errors
/// The history is unreadable, empty or larger than 1 GiB; or no violation was found, but a key is
/// too concurrent to decide.
pub fn check_history(path: &Path, model: Object) -> Result<HistoryVerdict, Error> {
    decide(read(path, |source| jsonl::read(source, model))?)
}

/// Like [`check_history`], for a history of counters.
///
/// # Errors
/// Those of [`check_history`].
pub fn check_counter_history(path: &Path) -> Result<HistoryVerdict, Error> {
    decide(read(path, |source| jsonl::read_counters(source))?)
}

fn decide(recording: Recording) -> Result<HistoryVerdict, Error> {
    let mut first = None;
    let mut stuck = 0;
    let mut undecided = Vec::new();
    for (index, key) in recording.keys().iter().enumerate() {
        match key.is_linearizable() {
            Ok(true) => {}
            Ok(false) => {
                stuck += 1;
                first.get_or_insert_with(|| match key.check() {
                    Err(Unexplained::Stuck(stuck)) => (index, stuck),
                    _ => unreachable!("a non-linearizable key has a stuck call"),
                });
            }
            Err(reason) => undecided.push((index, reason)),
        }
    }
    if let (None, Some((index, reason))) = (&first, undecided.first()) {
        let key = recording.keys()[*index].key();
        return Err(Error::Other(format!("cannot check key {key}: {reason}")));
    }
    Ok(HistoryVerdict { recording, first, stuck, undecided })
}

fn read(
    path: &Path,
    parse: impl FnOnce(&mut Take<TextFile>) -> Result<Recording, jsonl::Error>,
) -> Result<Recording, Error> {
    let name = path.display();
    let unreadable = |error: &dyn std::fmt::Display, advice| {
        Error::Invalid(format!("cannot read {name}: {error}{advice}"))
    };
    let source = open(path).map_err(|error| unreadable(&error, ""))?;
    let longest = MAX_GIB << 30;
    let too_long = || unreadable(&format!("it is larger than {MAX_GIB} GiB"), "; split it by key");
    if source.length().is_some_and(|length| length > longest) {
        return Err(too_long());
    }
    let mut source = source.take(longest + 1);
    let recording = parse(&mut source);
    if source.limit() == 0 {
        return Err(too_long());
    }
    let recording = recording
        .map_err(|error| unreadable(&error, "; see kvbench check --help for the format"))?;
    if recording.operations() == 0 {
        let message =
            format!("there is nothing to check: {name} has no operations; is it the right file?");
        return Err(Error::Invalid(message));
    }
    Ok(recording)
}

/// Opens a history file, or standard input for `-`.
fn open(history: &Path) -> Result<TextFile, kvorum_textfile::Error> {
    let mut file = if history == Path::new("-") {
        TextFile::new(io::stdin(), Encoding::Detect)?
    } else {
        TextFile::open(history, Encoding::Detect)?
    };
    // JSON strings cannot contain a raw carriage return, so it always separates lines.
    let is_old = has_old_line_ends(&file.head(HEAD)?);
    Ok(if is_old { file.with_newlines() } else { file })
}
