//! `XREAD` and `XREADGROUP`.

use std::time::Duration;

use bytes::Bytes;

use super::groups::Progress;
use super::record::{ENTRY, Entry, Group, OWNED, Pending, Record};
use super::{Stream, StreamId, clamped, no_key_or_group, text, zero_is_all};
use crate::collections::is;
use crate::number::parse_integer;
use crate::run::size_of_reply;
use crate::{Blocking, Error, KeySet, Kind, Reply};

/// The most entries for a client that has waited, and has given no count.
const RESUMED_COUNT: u64 = 1000;

const NEW_WITHOUT_GROUP: Error = Error::fixed(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> \
     option.",
);
const LAST_WITH_GROUP: Error = Error::fixed(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of \
     this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would \
     just return an empty result set.",
);

/// The arguments. One id for each key follows the keys.
#[derive(Default)]
pub(crate) struct Read<'a> {
    pub(crate) keys: &'a [Bytes],
    ids: &'a [Bytes],
    /// The names of the group and the consumer.
    member: Option<[&'a Bytes; 2]>,
    count: u64,
    block_ms: Option<u64>,
    skips_pending: bool,
}

impl<'a> Read<'a> {
    pub(crate) fn parse(mut args: &'a [Bytes]) -> Result<Self, Error> {
        let has_group = args.split_off_first().is_some_and(|name| is(name, "xreadgroup"));
        let check_group = |option| {
            has_group.then_some(()).ok_or_else(|| {
                Error::new(format!(
                    "ERR The {option} option is only supported by XREADGROUP. You called XREAD \
                     instead."
                ))
            })
        };
        let mut read = Self::default();
        loop {
            args = match args {
                [name, ms, rest @ ..] if is(name, "block") => {
                    read.block_ms = Some(parse_timeout(ms)?);
                    rest
                }
                [name, count, rest @ ..] if is(name, "count") => {
                    read.count = clamped(count)?;
                    rest
                }
                [name, group, consumer, rest @ ..] if is(name, "group") => {
                    check_group("GROUP")?;
                    read.member = Some([group, consumer]);
                    rest
                }
                [name, rest @ ..] if is(name, "noack") => {
                    check_group("NOACK")?;
                    read.skips_pending = true;
                    rest
                }
                [name, _, ..] if is(name, "streams") => break,
                _ => return Err(Error::SYNTAX),
            };
        }
        if args.len().is_multiple_of(2) {
            let name = if has_group { "xreadgroup" } else { "xread" };
            let newest = if has_group { '>' } else { '$' };
            return Err(Error::new(format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{newest}' \
                 must be specified."
            )));
        }
        if has_group && read.member.is_none() {
            return Err(Error::fixed("ERR Missing GROUP option for XREADGROUP"));
        }
        let (keys, ids) = args[1..].split_at(args.len() / 2);
        Ok(Self { keys, ids, ..read })
    }

    pub(crate) fn blocking(&self) -> Option<Blocking> {
        let timeout = Some(self.block_ms?).filter(|ms| *ms > 0).map(Duration::from_millis);
        let group = self.member.map(|[group, _]| group.clone());
        // A read of pending entries never waits. The reply to a timeout would say that there are
        // none.
        if group.is_some() && self.ids.iter().any(|id| id != ">") {
            return None;
        }
        Some(Blocking { keys: self.keys.to_vec(), kind: Kind::Stream, timeout, group })
    }

    /// The first records after an id.
    fn after<R: Record>(
        &self,
        stream: &mut Stream<'_>,
        tag: u8,
        within: &[&[u8]],
        id: StreamId,
    ) -> Result<Vec<R>, Error> {
        let Some(first) = id.next() else { return Ok(Vec::new()) };
        let span = stream.between(tag, within, first, StreamId::MAX)?;
        stream.list(&span.first(zero_is_all(self.count)))
    }

    /// Gives a consumer the entries that its group has not seen.
    fn deliver(
        &self,
        stream: &mut Stream<'_>,
        mut group: Group,
        consumer: &Bytes,
    ) -> Result<Vec<Reply>, Error> {
        let entries: Vec<Entry> = self.after(stream, ENTRY, &[], group.last_delivered_id)?;
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        let progress = Progress::of(stream)?;
        let delivered_at_ms = stream.now_ms();
        for &Entry { id, .. } in &entries {
            progress.advance(&mut group, id);
            if !self.skips_pending {
                let pending =
                    Pending { id, consumer: consumer.clone(), delivered_at_ms, deliveries: 1 };
                stream.assign(&group.name, &pending)?;
            }
        }
        stream.set_group(&group)?;
        Ok(entries.into_iter().map(Entry::reply).collect())
    }

    /// Gives a consumer its pending entries after an id again.
    fn redeliver(
        &self,
        stream: &mut Stream<'_>,
        group: &[u8],
        consumer: &[u8],
        id: StreamId,
    ) -> Result<Vec<Reply>, Error> {
        let owned: Vec<Pending> = self.after(stream, OWNED, &[group, consumer], id)?;
        let replies = owned.into_iter().map(|mut pending| {
            let Some(entry) = stream.entry(pending.id)? else {
                return Ok(Reply::Array(vec![pending.id.reply(), Reply::NullArray]));
            };
            pending.delivered_at_ms = stream.now_ms();
            pending.deliveries = pending.deliveries.saturating_add(1);
            stream.assign(group, &pending)?;
            stream.reply(entry)
        });
        replies.collect()
    }

    /// The entries of one stream. Replaces the id `$` by its value.
    fn serve(
        &self,
        stream: &mut Stream<'_>,
        key: &[u8],
        id: &mut Bytes,
        is_resumed: bool,
    ) -> Result<Vec<Reply>, Error> {
        let Some([name, consumer]) = self.member else {
            match &id[..] {
                b">" => return Err(NEW_WITHOUT_GROUP),
                b"$" => *id = stream.metadata.last_id.to_string().into(),
                _ => {}
            }
            let entries = self.after(stream, ENTRY, &[], StreamId::parse(id)?)?;
            return Ok(entries.into_iter().map(Entry::reply).collect());
        };
        let entries = match (stream.group(name)?, &id[..]) {
            (None, _) => {
                let error = no_key_or_group(key, name);
                return Err(Error::new(format!("{error} in XREADGROUP with GROUP option")));
            }
            (_, b"$") => return Err(LAST_WITH_GROUP),
            (Some(group), b">") => self.deliver(stream, group, consumer)?,
            _ => self.redeliver(stream, name, consumer, StreamId::parse(id)?)?,
        };
        if stream.is_changed {
            stream.see(name, consumer, 1)?;
        } else if !is_resumed {
            // A reader that was woken in vain writes nothing, or readers would wake each other.
            stream.note_attempt(name, consumer)?;
        }
        Ok(entries)
    }
}

