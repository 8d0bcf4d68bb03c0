//! `DUMP` and `RESTORE`, which move a value in Redis's own format.

use std::ops::ControlFlow;

use bytes::Bytes;
use kvorum_btree::Pages;
use kvorum_rdb::{self as rdb, Element, Encoder, Outcome, Payload, Writer};

use super::expiry::set_expiry;
use crate::collections::rdb::{Chunk, encode, own_kind, rdb_kind};
use crate::collections::{append, is};
use crate::number::parse_integer;
use crate::paged::{self, Chunks, Root};
use crate::strings::stored;
use crate::table::Command;
use crate::{Entry, Error, Key, Kind, Reason, Reply};

/// The cost of converting an element.
const STEPS_PER_ELEMENT: u64 = 20;
/// Decompressing and parsing take longer than copying, which [`Budget`](crate::Budget) assumes.
const DECODED_BYTES_PER_STEP: u64 = 4;
/// [`Chunks`] returns a value of up to this size at once.
const WHOLE_BYTES: u64 = 1 << 20;
/// Storing a chunk takes this many times its memory, for its sorted and encoded copies.
const CHUNK_COPIES: usize = 3;

const BUSY_KEY: Error = Error::fixed("BUSYKEY Target key name already exists.");
const BAD_FORMAT: Error = Error::fixed("ERR Bad data format");

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("dump", 2, dump, "Returns a value in Redis's own format.").differs(
        "Other bytes than Redis returns, which Redis 5 and later restore. A stream may need 7.",
    ),
    Command::write("restore", -4, restore, "Creates a key from a reply to DUMP.").differs(
        "Takes the payloads of Redis up to 8.8 and Valkey up to 9, except for modules, arrays and \
         hashes with expiring fields. `IDLETIME` and `FREQ` have no effect.",
    ),
    Command::write("restore-asking", -4, restore, "Creates a key, like RESTORE."),
];

#[derive(Default)]
struct Options {
    replaces: bool,
    is_absolute: bool,
}

fn dump(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let Some(entry) = slot.entry().cloned() else { return Ok(Reply::Null) };
    // The body is copied once, behind its head.
    let flat_bytes = paged::flat_bytes(&entry);
    slot.budget().fit::<[u8; 2]>(flat_bytes as usize)?;
    let mut encoder = Encoder::new(rdb_kind(entry.kind));
    let mut body = Vec::new();
    if entry.kind == Kind::String {
        encoder.push(Element::Piece(stored::whole(slot)?.unwrap_or_default()), &mut body);
    } else {
        // Only a flat stream has no length, and each of its parts has some bytes.
        let length = paged::length(&entry).unwrap_or(flat_bytes / 16);
        slot.budget().spend(length.saturating_mul(STEPS_PER_ELEMENT))?;
        if flat_bytes <= WHOLE_BYTES {
            slot.budget().fit::<[Bytes; 2]>(length as usize)?;
        }
        // This makes the pages readable.
        Root::read(slot)?;
        let mut chunks = Chunks::new(&entry);
        while let Some(elements) = chunks.next(&mut |number| slot.read(number).ok())? {
            encode(elements, &mut encoder, &mut body);
        }
    }
    let mut writer = Writer::payload(encoder.finish(&mut body));
    writer.body(&body);
    drop(body);
    Ok(Reply::bulk(writer.finish()))
}

/// The checks come in the order of Redis.
fn restore(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let options = Options::parse(&args[4..])?;
    if !options.replaces && slot.entry().is_some() {
        return Err(BUSY_KEY);
    }
    let time_ms = u64::try_from(parse_integer(&args[2])?)
        .map_err(|_| Error::fixed("ERR Invalid TTL value, must be >= 0"))?;
    let now_ms = slot.context().now_ms;
    let expires_at_ms = match time_ms {
        0 => slot.default_expiry(),
        _ if options.is_absolute => Some(time_ms),
        _ => Some(now_ms.saturating_add(time_ms).min(i64::MAX as u64)),
    };
    let payload = open(slot, &args[3])?;
    let kind = own_kind(payload.kind());
    if expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms) {
        // A corrupt payload must not delete the key either.
        read(slot, &payload, |_, _| Ok(()))?;
        slot.delete();
    } else if kind == Kind::String {
        let string = read_string(slot, &payload)?;
        slot.set(Entry::new(kind, string, expires_at_ms))?;
    } else if slot.has_pages() {
        store_in_chunks(slot, &payload)?;
        set_expiry(slot, expires_at_ms)?;
    } else {
        let flat = read_flat(slot, &payload)?;
        slot.set(Entry::new(kind, flat, expires_at_ms))?;
    }
    Ok(Reply::OK)
}

