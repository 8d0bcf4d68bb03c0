//! `cjson.decode`. It reads what Redis's reads, which a JSON library would refuse: strings with any
//! bytes, and numbers as in C, such as `NaN`, `+1` and `0x1f`. It builds Lua values while it
//! parses, so that the memory limit applies.

use mlua::{LuaString, Table, Value};

use super::MAX_DEPTH;
use crate::arguments::Arguments;
use crate::convert::VALUE_STEPS;
use crate::fault::Fault;

pub(super) fn decode(args: &Arguments<'_>) -> Result<Value, Fault> {
    if args.len() != 1 {
        return Err(args.bad(0, "expected 1 argument"));
    }
    let text = args.string(0)?.as_bytes();
    args.meter().charge(text.len() as u64 / 8)?;
    if let [0, _, ..] | [_, 0, ..] = text[..] {
        return Err(Fault::message("JSON parser does not support UTF-16 or UTF-32"));
    }
    // Redis reads the text as a C string.
    let text = &text[..memchr::memchr(0, &text).unwrap_or(text.len())];
    Parser { args, text, at: 0, token_at: 0 }.document()
}

enum Token {
    Scalar(Value),
    /// A bracket, a brace, a colon or a comma.
    Mark(u8),
    End,
    Invalid(&'static str),
}

/// An array or an object that has not ended yet.
struct Container {
    table: Table,
    /// In an object, the name of the field that is being read.
    field: Option<LuaString>,
}

struct Parser<'a> {
    args: &'a Arguments<'a>,
    text: &'a [u8],
    at: usize,
    /// The position that an error names.
    token_at: usize,
}

