//! The lines of the text commands.

use bytes::Bytes;

use super::{
    BAD_FORMAT, Keys, Line, Request, UNKNOWN, Words, check_key, parse_length, parse_number,
    parse_time, reply,
};
use crate::command::{Command, Verb};
use crate::reply::{Form, Style};

/// Only a `get` has more arguments.
const MAX_ARGUMENTS: usize = 6;
const BAD_TIME: &str = "CLIENT_ERROR invalid exptime argument";

pub(super) fn parse(name: &[u8], words: Words) -> Result<Line, &'static str> {
    if matches!(name, b"get" | b"gets" | b"gat" | b"gats") {
        return retrieval(name, words);
    }
    let args: Vec<_> = words.take(MAX_ARGUMENTS + 1).collect();
    // A lone `noreply` after `delete` is its key.
    let is_quiet =
        args.last().is_some_and(|last| last == "noreply") && (name != b"delete" || args.len() > 1);
    let request = |command: Result<Command, &'static str>, form| match command {
        Ok(command) => Request::Item(Box::new(command), Style { form, is_quiet }),
        Err(error) => reply(error, is_quiet),
    };
    let options = &args[..args.len() - usize::from(is_quiet)];
    Ok(Line::Whole(match (name, args.len()) {
        (b"set" | b"add" | b"replace" | b"append" | b"prepend", 4..=5) | (b"cas", 5..=6) => {
            let Some(length) = parse_length(&args[3]) else {
                return Ok(Line::Whole(reply(BAD_FORMAT, is_quiet)));
            };
            let command = storage(name, &args);
            return Ok(Line::WithValue(request(command, Form::Word("STORED")), length));
        }
        (b"delete", 1..=3) => request(delete(options), Form::Word("DELETED")),
        (b"incr", 2..=3) => request(arithmetic(Verb::Increment, &args), Form::Number),
        (b"decr", 2..=3) => request(arithmetic(Verb::Decrement, &args), Form::Number),
        (b"touch", 2..=3) => request(touch(&args), Form::Word("TOUCHED")),
        (b"flush_all", 0..=2) => match options.first().map_or(Some(0), |delay| parse_time(delay)) {
            Some(delay) => {
                Request::FlushAll { delay, style: Style { form: Form::Word("OK"), is_quiet } }
            }
            None => reply(BAD_TIME, is_quiet),
        },
        (b"verbosity", 1..=2) => reply("OK", is_quiet),
        (b"cache_memlimit", _) => {
            reply("CLIENT_ERROR use kvctl keyspace alter NAME --max-size SIZE", is_quiet)
        }
        (b"stats", _) => {
            let style = Style { form: Form::Word("END"), is_quiet: false };
            Request::Stats(args.first().cloned(), style)
        }
        (b"version", _) => Request::Version,
        (b"quit", _) => Request::Quit(Vec::new()),
        // Any web page can make a browser send this, with commands in the body.
        (_, 2) if args[1].starts_with(b"HTTP/") => Request::Close(Vec::new()),
        _ => return Err(UNKNOWN),
    }))
}

fn retrieval(name: &[u8], mut names: Words) -> Result<Line, &'static str> {
    let mut template = Command { wants_value: true, ..Command::default() };
    if names.is_empty() {
        return Err(UNKNOWN);
    }
    if name.starts_with(b"gat") {
        template.expiry = Some(names.next().and_then(|time| parse_time(&time)).ok_or(BAD_TIME)?);
        if names.is_empty() {
            return Ok(Line::Whole(Request::Reply("END")));
        }
    }
    for key in names.clone() {
        check_key(key)?;
    }
    Ok(Line::Keys(Keys { template, has_cas: name.ends_with(b"s"), names }))
}

fn storage(name: &[u8], args: &[Bytes]) -> Result<Command, &'static str> {
    let verb = match name {
        b"add" => Verb::Add,
        b"replace" => Verb::Replace,
        b"append" => Verb::Append,
        b"prepend" => Verb::Prepend,
        _ => Verb::Set,
    };
    let mut command = Command::new(verb, check_key(args[0].clone())?);
    command.flags = parse_number(&args[1]).ok_or(BAD_FORMAT)?;
    command.expiry = Some(parse_time(&args[2]).ok_or(BAD_FORMAT)?);
    if name == b"cas" {
        command.expected_cas = Some(parse_number(&args[4]).ok_or(BAD_FORMAT)?);
    }
    Ok(command)
}

/// Old clients send a delay, which must be 0.
fn delete(args: &[Bytes]) -> Result<Command, &'static str> {
    if args.len() > 1 && args[1..] != ["0"] {
        return Err(BAD_FORMAT);
    }
    Ok(Command::new(Verb::Delete, check_key(args[0].clone())?))
}

fn arithmetic(verb: Verb, args: &[Bytes]) -> Result<Command, &'static str> {
    let mut command = Command::new(verb, check_key(args[0].clone())?);
    command.delta = parse_number(&args[1]).ok_or("CLIENT_ERROR invalid numeric delta argument")?;
    Ok(command)
}

fn touch(args: &[Bytes]) -> Result<Command, &'static str> {
    let mut command = Command::new(Verb::Get, check_key(args[0].clone())?);
    command.expiry = Some(parse_time(&args[1]).ok_or(BAD_TIME)?);
    Ok(command)
}