/// Checks a payload, and pays for decoding it.
fn open<'a>(slot: &mut Key<'_>, bytes: &'a [u8]) -> Result<Payload<'a>, Error> {
    slot.budget().spend(bytes.len() as u64 / DECODED_BYTES_PER_STEP)?;
    let payload = Payload::parse(bytes).map_err(refusal)?;
    // A small payload can expand 88-fold, so this is refused before anything is decompressed.
    let expanded_bytes = payload.expanded_bytes();
    slot.budget().fit::<u8>(usize::try_from(expanded_bytes).unwrap_or(usize::MAX))?;
    slot.budget().spend(expanded_bytes / DECODED_BYTES_PER_STEP)?;
    Ok(payload)
}

/// Passes each element to `accept`. There is at least one.
fn read(
    slot: &mut Key<'_>,
    payload: &Payload<'_>,
    mut accept: impl FnMut(&mut Key<'_>, Element) -> Result<(), Error>,
) -> Result<(), Error> {
    let element_bytes = slot.context().max_value_bytes;
    let mut result = Err(BAD_FORMAT);
    let mut visit = |element| {
        slot.budget().spend(STEPS_PER_ELEMENT)?;
        if let Element::Field { expires_at_ms: Some(_), .. } = element {
            return Err(unsupported(
                "a field of the hash has a TTL, which Kvorum does not support",
            ));
        }
        accept(slot, element)
    };
    let outcome = payload.read(element_bytes, |element| {
        result = visit(element);
        if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    if let Outcome::ElementTooLarge(bytes) = outcome.map_err(refusal)? {
        return slot.check_element(usize::try_from(bytes).unwrap_or(usize::MAX));
    }
    result
}

fn read_string(slot: &mut Key<'_>, payload: &Payload<'_>) -> Result<Bytes, Error> {
    let mut string = Vec::new();
    read(slot, payload, |slot, element| {
        let Element::Piece(piece) = element else { unreachable!("a string consists of pieces") };
        slot.check_string(string.len() + piece.len())?;
        slot.budget().fit::<u8>(string.len() + piece.len())?;
        string.extend_from_slice(&piece);
        Ok(())
    })?;
    Ok(string.into())
}

/// Encodes a collection as one value. The slot stays unchanged, because without pages nothing
/// would undo a change if the command failed.
fn read_flat(slot: &mut Key<'_>, payload: &Payload<'_>) -> Result<Bytes, Error> {
    let kind = own_kind(payload.kind());
    if kind == Kind::Stream {
        return Err(unsupported("a stream needs a journal, which placement key does not have"));
    }
    let mut chunk = Chunk::new(kind);
    read(slot, payload, |slot, element| {
        chunk.push(element);
        slot.check_size(chunk.min_flat_bytes())?;
        Ok(slot.budget().fit::<[u8; CHUNK_COPIES]>(chunk.memory_bytes())?)
    })?;
    chunk.take().encode().map_err(|_| BAD_FORMAT)
}

/// Replaces the key while the payload is read. Only a [`Database`](crate::database::Database) has
/// pages, and it discards the slots of a command that fails.
fn store_in_chunks(slot: &mut Key<'_>, payload: &Payload<'_>) -> Result<(), Error> {
    slot.delete();
    let mut chunk = Chunk::new(own_kind(payload.kind()));
    read(slot, payload, |slot, element| {
        chunk.push(element);
        slot.budget().fit::<[u8; CHUNK_COPIES]>(chunk.memory_bytes())?;
        if chunk.is_full() {
            append(slot, &chunk.take())?;
        }
        Ok(())
    })?;
    if !chunk.is_empty() {
        append(slot, &chunk.take())?;
    }
    Ok(())
}

fn refusal(error: rdb::Error) -> Error {
    match error {
        rdb::Error::NotRdb | rdb::Error::Checksum => {
            Error::fixed("ERR DUMP payload version or checksum are wrong")
        }
        rdb::Error::Foreign(name) => unsupported(&format!("Kvorum does not have its type, {name}")),
        _ => BAD_FORMAT,
    }
}

fn unsupported(why: &str) -> Error {
    Error::new(format!("ERR RESTORE of this value is not supported: {why}"))
        .with_reason(Reason::UnsupportedCommand)
}

impl Options {
    fn parse(args: &[Bytes]) -> Result<Self, Error> {
        let mut options = Self::default();
        let mut has_idle_time = false;
        let mut has_frequency = false;
        let mut args = args.iter();
        while let Some(name) = args.next() {
            if is(name, "replace") {
                options.replaces = true;
            } else if is(name, "absttl") {
                options.is_absolute = true;
            } else if is(name, "idletime") && !has_frequency {
                has_idle_time = true;
                if parse_integer(args.next().ok_or(Error::SYNTAX)?)? < 0 {
                    return Err(Error::fixed("ERR Invalid IDLETIME value, must be >= 0"));
                }
            } else if is(name, "freq") && !has_idle_time {
                has_frequency = true;
                if u8::try_from(parse_integer(args.next().ok_or(Error::SYNTAX)?)?).is_err() {
                    return Err(Error::fixed("ERR Invalid FREQ value, must be >= 0 and <= 255"));
                }
            } else {
                return Err(Error::SYNTAX);
            }
        }
        Ok(options)
    }
}
