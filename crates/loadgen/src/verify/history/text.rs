//! The verdict on a history as text, with the operations that lead to the first violation.

use std::fmt::Write;

use kvorum_history::jsonl::KeyHistory;
use kvorum_history::linearizability::Stuck;

use super::{HistoryVerdict, Seen};
use crate::report::format::{grouped, one_line};

/// How many operations are shown from the start and from the end of a long list.
const FIRST: usize = 6;
const LAST: usize = 24;

pub(super) fn text(verdict: &HistoryVerdict) -> String {
    let recording = &verdict.recording;
    let count = |number: usize, one: &str, more: &str| {
        format!("{} {}", grouped(number as u64), plural(number, one, more))
    };
    let mut text = format!(
        "{}, {}, {}, {} indeterminate, {} failed\n",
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
    let key = &recording.keys()[*key];
    let keys = count(verdict.stuck, "key has", "keys have");
    put(&mut text, format_args!("not linearizable: {keys} no valid order\n"));
    if let Some((other, undecided)) = verdict.undecided.first() {
        let more = verdict.undecided.len();
        put(
            &mut text,
            format_args!(
                "and {more} could not be decided, such as {}: {undecided}\n",
                one_line(recording.keys()[*other].key())
            ),
        );
    }
    let last = key.line(stuck.call);
    let end = last.completed.expect("a stuck call has returned");
    put(
        &mut text,
        format_args!(
            "\nkey {}: the history is linearizable before line {end}, but not with that line:\n",
            one_line(key.key())
        ),
    );
    let (asked, outcome) = (brief(&last.asked), brief(&last.outcome));
    put(&mut text, format_args!("process {} {asked} -> {outcome}\n", last.process));
    if !stuck.is_shortest {
        text.push_str(
            "(a shorter prefix may also be non-linearizable; that could not be decided)\n",
        );
    }
    text.push_str(
        "\nOperations on this key up to that point, with their invocation and completion lines:\n",
    );
    prefix(&mut text, key, stuck);
    text.push_str("\nA valid order for the preceding operations:\n");
    let order: Vec<_> = stuck.linearized.iter().map(|call| Seen::new(key, stuck, *call)).collect();
    shortened(&mut text, &order, "operations", |text, seen| {
        let line = &seen.line;
        put(
            text,
            format_args!("  {:>8}  {}{}\n", line.invoked, brief(&line.asked), outcome_suffix(seen)),
        );
    });
    text
}

/// Lists the operations up to the first one that cannot be linearized.
fn prefix(text: &mut String, key: &KeyHistory, stuck: &Stuck) {
    let lines: Vec<_> = stuck.prefix.iter().map(|call| Seen::new(key, stuck, *call)).collect();
    let process = lines.iter().map(|seen| seen.line.process.to_string().len()).max().unwrap_or(1);
    shortened(text, &lines, "operations", |text, seen| {
        let line = &seen.line;
        let mark = if seen.is_stuck { '>' } else { ' ' };
        let completed = match line.completed {
            Some(completed) if seen.has_returned => completed.to_string(),
            _ => "...".into(),
        };
        put(
            text,
            format_args!(
                "{mark} {:>8} - {completed:<8} process {:<process$}  {}{}\n",
                line.invoked,
                line.process,
                brief(&line.asked),
                outcome_suffix(seen)
            ),
        );
    });
}

/// The outcome of an operation when the stuck call returns.
fn outcome_suffix(seen: &Seen) -> String {
    let line = &seen.line;
    match line.completed {
        Some(_) if seen.has_returned && line.outcome == "ok" => String::new(),
        Some(_) if seen.has_returned => format!(" -> {}", brief(&line.outcome)),
        Some(_) => " (in flight)".into(),
        None => " (indeterminate)".into(),
    }
}

/// Shows all lines or, if there are many, the first and last ones and a count of the rest.
fn shortened(
    text: &mut String,
    lines: &[Seen],
    noun: &str,
    mut show: impl FnMut(&mut String, &Seen),
) {
    let hidden = if lines.len() > FIRST + LAST + 1 { FIRST..lines.len() - LAST } else { 0..0 };
    for (index, line) in lines.iter().enumerate() {
        if !hidden.contains(&index) {
            show(text, line);
        } else if index == hidden.start {
            put(text, format_args!("  ... {} more {noun} ...\n", grouped(hidden.len() as u64)));
        }
    }
}

/// Elides the middle of a long value, and escapes control characters.
fn brief(text: &str) -> String {
    const MAX_CHARS: usize = 120;
    let text = one_line(text);
    let count = text.chars().count();
    if count <= MAX_CHARS {
        return text;
    }
    let begin: String = text.chars().take(MAX_CHARS / 2).collect();
    let end: String = text.chars().skip(count - MAX_CHARS / 2).collect();
    format!("{begin} ... {} more ... {end}", grouped((count - 2 * (MAX_CHARS / 2)) as u64))
}

fn plural<'a>(number: usize, one: &'a str, more: &'a str) -> &'a str {
    if number == 1 { one } else { more }
}

fn put(text: &mut String, arguments: std::fmt::Arguments<'_>) {
    text.write_fmt(arguments).expect("writing to a String cannot fail");
}
