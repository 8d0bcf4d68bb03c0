//! Words the outcome of a command in the way that its request has asked for.

use std::io::Write;

use bytes::Bytes;
use kvorum_frontend::Failure;

use crate::command::{Command, Outcome, Status, Verb};
use crate::parser::TOO_LARGE;

/// Clients have small buffers for an error.
const MAX_ERROR_CHARACTERS: usize = 400;

#[derive(Debug, PartialEq)]
pub(crate) struct Style {
    pub(crate) form: Form,
    /// `noreply`, or the meta flag `q`.
    pub(crate) is_quiet: bool,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Form {
    /// For one key of a `get`.
    Value {
        has_cas: bool,
        is_last: bool,
    },
    /// This word, if the command is done.
    Word(&'static str),
    Number,
    /// The command only cleans up after a value that was refused.
    TooLarge,
    /// With the key as the client has spelt it.
    Meta {
        key: Bytes,
        flags: Vec<Bytes>,
    },
    Debug {
        key: Bytes,
    },
}

impl Style {
    /// After `noreply`, a client would take an error for the reply to its next command.
    pub(crate) fn hides_errors(&self) -> bool {
        self.is_quiet && !matches!(self.form, Form::Meta { .. })
    }

    /// Whether more keys of the same `get` follow.
    pub(crate) fn has_more(&self) -> bool {
        matches!(self.form, Form::Value { is_last: false, .. })
    }

    /// Writes the reply up to its value. Returns the value, which the caller writes with a line
    /// break before it calls [`end`](Self::end).
    pub(crate) fn begin<'a>(
        &self,
        command: &Command,
        outcome: &'a Outcome,
        out: &mut Vec<u8>,
    ) -> Option<&'a Bytes> {
        match (&self.form, outcome.status()) {
            _ if self.hides_errors() => {}
            (Form::Value { has_cas, .. }, Status::Done) => {
                out.extend_from_slice(b"VALUE ");
                out.extend_from_slice(&command.key);
                put(out, format_args!(" {} {}", outcome.flags, outcome.length));
                if *has_cas {
                    put(out, format_args!(" {}", outcome.cas));
                }
                line(out, "");
                return Some(&outcome.value);
            }
            (Form::Value { .. }, _) => {}
            (Form::TooLarge, _) | (_, Status::TooLarge) => line(out, TOO_LARGE),
            (_, Status::Lost) => {
                line(out, "SERVER_ERROR the cache was flushed or stalled meanwhile");
            }
            (_, Status::NotANumber) => {
                line(out, "CLIENT_ERROR cannot increment or decrement non-numeric value");
            }
            (Form::Meta { key, flags }, _) => {
                return Meta { command, outcome, key, flags }.begin(self.is_quiet, out);
            }
            (Form::Debug { key }, Status::Done) => debug(key, outcome, out),
            (Form::Debug { .. }, _) => line(out, "EN"),
            (Form::Word(word), Status::Done) => line(out, word),
            (Form::Number, Status::Done) => return Some(&outcome.value),
            (_, Status::NotFound) => line(out, "NOT_FOUND"),
            (_, Status::NotStored) => line(out, "NOT_STORED"),
            (_, Status::Exists) => line(out, "EXISTS"),
        }
        None
    }

    pub(crate) fn end(&self, out: &mut Vec<u8>) {
        if matches!(self.form, Form::Value { is_last: true, .. }) {
            line(out, "END");
        }
    }
}

struct Meta<'a, 'b> {
    command: &'b Command,
    outcome: &'a Outcome,
    key: &'b Bytes,
    flags: &'b [Bytes],
}

