//! The string functions whose time in Lua's own library is not bounded by the size of the heap.

use std::ops::Range;

use memchr::memmem;
use mlua::{LuaString, MultiValue, Value};

use crate::arguments::{Arguments, truncate};
use crate::convert::VALUE_STEPS;
use crate::fault::Fault;
use crate::host::Module;
use crate::pattern::{Capture, Matcher};

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    module.define("find", find)?;
    module.define("match", first_match)?;
    module.define("gsub", substitute)?;
    module.define("rep", repeat)
}

/// Adds what `sandbox.lua` needs for `gmatch`, and for `gsub` with a function or a table.
pub(super) fn install_internals(native: &Module<'_>) -> mlua::Result<()> {
    native.define("scan", scan)?;
    native.define("gsub", |args| {
        let (text, pattern) = (args.string(0)?.as_bytes(), args.string(1)?.as_bytes());
        substitution_limit(args, &Matcher::new(args.meter(), &text, &pattern)?.with_anchor())
    })
}

fn find(args: &Arguments<'_>) -> Result<MultiValue, Fault> {
    let (text, pattern) = (args.string(0)?.as_bytes(), args.string(1)?.as_bytes());
    let offset = start_offset(args, text.len())?;
    let mut matcher = Matcher::new(args.meter(), &text, &pattern)?.with_anchor();
    let found = if args.is_true(3) || matcher.is_literal()? {
        let index = memmem::find(&text[offset..], &pattern);
        // The search takes linear time, but is slower than a copy on repetitive text.
        args.meter().charge((index.unwrap_or(text.len() - offset) + pattern.len()) as u64 / 16)?;
        index.map(|index| offset + index..offset + index + pattern.len())
    } else {
        matcher.search(offset)?
    };
    let Some(found) = found else { return Ok(vec![Value::Nil].into()) };
    let mut results = values(args, &text, matcher.captures())?;
    results.push_front(integer(found.end));
    results.push_front(integer(found.start + 1));
    Ok(results)
}

fn first_match(args: &Arguments<'_>) -> Result<MultiValue, Fault> {
    let (text, pattern) = (args.string(0)?.as_bytes(), args.string(1)?.as_bytes());
    let mut matcher = Matcher::new(args.meter(), &text, &pattern)?.with_anchor();
    match matcher.search(start_offset(args, text.len())?)? {
        Some(found) => captures_or_whole(args, &text, &matcher, &found),
        None => Ok(vec![Value::Nil].into()),
    }
}

/// Takes a text, a pattern, an offset, and whether `^` is an anchor. Returns the offsets of the
/// next match and its captures, or nothing.
fn scan(args: &Arguments<'_>) -> Result<MultiValue, Fault> {
    let (text, pattern) = (args.string(0)?.as_bytes(), args.string(1)?.as_bytes());
    let matcher = Matcher::new(args.meter(), &text, &pattern)?;
    let mut matcher = if args.is_true(3) { matcher.with_anchor() } else { matcher };
    let Some(found) = matcher.search(args.number(2)? as usize)? else {
        return Ok(MultiValue::new());
    };
    let mut results = captures_or_whole(args, &text, &matcher, &found)?;
    results.push_front(integer(found.end));
    results.push_front(integer(found.start));
    Ok(results)
}

/// `gsub` with a string as the replacement.
fn substitute(args: &Arguments<'_>) -> Result<(LuaString, i64), Fault> {
    let (text, pattern) = (args.string(0)?.as_bytes(), args.string(1)?.as_bytes());
    let template = args.try_string(2)?;
    let template =
        template.ok_or_else(|| args.bad(2, "string/function/table expected"))?.as_bytes();
    let meter = args.meter();
    let mut matcher = Matcher::new(meter, &text, &pattern)?.with_anchor();
    let limit = substitution_limit(args, &matcher)?;
    let (mut result, mut count, mut copied, mut offset) = (Vec::new(), 0, 0, 0);
    while count < limit
        && let Some(found) = matcher.search(offset)?
    {
        meter.append(&mut result, &text[copied..found.start])?;
        let mut rest = &template[..];
        while let Some(escape) = memchr::memchr(b'%', rest) {
            meter.append(&mut result, &rest[..escape])?;
            let capture = match rest.get(escape + 1).copied().unwrap_or(0) {
                b'0' => Capture::Text(found.start, found.end),
                b'1' if matcher.captures().is_empty() => Capture::Text(found.start, found.end),
                digit @ b'1'..=b'9' => *(matcher.captures().get(usize::from(digit - b'1')))
                    .ok_or_else(|| Fault::message("invalid capture index"))?,
                literal => {
                    result.push(literal);
                    Capture::Text(0, 0)
                }
            };
            match capture {
                Capture::Text(start, end) => meter.append(&mut result, &text[start..end])?,
                Capture::Position(at) => {
                    meter.append(&mut result, (at + 1).to_string().as_bytes())?;
                }
                Capture::Open(_) => return Err(Fault::message("unfinished capture")),
            }
            rest = rest.get(escape + 2..).unwrap_or_default();
        }
        meter.append(&mut result, rest)?;
        (count, copied, offset) = (count + 1, found.end, found.end.max(found.start + 1));
    }
    meter.append(&mut result, &text[copied..])?;
    Ok((args.lua.create_string(result)?, count))
}

fn substitution_limit(args: &Arguments<'_>, matcher: &Matcher<'_>) -> Result<i64, Fault> {
    let limit = args.integer_or(3, i64::MAX)?;
    Ok(if matcher.is_anchored() { limit.min(1) } else { limit })
}

fn repeat(args: &Arguments<'_>) -> Result<LuaString, Fault> {
    let text = args.string(0)?.as_bytes();
    let count = usize::try_from(truncate(args.number(1)?)).unwrap_or(0);
    let length = text.len().saturating_mul(count);
    args.meter().reserve(length)?;
    args.meter().charge_bytes(length)?;
    Ok(args.lua.create_string(text.repeat(count))?)
}

/// The third argument, which counts from 1 or from the end, as an offset within the text.
fn start_offset(args: &Arguments<'_>, length: usize) -> Result<usize, Fault> {
    let position = args.integer_or(2, 1)?;
    let distance = usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX);
    Ok(match position {
        ..0 => length.saturating_sub(distance),
        _ => distance.saturating_sub(1).min(length),
    })
}

fn captures_or_whole(
    args: &Arguments<'_>,
    text: &[u8],
    matcher: &Matcher<'_>,
    found: &Range<usize>,
) -> Result<MultiValue, Fault> {
    match matcher.captures() {
        [] => values(args, text, &[Capture::Text(found.start, found.end)]),
        captures => values(args, text, captures),
    }
}

fn values(args: &Arguments<'_>, text: &[u8], captures: &[Capture]) -> Result<MultiValue, Fault> {
    let value = |capture: &Capture| match *capture {
        Capture::Text(start, end) => {
            args.meter().charge(VALUE_STEPS)?;
            args.meter().charge_bytes(end - start)?;
            Ok(Value::String(args.lua.create_string(&text[start..end])?))
        }
        Capture::Position(at) => Ok(integer(at + 1)),
        Capture::Open(_) => Err(Fault::message("unfinished capture")),
    };
    captures.iter().map(value).collect()
}

fn integer(number: usize) -> Value {
    Value::Number(number as f64)
}
