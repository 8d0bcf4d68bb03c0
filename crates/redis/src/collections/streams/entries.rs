//! The commands that add, return and remove entries.

use bytes::Bytes;
use kvorum_btree::Edit;

use super::record::{ENTRY, Entry, Record, id_key, size_of_fields};
use super::stream::Span;
use super::{Stream, StreamId, clamped, integer, unsigned, zero_is_all};
use crate::collections::is;
use crate::{Error, Key, Reply};

/// With `~`, Redis trims whole nodes, which have at most this many entries and bytes.
pub(super) const NODE_ENTRIES: u64 = 100;
const NODE_BYTES: u64 = 4096;
const DEFAULT_LIMIT: u64 = 100 * NODE_ENTRIES;

pub(super) fn xadd(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut rest = &args[2..];
    let mut trim = Trim::default();
    let mut creates = true;
    trim.parse(&mut rest)?;
    while let [name, tail @ ..] = rest
        && is(name, "nomkstream")
    {
        creates = false;
        rest = tail;
        trim.parse(&mut rest)?;
    }
    let wanted = rest.split_off_first().map(|text| NewId::parse(text)).transpose()?;
    trim.check()?;
    let (Some(wanted), (pairs @ [_, ..], [])) = (wanted, rest.as_chunks::<2>()) else {
        return Err(Error::arity("xadd"));
    };
    if let NewId::Exactly(StreamId::MIN) = wanted {
        return Err(Error::fixed("ERR The ID specified in XADD must be greater than 0-0"));
    }
    let mut stream = Stream::open(slot)?;
    if !creates && !stream.exists() {
        return Ok(Reply::Null);
    }
    let id = wanted.after(stream.metadata.last_id, stream.now_ms())?;
    let entry = Entry { id, fields: pairs.iter().cloned().map(Into::into).collect() };
    stream.slot.check_element(size_of_fields(&entry.fields))?;
    let end = stream.len();
    let key = id_key(ENTRY, &[], id);
    stream.root.trees[0].edit(&mut stream.slot, [Edit::insert(end, &key, &entry.encode())])?;
    stream.metadata.last_id = id;
    stream.metadata.entries_added = stream.metadata.entries_added.saturating_add(1);
    stream.is_changed = true;
    stream.slot.event = Some(if trim.apply(&mut stream)? > 0 { "xadd xtrim" } else { "xadd" });
    stream.finish(id.reply())
}

pub(super) fn xdel(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut stream = Stream::open(slot)?;
    let mut count = 0;
    for text in if stream.exists() { &args[2..] } else { &[] } {
        let id = StreamId::parse(text)?;
        if stream.has_entry(id)? {
            stream.set(id_key(ENTRY, &[], id), None)?;
            stream.metadata.max_deleted_id = stream.metadata.max_deleted_id.max(id);
            count += 1;
        }
    }
    stream.slot.event = Some("xdel");
    stream.finish(integer(count))
}

pub(super) fn xlen(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    Ok(integer(Stream::open(slot)?.len()))
}

pub(super) fn xrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    range(slot, &args[2], &args[3], &args[4..], Span::first)
}

pub(super) fn xrevrange(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut reply = range(slot, &args[3], &args[2], &args[4..], Span::last)?;
    if let Reply::Array(entries) = &mut reply {
        entries.reverse();
    }
    Ok(reply)
}

pub(super) fn xsetid(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let too_small = |what, than| {
        Err(Error::new(format!("ERR The {what} specified in XSETID is smaller than {than}")))
    };
    let id = StreamId::parse(&args[2])?;
    let mut added = None;
    let mut deleted = StreamId::MIN;
    for option in args[3..].chunks(2) {
        match option {
            [name, text] if is(name, "entriesadded") => {
                added = Some(unsigned(text, "ERR entries_added must be positive")?);
            }
            [name, text] if is(name, "maxdeletedid") => deleted = StreamId::parse(text)?,
            _ => return Err(Error::SYNTAX),
        }
        if id < deleted {
            return too_small("ID", "the provided max_deleted_entry_id");
        }
    }
    let mut stream = Stream::open(slot)?;
    if !stream.exists() {
        return Err(Error::NO_SUCH_KEY);
    } else if id < stream.metadata.max_deleted_id {
        return too_small("ID", "current max_deleted_entry_id");
    } else if id < stream.top_id()? {
        return too_small("ID", "the target stream top item");
    } else if added.is_some_and(|added| added < stream.len()) {
        return too_small("entries_added", "the target stream length");
    }
    stream.metadata.last_id = id;
    stream.metadata.entries_added = added.unwrap_or(stream.metadata.entries_added);
    if deleted != StreamId::MIN {
        stream.metadata.max_deleted_id = deleted;
    }
    stream.is_changed = true;
    stream.slot.event = Some("xsetid");
    stream.finish(Reply::OK)
}