pub(super) fn xread(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut read = Read::parse(args)?;
    if slots.is_in_script && read.block_ms.is_some() {
        let name = text(&args[0]);
        return Err(Error::new(format!(
            "ERR {name} command is not allowed with BLOCK option from scripts"
        )));
    }
    let is_resumed = slots.is_resumed;
    if is_resumed && read.count == 0 {
        read.count = RESUMED_COUNT;
    }
    let mut resolved = args.to_vec();
    let mut found = Vec::new();
    let mut bytes = 0;
    for (key, id) in read.keys.iter().zip(&mut resolved[args.len() - read.keys.len()..]) {
        let slot = &mut if is_resumed { slots.open(key) } else { slots.open_source(key) };
        slot.budget().reserve(bytes)?;
        let mut stream = Stream::open(slot)?;
        let entries = read.serve(&mut stream, key, id, is_resumed)?;
        stream.finish(())?;
        bytes += entries.iter().map(size_of_reply).sum::<usize>();
        if !entries.is_empty() || (read.member.is_some() && *id != ">") {
            found.push((Reply::Bulk(key.clone()), Reply::Array(entries)));
        }
    }
    // Redis looks each key up twice, and announces both misses.
    for key in read.keys.iter().filter(|_| !is_resumed) {
        slots.source(key);
    }
    if !found.is_empty() {
        return Ok(Reply::NestedMap(found));
    }
    slots.resolved = (read.block_ms.is_some() && resolved != args).then_some(resolved);
    Ok(Reply::NullArray)
}

fn parse_timeout(ms: &[u8]) -> Result<u64, Error> {
    let ms = parse_integer(ms)
        .map_err(|_| Error::fixed("ERR timeout is not an integer or out of range"))?;
    ms.try_into().map_err(|_| Error::fixed("ERR timeout is negative"))
}
