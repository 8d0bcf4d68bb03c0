//! Finds the names and the ends of the parts that are not decoded.

use std::io::Read;

use super::input::Input;
use super::text::Text;
use crate::Error;
use crate::format::{FIRST_VALKEY_VERSION, code};

/// The alphabet of the nine characters in a module's id.
const MODULE_ALPHABET: &[u8; 64] =
    b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Enough of a library's code for its first line, `#!lua name=NAME`.
const FIRST_LINE_BYTES: usize = 512;

/// Whether [`skip_value`] knows the code.
pub(super) fn is_value(code: u8, version: u16) -> bool {
    code == code::MODULE || (code == code::ARRAY && version < FIRST_VALKEY_VERSION)
}

/// Returns the name of the value's type.
pub(super) fn skip_value(input: &mut Input<impl Read>, code: u8) -> Result<String, Error> {
    if code == code::MODULE {
        return skip_module(input);
    }
    let count = input.length()?;
    let has_cursor = input.length()? != 0;
    input.skip_lengths(has_cursor.into())?;
    for _ in 0..count {
        // The index, and the tag of a string, an integer, a float or a short string.
        input.length()?;
        match input.length()? {
            0 | 3 => Text::open(input)?.skip_rest()?,
            1 | 2 => input.skip(8)?,
            _ => return Err(Error::Corrupt("an element of an array has an unknown tag")),
        }
    }
    Ok("array".to_owned())
}

/// Returns the name of the module's type.
pub(super) fn skip_module(input: &mut Input<impl Read>) -> Result<String, Error> {
    // The lowest 10 bits are the module's own version.
    let id = input.length()? >> 10;
    skip_module_fields(input)?;
    let character = |index: u32| char::from(MODULE_ALPHABET[(id >> (6 * index)) as usize & 0x3f]);
    Ok((0..9).rev().map(character).collect())
}

/// A module tags each field, so that servers without it can find the end.
fn skip_module_fields(input: &mut Input<impl Read>) -> Result<(), Error> {
    loop {
        match input.length()? {
            0 => return Ok(()),
            1 | 2 => input.skip_lengths(1)?,
            3 => input.skip(size_of::<f32>() as u64)?,
            4 => input.skip(size_of::<f64>() as u64)?,
            5 => Text::open(input)?.skip_rest()?,
            _ => return Err(Error::Corrupt("a field of a module has an unknown tag")),
        }
    }
}

/// Returns the library's name.
pub(super) fn skip_library(input: &mut Input<impl Read>) -> Result<String, Error> {
    let code = Text::open(input)?.start(FIRST_LINE_BYTES)?;
    let code = String::from_utf8_lossy(&code);
    let name = code.split_whitespace().find_map(|word| word.strip_prefix("name="));
    Ok(name.unwrap_or_default().to_owned())
}

pub(super) fn skip_key_metadata(input: &mut Input<impl Read>) -> Result<(), Error> {
    for _ in 0..input.length()? {
        // The name and version of the metadata's class.
        input.skip(4)?;
        skip_module_fields(input)?;
    }
    Ok(())
}

/// The name of a migration, and its ranges of slots.
pub(super) fn skip_slot_migration(input: &mut Input<impl Read>) -> Result<(), Error> {
    Text::open(input)?.skip_rest()?;
    for _ in 0..input.length()? {
        input.skip_lengths(2)?;
    }
    Ok(())
}