pub(super) fn xtrim(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut rest = &args[2..];
    let mut trim = Trim::default();
    trim.parse(&mut rest)?;
    if !rest.is_empty() {
        return Err(Error::SYNTAX);
    }
    if trim.keep.is_none() && trim.limit == Some(0) {
        return Err(syntax("XTRIM must be called with a trimming strategy"));
    }
    trim.check()?;
    let mut stream = Stream::open(slot)?;
    let count = trim.apply(&mut stream)?;
    stream.slot.event = Some("xtrim");
    stream.finish(integer(count))
}

fn range(
    slot: &mut Key<'_>,
    start: &[u8],
    end: &[u8],
    options: &[Bytes],
    limit: fn(&Span, u64) -> Span,
) -> Result<Reply, Error> {
    let first = StreamId::parse_start(start)?;
    let last = StreamId::parse_end(end)?;
    let mut count = u64::MAX;
    for option in options.chunks(2) {
        match option {
            [name, text] if is(name, "count") => count = clamped(text)?,
            _ => return Err(Error::SYNTAX),
        }
    }
    let mut stream = Stream::open(slot)?;
    if count == 0 && stream.exists() {
        return Ok(Reply::NullArray);
    }
    let span = limit(&stream.between(ENTRY, &[], first, last)?, count);
    Ok(Reply::Array(stream.list(&span)?.into_iter().map(Entry::reply).collect()))
}

#[derive(Clone, Copy)]
enum NewId {
    Any,
    InMillisecond(u64),
    Exactly(StreamId),
}

impl NewId {
    fn parse(text: &[u8]) -> Result<Self, Error> {
        Ok(match text {
            b"*" => Self::Any,
            [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => {
                Self::InMillisecond(StreamId::parse(ms)?.ms())
            }
            _ => Self::Exactly(StreamId::parse(text)?),
        })
    }

    fn after(self, last: StreamId, now_ms: u64) -> Result<StreamId, Error> {
        let next = last.next().ok_or(Error::fixed(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ))?;
        match self {
            Self::Any => Ok(next.max(StreamId::new(now_ms, 0))),
            Self::InMillisecond(ms) if ms >= next.ms() => Ok(next.max(StreamId::new(ms, 0))),
            Self::Exactly(id) if id >= next => Ok(id),
            _ => Err(Error::fixed(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}

#[derive(Default)]
struct Trim {
    keep: Option<Keep>,
    is_approximate: bool,
    limit: Option<u64>,
}

enum Keep {
    Last(u64),
    From(StreamId),
}

impl Trim {
    /// Takes its options from the start of `rest`.
    fn parse(&mut self, rest: &mut &[Bytes]) -> Result<(), Error> {
        while let [name, value, tail @ ..] = *rest {
            if is(name, "limit") {
                self.limit = Some(unsigned(value, "ERR The LIMIT argument must be >= 0.")?);
                *rest = tail;
                continue;
            } else if !is(name, "maxlen") && !is(name, "minid") {
                break;
            } else if self.keep.is_some() {
                return Err(syntax("MAXLEN and MINID options at the same time are not compatible"));
            }
            *rest = tail;
            self.is_approximate = value == "~";
            let has_operator = self.is_approximate || value == "=";
            let value = if has_operator { rest.split_off_first().unwrap_or(value) } else { value };
            self.keep = Some(if is(name, "maxlen") {
                Keep::Last(unsigned(value, "ERR The MAXLEN argument must be >= 0.")?)
            } else {
                Keep::From(StreamId::parse(value)?)
            });
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Error> {
        let missing = match self.limit {
            Some(1..) if self.keep.is_none() => "specifying a trimming strategy",
            Some(_) if !self.is_approximate => "the special ~ option",
            _ => return Ok(()),
        };
        Err(syntax(&format!("LIMIT cannot be used without {missing}")))
    }

    /// Returns the number of removed entries.
    fn apply(&self, stream: &mut Stream<'_>) -> Result<u64, Error> {
        let len = stream.len();
        let mut count = len.saturating_sub(match self.keep {
            None => len,
            Some(Keep::Last(count)) => count,
            Some(Keep::From(id)) => stream.between(ENTRY, &[], id, StreamId::MAX)?.len(),
        });
        if self.is_approximate {
            count = count.min(self.limit.map_or(DEFAULT_LIMIT, zero_is_all));
            if count < len {
                let mean_bytes = stream.root.trees[0].bytes() / len;
                count -= count % (NODE_BYTES / mean_bytes.max(1)).clamp(1, NODE_ENTRIES);
            }
        }
        let oldest = stream.all(ENTRY, &[])?.first(count);
        stream.remove(&oldest).map(|()| count)
    }
}

fn syntax(detail: &str) -> Error {
    Error::new(format!("ERR syntax error, {detail}"))
}