impl<'a> Meta<'a, '_> {
    fn begin(&self, is_quiet: bool, out: &mut Vec<u8>) -> Option<&'a Bytes> {
        let Self { command, outcome, .. } = *self;
        let is_get = command.verb() == Verb::Get;
        let is_arithmetic = matches!(command.verb(), Verb::Increment | Verb::Decrement);
        let has_value =
            command.wants_value && (is_get || is_arithmetic) && outcome.status() == Status::Done;
        match outcome.status() {
            Status::Done if is_quiet && !is_get => return None,
            Status::NotFound if is_quiet && is_get => return None,
            Status::Done if has_value => put(out, format_args!("VA {}", outcome.length)),
            Status::Done => out.extend_from_slice(b"HD"),
            Status::NotFound if is_get => out.extend_from_slice(b"EN"),
            Status::NotFound => out.extend_from_slice(b"NF"),
            Status::Exists => out.extend_from_slice(b"EX"),
            _ => out.extend_from_slice(b"NS"),
        }
        let returned: &[u8] = match (command.verb(), outcome.status()) {
            (Verb::Get, Status::Done) => b"cfhlst",
            (Verb::Increment | Verb::Decrement, Status::Done) => b"ct",
            (Verb::Get | Verb::Delete | Verb::Increment | Verb::Decrement, _) => b"",
            _ => b"cs",
        };
        self.write_flags(returned, out);
        for (mark, is_set) in
            [(" Z", outcome.has_lost), (" X", outcome.is_stale), (" W", outcome.has_won)]
        {
            if is_get && is_set {
                out.extend_from_slice(mark.as_bytes());
            }
        }
        line(out, "");
        if has_value { Some(&outcome.value) } else { None }
    }

    /// Answers the flags in their order. Those about the item count only if they are `returned`.
    fn write_flags(&self, returned: &[u8], out: &mut Vec<u8>) {
        let outcome = self.outcome;
        let mut ttl = outcome.old_ttl;
        for flag in self.flags {
            match flag[0] {
                b'T' => ttl = outcome.ttl,
                b'O' => {
                    out.push(b' ');
                    out.extend_from_slice(flag);
                }
                b'k' => {
                    out.extend_from_slice(b" k");
                    out.extend_from_slice(self.key);
                    if *self.key != self.command.key {
                        out.extend_from_slice(b" b");
                    }
                }
                letter if !returned.contains(&letter) => {}
                b'c' => put(out, format_args!(" c{}", outcome.cas)),
                b'f' => put(out, format_args!(" f{}", outcome.flags)),
                b'h' => put(out, format_args!(" h{}", u8::from(outcome.was_used))),
                b'l' => put(out, format_args!(" l{}", outcome.idle_seconds)),
                b's' => put(out, format_args!(" s{}", outcome.length)),
                _ => put(out, format_args!(" t{}", ttl.map_or(-1, u64::cast_signed))),
            }
        }
    }
}

fn debug(key: &[u8], outcome: &Outcome, out: &mut Vec<u8>) {
    let Outcome { cas, length, idle_seconds, .. } = outcome;
    let ttl = outcome.ttl.map_or(-1, u64::cast_signed);
    let fetch = if outcome.was_used { "yes" } else { "no" };
    out.extend_from_slice(b"ME ");
    out.extend_from_slice(key);
    line(out, &format!(" exp={ttl} la={idle_seconds} cas={cas} fetch={fetch} cls=1 size={length}"));
}

pub(crate) fn failure(failure: &Failure, out: &mut Vec<u8>) {
    let (start, why) = match failure {
        Failure::Unauthenticated(why) => ("CLIENT_ERROR unauthenticated: ", why),
        Failure::PermissionDenied(why) => ("CLIENT_ERROR ", why),
        // Clients recognise a full cache by these words.
        Failure::Full(why) => ("SERVER_ERROR out of memory storing object: ", why),
        Failure::Indeterminate(why) => ("SERVER_ERROR the command may or may not have run: ", why),
        Failure::Unavailable(why) | Failure::RateLimited { why, .. } | Failure::Invalid(why) => {
            ("SERVER_ERROR ", why)
        }
    };
    let why: String =
        why.chars().filter(|letter| !letter.is_control()).take(MAX_ERROR_CHARACTERS).collect();
    line(out, &format!("{start}{why}"));
}

pub(crate) fn line(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(text.as_bytes());
    out.extend_from_slice(b"\r\n");
}

fn put(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a vector cannot fail");
}
