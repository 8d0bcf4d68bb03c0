//! Words the outcome of a command in the way that its request has asked for.

mod binary;

use std::io::Write;

use bytes::Bytes;
use kvorum_frontend::Failure;

use crate::binary::{Code, Echo, Response};
use crate::command::{Command, Outcome, Status, Verb};
use crate::parser::TOO_LARGE;
use crate::stats::Statistics;
use binary::Binary;

/// Clients have small buffers for an error.
const MAX_ERROR_CHARACTERS: usize = 400;
const PAGES_LOST: &str = "the cache was flushed or stalled meanwhile";

#[derive(Debug, PartialEq)]
pub(crate) struct Style {
    pub(crate) form: Form,
    /// `noreply`, the meta flag `q`, or a quiet opcode.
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
    /// The command only cleans up after a value that was refused. It has an echo in the
    /// binary protocol.
    TooLarge(Option<Echo>),
    /// With the key as the client has spelt it.
    Meta {
        key: Bytes,
        flags: Vec<Bytes>,
    },
    Debug {
        key: Bytes,
    },
    Binary {
        echo: Echo,
        /// Whether the response repeats the key.
        has_key: bool,
    },
}

impl Style {
    /// After `noreply`, a client would take an error for the reply to its next command.
    pub(crate) fn hides_errors(&self) -> bool {
        self.is_quiet && !matches!(self.form, Form::Meta { .. }) && self.echo().is_none()
    }

    /// `None` in the text protocol.
    pub(crate) fn echo(&self) -> Option<Echo> {
        match self.form {
            Form::Binary { echo, .. } => Some(echo),
            Form::TooLarge(echo) => echo,
            _ => None,
        }
    }

    /// Whether more keys of the same `get` follow.
    pub(crate) fn has_more(&self) -> bool {
        matches!(self.form, Form::Value { is_last: false, .. })
    }

    /// Writes the reply up to its value. Returns the value, which the caller writes before it
    /// calls [`end`](Self::end).
    pub(crate) fn begin<'a>(
        &self,
        command: &Command,
        outcome: &'a Outcome,
        out: &mut Vec<u8>,
    ) -> Option<&'a Bytes> {
        match (&self.form, outcome.status()) {
            _ if self.hides_errors() => {}
            (&Form::Binary { echo, has_key }, _) => {
                return Binary { command, outcome, echo, has_key }.begin(self.is_quiet, out);
            }
            (Form::TooLarge(Some(echo)), _) => Response::error(Code::TooLarge).write(*echo, out),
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
            (Form::TooLarge(None), _) | (_, Status::TooLarge) => line(out, TOO_LARGE),
            (_, Status::Lost) => line(out, &format!("SERVER_ERROR {PAGES_LOST}")),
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

    pub(crate) fn end(&self, has_value: bool, out: &mut Vec<u8>) {
        if has_value && self.echo().is_none() {
            line(out, "");
        }
        if matches!(self.form, Form::Value { is_last: true, .. }) {
            line(out, "END");
        }
    }

    /// Writes the reply to a request that concerns no item, and has no result.
    pub(crate) fn succeed(&self, out: &mut Vec<u8>) {
        match self.echo() {
            _ if self.is_quiet => {}
            Some(echo) => Response::default().write(echo, out),
            None => line(out, "OK"),
        }
    }

    pub(crate) fn fail(&self, failure: &Failure, out: &mut Vec<u8>) {
        let class = match failure {
            Failure::Unauthenticated(_) | Failure::PermissionDenied(_) => "CLIENT_ERROR",
            _ => "SERVER_ERROR",
        };
        match self.echo() {
            Some(echo) => binary::failure(failure, echo, out),
            None if self.hides_errors() => {}
            None => line(out, &format!("{class} {}", explain(failure))),
        }
    }

    pub(crate) fn statistics(&self, statistics: &Statistics, out: &mut Vec<u8>) {
        match (statistics, self.echo()) {
            (Statistics::Fields(fields), None) => {
                for (name, value) in fields {
                    line(out, &format!("STAT {name} {value}"));
                }
                line(out, "END");
            }
            (Statistics::Fields(fields), Some(echo)) => {
                for (name, value) in fields {
                    let key = name.as_bytes();
                    let value = value.as_bytes();
                    Response { key, value, ..Response::default() }.write(echo, out);
                }
                Response::default().write(echo, out);
            }
            (Statistics::Reset, None) => line(out, "RESET"),
            (Statistics::Reset, Some(echo)) => Response::default().write(echo, out),
            (Statistics::UnknownTopic, None) => line(out, "ERROR"),
            (Statistics::UnknownTopic, Some(echo)) => {
                Response::error(Code::NotFound).write(echo, out);
            }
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
            // A client cannot know the number in an item that its command has created.
            Status::Done if is_quiet && !is_get && !(has_value && outcome.is_created) => {
                return None;
            }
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

/// The text of an error, on one short line.
pub(crate) fn explain(failure: &Failure) -> String {
    let (start, why) = match failure {
        Failure::Unauthenticated(why) => ("unauthenticated: ", why),
        // Clients recognise a full cache by these words.
        Failure::Full(why) => ("out of memory storing object: ", why),
        Failure::Indeterminate(why) => ("the command may or may not have run: ", why),
        Failure::PermissionDenied(why)
        | Failure::Unavailable(why)
        | Failure::RateLimited { why, .. }
        | Failure::Invalid(why) => ("", why),
    };
    let why = why.chars().filter(|letter| !letter.is_control()).take(MAX_ERROR_CHARACTERS);
    start.chars().chain(why).collect()
}

pub(crate) fn line(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(text.as_bytes());
    out.extend_from_slice(b"\r\n");
}

fn put(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a vector cannot fail");
}
