//! Owns the command `check`: reads a recorded history, and tells whether it is linearizable and
//! where it is not. The format and the verdict are `kvorum-history`'s.

use std::fmt::Write;
use std::io::{self, Read as _};
use std::path::Path;
use std::process::ExitCode;

use kvorum_cli::{Exit, Failure, one_line};
use kvorum_history::jsonl::{self, KeyHistory, Line, Object, Recording};
use kvorum_history::linearizability::{Stuck, Undecided, Unexplained};
use kvorum_textfile::{Encoding, TextFile, has_old_line_ends};
use serde::Serialize;

use crate::args::{CheckArgs, Model, Output};
use crate::figures::grouped;
use crate::{KVBENCH, tell};

/// How many operations of a prefix are shown: the first and the last.
const FIRST: usize = 6;
const LAST: usize = 24;

/// So many bytes show how lines end.
const HEAD: usize = 64 * 1024;

/// The size limit of a history, which is checked in memory.
const LONGEST_GIB: u64 = 1;

/// Not linearizable; the code is told in the interface beside those of [`Exit`].
const NOT_LINEARIZABLE: u8 = 1;

pub(crate) fn check(args: &CheckArgs) -> ExitCode {
    match judge(args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(NOT_LINEARIZABLE),
        Err(failure) => KVBENCH.end(Err(failure)),
    }
}

fn judge(args: &CheckArgs) -> Result<bool, Failure> {
    let recording = read(args)?;
    let mut verdict = Verdict::default();
    for key in recording.keys() {
        match (&verdict.first, key.is_linearizable()) {
            (_, Ok(true)) => {}
            (None, Ok(false)) => {
                verdict.stuck += 1;
                match key.check() {
                    Err(Unexplained::Stuck(stuck)) => verdict.first = Some((key, stuck)),
                    _ => unreachable!("a key that has no order is stuck somewhere"),
                }
            }
            (Some(_), Ok(false)) => verdict.stuck += 1,
            (_, Err(undecided)) => verdict.undecided.push((key, undecided)),
        }
    }
    if let (None, Some((key, undecided))) = (&verdict.first, verdict.undecided.first()) {
        return Err(Failure::new(
            Exit::Other,
            format!("cannot judge key {}: {undecided}", key.key()),
        ));
    }
    let text = match args.output {
        Output::Text => text(&recording, &verdict),
        Output::Json => json(&recording, &verdict),
    };
    tell(&text)?;
    Ok(verdict.first.is_none())
}