impl Parser<'_> {
    /// It does not recurse, so that it needs little stack on any thread.
    fn document(&mut self) -> Result<Value, Fault> {
        let mut open = Vec::new();
        loop {
            let mut value = self.descend(&mut open)?;
            loop {
                let Some(mut container) = open.pop() else {
                    return match self.token()? {
                        Token::End => Ok(value),
                        other => Err(self.unexpected("the end", &other)),
                    };
                };
                if self.add(&mut container, value)? {
                    open.push(container);
                    break;
                }
                value = Value::Table(container.table);
            }
        }
    }

    /// Opens containers up to the first complete value.
    fn descend(&mut self, open: &mut Vec<Container>) -> Result<Value, Fault> {
        loop {
            self.args.meter().charge(2 * VALUE_STEPS)?;
            let closing = match self.token()? {
                Token::Scalar(value) => return Ok(value),
                Token::Mark(b'[') => b']',
                Token::Mark(b'{') => b'}',
                other => return Err(self.unexpected("value", &other)),
            };
            if open.len() == MAX_DEPTH {
                return Err(Fault::Message(format!(
                    "Found too many nested data structures ({}) at character {}",
                    MAX_DEPTH + 1,
                    self.at
                )));
            }
            let table = self.args.lua.create_table()?;
            self.skip_spaces();
            if self.skip(&[closing]) {
                return Ok(Value::Table(table));
            }
            let field = if closing == b'}' { Some(self.field_name()?) } else { None };
            open.push(Container { table, field });
        }
    }

    /// Stores a value in its container, and returns whether another follows there.
    fn add(&mut self, container: &mut Container, value: Value) -> Result<bool, Fault> {
        let Some(name) = container.field.take() else {
            container.table.raw_push(value)?;
            return self.separator(b']', "comma or array end");
        };
        container.table.raw_set(name, value)?;
        if self.separator(b'}', "comma or object end")? {
            container.field = Some(self.field_name()?);
        }
        Ok(container.field.is_some())
    }

    fn separator(&mut self, closing: u8, expected: &str) -> Result<bool, Fault> {
        match self.token()? {
            Token::Mark(b',') => Ok(true),
            Token::Mark(mark) if mark == closing => Ok(false),
            other => Err(self.unexpected(expected, &other)),
        }
    }

    fn field_name(&mut self) -> Result<LuaString, Fault> {
        self.args.meter().charge(2 * VALUE_STEPS)?;
        let name = match self.token()? {
            Token::Scalar(Value::String(name)) => name,
            other => return Err(self.unexpected("object key string", &other)),
        };
        match self.token()? {
            Token::Mark(b':') => Ok(name),
            other => Err(self.unexpected("colon", &other)),
        }
    }

    fn token(&mut self) -> Result<Token, Fault> {
        self.skip_spaces();
        self.token_at = self.at;
        Ok(match self.text.get(self.at).copied() {
            None => Token::End,
            Some(mark @ (b'[' | b']' | b'{' | b'}' | b':' | b',')) => {
                self.at += 1;
                Token::Mark(mark)
            }
            Some(b'"') => match self.string() {
                Ok(bytes) => Token::Scalar(Value::String(self.args.lua.create_string(bytes)?)),
                Err(why) => {
                    self.token_at = self.at;
                    Token::Invalid(why)
                }
            },
            Some(b'0'..=b'9' | b'-' | b'+') => self.number("invalid number")?,
            _ if self.skip(b"true") => Token::Scalar(Value::Boolean(true)),
            _ if self.skip(b"false") => Token::Scalar(Value::Boolean(false)),
            _ if self.skip(b"null") => Token::Scalar(Value::NULL),
            Some(b'i' | b'I' | b'n' | b'N') => self.number("invalid token")?,
            _ => Token::Invalid("invalid token"),
        })
    }

    fn number(&mut self, complaint: &'static str) -> Result<Token, Fault> {
        let rest = &self.text[self.at..];
        let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let word = &rest[..rest.iter().take_while(is_part).count()];
        self.at += word.len();
        let mut number = str::from_utf8(word).ok().and_then(|word| word.parse().ok());
        if number.is_none() {
            // Only Lua's own conversion reads hexadecimal numbers.
            let lua = self.args.lua;
            number = lua.coerce_number(Value::String(lua.create_string(word)?))?;
        }
        Ok(number.map(Value::Number).map_or(Token::Invalid(complaint), Token::Scalar))
    }

    fn string(&mut self) -> Result<Vec<u8>, &'static str> {
        let mut bytes = Vec::new();
        self.at += 1;
        loop {
            let rest = &self.text[self.at..];
            let plain = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            bytes.extend_from_slice(&rest[..plain]);
            self.at += plain;
            if self.skip(b"\"") {
                return Ok(bytes);
            }
            let (character, length) = escape(&rest[plain..])?;
            bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            self.at += length;
        }
    }

    fn skip(&mut self, word: &[u8]) -> bool {
        let is_there = self.text[self.at..].starts_with(word);
        if is_there {
            self.at += word.len();
        }
        is_there
    }

    fn skip_spaces(&mut self) {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.text.get(self.at) {
            self.at += 1;
        }
    }

    /// The error that Redis gives.
    fn unexpected(&self, expected: &str, token: &Token) -> Fault {
        let found = match token {
            Token::Invalid(why) => why,
            Token::End => "T_END",
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(_) => "T_COMMA",
        };
        let position = self.token_at + 1;
        Fault::Message(format!("Expected {expected} but found {found} at character {position}"))
    }
}

const UNIT_BYTES: usize = r"\u0000".len();

/// The character for the escape at the start of `text`, and the length of that escape.
fn escape(text: &[u8]) -> Result<(char, usize), &'static str> {
    let character = match text {
        [] => return Err("unexpected end of string"),
        [_, b'u', ..] => {
            let units = text.as_chunks::<UNIT_BYTES>().0.iter().map_while(code_unit);
            return match char::decode_utf16(units).next() {
                Some(Ok(character)) => Ok((character, character.len_utf16() * UNIT_BYTES)),
                _ => Err("invalid unicode escape code"),
            };
        }
        [_, same @ (b'"' | b'\\' | b'/'), ..] => char::from(*same),
        [_, b'b', ..] => '\x08',
        [_, b'f', ..] => '\x0c',
        [_, b'n', ..] => '\n',
        [_, b'r', ..] => '\r',
        [_, b't', ..] => '\t',
        _ => return Err("invalid escape code"),
    };
    Ok((character, 2))
}

fn code_unit(escape: &[u8; UNIT_BYTES]) -> Option<u16> {
    let mut unit = 0;
    for digit in escape.strip_prefix(br"\u")? {
        unit = unit << 4 | char::from(*digit).to_digit(16)? as u16;
    }
    Some(unit)
}
