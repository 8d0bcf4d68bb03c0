//! Reads a recorded history and checks each key for linearizability. The file format and the
//! checker belong to `kvorum-history`.

mod json;
mod options;
#[cfg(test)]
mod tests;
mod text;

use std::fmt;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use kvorum_history::jsonl::{KeyHistory, Line, Recording};
use kvorum_history::linearizability::{Stuck, Undecided, Unexplained};
use kvorum_textfile::{Encoding, TextFile, has_old_line_ends};

use crate::Error;

pub use options::CheckOptions;

/// The number of bytes examined to detect the format and the line endings.
const HEAD: usize = 64 * 1024;

/// The size limit of a history, which is checked in memory.
const MAX_GIB: u64 = 1;

/// The verdict on a history. `Display` gives a summary and explains the first violation.
#[derive(Debug)]
pub struct HistoryVerdict {
    path: PathBuf,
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

    /// Draws the first violation as a timeline on a self-contained HTML page. Returns `false`, and
    /// writes nothing, if the history is linearizable.
    ///
    /// # Errors
    /// The file is the history itself, or cannot be written.
    pub fn write_html(&self, to: &Path) -> Result<bool, Error> {
        let Some((key, stuck)) = &self.first else { return Ok(false) };
        let failure = |reason: &dyn fmt::Display| {
            let to = to.display();
            format!("cannot write the page to {to}: {reason}; choose another path with --html")
        };
        if to.canonicalize().is_ok_and(|to| self.path.canonicalize().is_ok_and(|from| from == to)) {
            return Err(Error::Invalid(failure(&"it is the history")));
        }
        let page = self.recording.keys()[*key].to_html(stuck);
        std::fs::write(to, page).map_err(|error| Error::Other(failure(&error)))?;
        Ok(true)
    }
}

impl fmt::Display for HistoryVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::text(self))
    }
}

/// Checks the history in a file, or on standard input if `path` is `-`. Its first characters tell
/// whether it is in JSON Lines or EDN.
///
/// # Errors
/// The options do not fit the history; the history is unreadable, empty or larger than 1 GiB; or no
/// violation was found, but a key is too concurrent to decide.
pub fn check_history(path: &Path, options: &CheckOptions) -> Result<HistoryVerdict, Error> {
    decide(path, read(path, options)?)
}

fn decide(path: &Path, recording: Recording) -> Result<HistoryVerdict, Error> {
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
    Ok(HistoryVerdict { path: path.to_owned(), recording, first, stuck, undecided })
}

/// An operation, and what is known of it when the stuck call returns.
struct Seen {
    line: Line,
    has_returned: bool,
    is_stuck: bool,
}

impl Seen {
    fn new(key: &KeyHistory, stuck: &Stuck, call: usize) -> Seen {
        let returned = key.returned(call);
        let has_returned = returned.is_some() && returned <= key.returned(stuck.call);
        Seen { line: key.line(call), has_returned, is_stuck: call == stuck.call }
    }
}

fn read(path: &Path, options: &CheckOptions) -> Result<Recording, Error> {
    let name = path.display();
    let unreadable = |error: &dyn std::fmt::Display, advice| {
        Error::Invalid(format!("cannot read {name}: {error}{advice}"))
    };
    let (source, head) = open(path).map_err(|error| unreadable(&error, ""))?;
    let format = options.format(&head)?;
    let longest = MAX_GIB << 30;
    let too_long = || unreadable(&format!("it is larger than {MAX_GIB} GiB"), "; split it by key");
    if source.length().is_some_and(|length| length > longest) {
        return Err(too_long());
    }
    let mut source = source.take(longest + 1);
    let recording = format.read(&mut source);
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

/// Opens a history file, or standard input for `-`. Also returns its first bytes.
fn open(history: &Path) -> Result<(TextFile, Vec<u8>), kvorum_textfile::Error> {
    let mut file = if history == Path::new("-") {
        TextFile::new(io::stdin(), Encoding::Detect)?
    } else {
        TextFile::open(history, Encoding::Detect)?
    };
    let head = file.head(HEAD)?;
    // JSON and Clojure escape a carriage return in a string, so it always separates lines.
    Ok((if has_old_line_ends(&head) { file.with_newlines() } else { file }, head))
}