/// What was found, over all keys.
#[derive(Default)]
struct Verdict<'a> {
    /// The first key that has no order.
    first: Option<(&'a KeyHistory, Stuck)>,
    /// How many have none.
    stuck: usize,
    undecided: Vec<(&'a KeyHistory, Undecided)>,
}

fn read(args: &CheckArgs) -> Result<Recording, Failure> {
    let object = match args.model {
        Model::Register => Object::Register,
        Model::Set => Object::Set,
        Model::String => Object::String,
    };
    let name = args.history.display();
    let unreadable = |error: &dyn std::fmt::Display, advice| {
        Failure::new(Exit::Usage, format!("cannot read {name}: {error}{advice}"))
    };
    let source = open(&args.history).map_err(|error| unreadable(&error, ""))?;
    let longest = LONGEST_GIB << 30;
    let too_long =
        || unreadable(&format!("it is larger than {LONGEST_GIB} GiB"), "; split it by key");
    if source.length().is_some_and(|length| length > longest) {
        return Err(too_long());
    }
    let mut source = source.take(longest + 1);
    let recording = jsonl::read(&mut source, object);
    if source.limit() == 0 {
        return Err(too_long());
    }
    let recording = recording
        .map_err(|error| unreadable(&error, "; see kvbench check --help for the format"))?;
    if recording.operations() == 0 {
        let message =
            format!("there is nothing to check: {name} has no operations; is it the right file?");
        return Err(Failure::new(Exit::Usage, message));
    }
    Ok(recording)
}

/// A history as it was saved, or standard input.
fn open(history: &Path) -> Result<TextFile, kvorum_textfile::Error> {
    let mut file = if history == Path::new("-") {
        TextFile::new(io::stdin(), Encoding::Detect)?
    } else {
        TextFile::open(history, Encoding::Detect)?
    };
    // In JSON a carriage return stands between lines, never in a text.
    let is_old = has_old_line_ends(&file.head(HEAD)?);
    Ok(if is_old { file.with_newlines() } else { file })
}

fn text(recording: &Recording, verdict: &Verdict<'_>) -> String {
    let count = |number: usize, one: &str, more: &str| {
        format!("{} {}", grouped(number as u64), plural(number, one, more))
    };
    let mut text = format!(
        "{}, {}, {}, {} of unknown outcome, {} failed\n",
        count(recording.operations(), "operation", "operations"),
        count(recording.keys().len(), "key", "keys"),
        count(recording.processes(), "process", "processes"),
        grouped(recording.unknown() as u64),
        grouped(recording.failed() as u64),
    );
    let Some((key, stuck)) = &verdict.first else {
        text.push_str("linearizable\n");
        return text;
    };
    let keys = count(verdict.stuck, "key has", "keys have");
    put(&mut text, format_args!("not linearizable: {keys} no explanation\n"));
    if let Some((other, undecided)) = verdict.undecided.first() {
        let more = verdict.undecided.len();
        put(
            &mut text,
            format_args!(
                "and {more} could not be decided, such as {}: {undecided}\n",
                one_line(other.key())
            ),
        );
    }
    let last = key.line(stuck.call);
    let end = last.completed.expect("a stuck call has returned");
    put(
        &mut text,
        format_args!(
            "\nkey {}: everything before line {end} has an explanation, and nothing explains that \
             line:\n",
            one_line(key.key())
        ),
    );
    let (asked, outcome) = (brief(&last.asked), brief(&last.outcome));
    put(&mut text, format_args!("process {} {asked} -> {outcome}\n", last.process));
    if !stuck.is_shortest {
        text.push_str("(a shorter beginning may have none either: that could not be decided)\n");
    }
    text.push_str(
        "\nThe operations on that key up to there, with the lines on which they begin and end:\n",
    );
    prefix(&mut text, key, stuck, end);
    text.push_str("\nAn order that explains what came before:\n");
    let order: Vec<_> = stuck.linearized.iter().map(|call| key.line(*call)).collect();
    shortened(&mut text, &order, "operations", |text, line| {
        put(
            text,
            format_args!("  {:>8}  {}{}\n", line.invoked, brief(&line.asked), came(line, end)),
        );
    });
    text
}

/// The operations up to the one that is stuck.
fn prefix(text: &mut String, key: &KeyHistory, stuck: &Stuck, end: usize) {
    let lines: Vec<_> = stuck.prefix.iter().map(|call| key.line(*call)).collect();
    let process = lines.iter().map(|line| line.process.to_string().len()).max().unwrap_or(1);
    shortened(text, &lines, "operations", |text, line| {
        let mark = if line.completed == Some(end) { '>' } else { ' ' };
        let completed = match line.completed {
            Some(completed) if completed <= end => completed.to_string(),
            _ => "...".into(),
        };
        put(
            text,
            format_args!(
                "{mark} {:>8} - {completed:<8} process {:<process$}  {}{}\n",
                line.invoked,
                line.process,
                brief(&line.asked),
                came(line, end)
            ),
        );
    });
}

/// What was known by then of how it ended.
fn came(line: &Line, end: usize) -> String {
    match line.completed {
        Some(completed) if completed <= end && line.outcome == "ok" => String::new(),
        Some(completed) if completed <= end => format!(" -> {}", brief(&line.outcome)),
        Some(_) => " (under way)".into(),
        None => " (unknown outcome)".into(),
    }
}

/// All lines, or the first and the last and how many there are between them.
fn shortened(
    text: &mut String,
    lines: &[Line],
    what: &str,
    mut show: impl FnMut(&mut String, &Line),
) {
    let hidden = if lines.len() > FIRST + LAST + 1 { FIRST..lines.len() - LAST } else { 0..0 };
    for (index, line) in lines.iter().enumerate() {
        if !hidden.contains(&index) {
            show(text, line);
        } else if index == hidden.start {
            put(text, format_args!("  ... {} more {what} ...\n", grouped(hidden.len() as u64)));
        }
    }
}

/// A value that is too long for a line loses its middle. Control characters are escaped.
fn brief(text: &str) -> String {
    const MOST: usize = 120;
    let text = one_line(text);
    let count = text.chars().count();
    if count <= MOST {
        return text;
    }
    let begin: String = text.chars().take(MOST / 2).collect();
    let end: String = text.chars().skip(count - MOST / 2).collect();
    format!("{begin} ... {} more ... {end}", grouped((count - 2 * (MOST / 2)) as u64))
}

fn plural<'a>(number: usize, one: &'a str, more: &'a str) -> &'a str {
    if number == 1 { one } else { more }
}

/// The verdict, as programs read it. The names are a contract.
#[derive(Serialize)]
struct Report<'a> {
    linearizable: bool,
    operations: usize,
    keys: usize,
    processes: usize,
    unknown: usize,
    failed: usize,
    /// How many keys have no explanation.
    stuck_keys: usize,
    /// How many could not be decided.
    undecided_keys: usize,
    /// The first key without one.
    stuck: Option<StuckReport<'a>>,
}

#[derive(Serialize)]
struct StuckReport<'a> {
    /// As JSON.
    key: &'a str,
    /// Nothing explains what ends on this line.
    line: usize,
    is_shortest: bool,
    operation: OperationReport,
    prefix: Vec<OperationReport>,
    linearized: Vec<OperationReport>,
}

#[derive(Serialize)]
struct OperationReport {
    process: u64,
    invoked: usize,
    completed: Option<usize>,
    asked: String,
    outcome: String,
}

impl OperationReport {
    /// As far as it was known by then.
    fn new(line: Line, end: usize) -> OperationReport {
        let Line { process, invoked, completed, asked, outcome } = line;
        let completed = completed.filter(|completed| *completed <= end);
        let outcome = if completed.is_some() { outcome } else { "unknown".into() };
        OperationReport { process, invoked, completed, asked, outcome }
    }
}

fn json(recording: &Recording, verdict: &Verdict<'_>) -> String {
    let stuck = verdict.first.as_ref().map(|(key, stuck)| {
        let line = key.line(stuck.call).completed.expect("a stuck call has returned");
        let report = |call: &usize| OperationReport::new(key.line(*call), line);
        StuckReport {
            key: key.key(),
            line,
            is_shortest: stuck.is_shortest,
            operation: report(&stuck.call),
            prefix: stuck.prefix.iter().map(report).collect(),
            linearized: stuck.linearized.iter().map(report).collect(),
        }
    });
    let report = Report {
        linearizable: verdict.first.is_none(),
        operations: recording.operations(),
        keys: recording.keys().len(),
        processes: recording.processes(),
        unknown: recording.unknown(),
        failed: recording.failed(),
        stuck_keys: verdict.stuck,
        undecided_keys: verdict.undecided.len(),
        stuck,
    };
    let mut json = serde_json::to_string_pretty(&report).expect("a report has no keys but strings");
    json.push('\n');
    json
}

fn put(text: &mut String, arguments: std::fmt::Arguments<'_>) {
    text.write_fmt(arguments).expect("a string takes everything");
}
