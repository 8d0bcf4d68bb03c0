//! The lines of the meta commands: a key, and flags of one letter, some with a token behind it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;

use super::{
    BAD_FORMAT, Line, Request, UNKNOWN, Words, check_key, parse_length, parse_number, parse_time,
};
use crate::command::{Command, Verb};
use crate::reply::{Form, Style};

/// With its letter.
const MAX_OPAQUE_BYTES: usize = 33;
const BAD_TOKEN: &str = "CLIENT_ERROR bad token in command line format";

pub(super) fn parse(letter: u8, mut words: Words) -> Result<Line, &'static str> {
    let verb = match letter {
        b'n' => return Ok(Line::Whole(Request::Reply("MN"))),
        b'g' | b'e' => Verb::Get,
        b's' => Verb::Set,
        b'd' => Verb::Delete,
        b'a' => Verb::Increment,
        _ => return Err(UNKNOWN),
    };
    let key = words.next().ok_or(UNKNOWN)?;
    if verb == Verb::Set {
        let length = words.next().and_then(|word| parse_length(&word)).ok_or(BAD_FORMAT)?;
        let request = request(verb, key, words).unwrap_or_else(Request::Reply);
        return Ok(Line::WithValue(request, length));
    }
    if letter == b'e' {
        let mut command = Command::new(verb, check_key(key.clone())?);
        if words.next().is_some_and(|flag| flag == "b") {
            apply(b'b', b"", &mut command)?;
        }
        command.is_no_use = true;
        command.wants_last_use = true;
        let style = Style { form: Form::Debug { key }, is_quiet: false };
        return Ok(Line::Whole(Request::Item(Box::new(command), style)));
    }
    request(verb, key, words).map(Line::Whole)
}

fn request(verb: Verb, key: Bytes, words: Words) -> Result<Request, &'static str> {
    let mut command = Command::new(verb, check_key(key.clone())?);
    command.may_win = verb == Verb::Get;
    command.delta = u64::from(verb == Verb::Increment);
    let mut flags: Vec<Bytes> = Vec::new();
    for flag in words {
        if flags.iter().any(|earlier| earlier[0] == flag[0]) {
            return Err("CLIENT_ERROR duplicate flag");
        }
        apply(flag[0], &flag[1..], &mut command)?;
        flags.push(flag);
    }
    let is_quiet = flags.iter().any(|flag| flag[0] == b'q');
    Ok(Request::Item(Box::new(command), Style { form: Form::Meta { key, flags }, is_quiet }))
}

fn apply(letter: u8, token: &[u8], command: &mut Command) -> Result<(), &'static str> {
    let time = || parse_time(token).ok_or(BAD_TOKEN);
    let number = || parse_number::<u64>(token).ok_or(BAD_TOKEN);
    match letter {
        b'b' => {
            let key = BASE64_STANDARD.decode(&command.key);
            command.key = check_key(key.map_err(|_| "CLIENT_ERROR error decoding key")?.into())?;
        }
        b'v' => command.wants_value = true,
        b'u' => command.is_no_use = true,
        b'h' | b'l' => command.wants_last_use = true,
        b'x' => command.keeps_item = true,
        b'I' => command.invalidates = true,
        b'T' => command.expiry = Some(time()?),
        b'N' => command.vivify = Some(time()?),
        b'R' => command.recache = Some(time()?),
        b'F' => command.flags = parse_number(token).ok_or(BAD_FORMAT)?,
        b'C' => command.expected_cas = Some(number()?),
        b'E' => command.new_cas = Some(number()?),
        b'D' => command.delta = number()?,
        b'J' => command.initial = number()?,
        b'M' => command.set_verb(mode(command.verb(), token)?),
        b'O' if token.len() >= MAX_OPAQUE_BYTES => {
            return Err("CLIENT_ERROR opaque token too long");
        }
        // These concern only the reply, or a proxy.
        b'c' | b'f' | b'k' | b'q' | b's' | b't' | b'O' | b'P' | b'L' => {}
        _ => return Err("CLIENT_ERROR invalid flag"),
    }
    Ok(())
}

fn mode(verb: Verb, token: &[u8]) -> Result<Verb, &'static str> {
    Ok(match (verb, &token.to_ascii_uppercase()[..]) {
        (Verb::Set, b"E") => Verb::Add,
        (Verb::Set, b"R") => Verb::Replace,
        (Verb::Set, b"A") => Verb::Append,
        (Verb::Set, b"P") => Verb::Prepend,
        (Verb::Increment, b"D" | b"-") => Verb::Decrement,
        (Verb::Set, b"S") | (Verb::Increment, b"I" | b"+") | (Verb::Get | Verb::Delete, [_]) => {
            verb
        }
        _ => return Err("CLIENT_ERROR invalid mode"),
    })
}
