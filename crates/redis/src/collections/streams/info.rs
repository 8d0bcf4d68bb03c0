//! `XINFO` and `XPENDING`.

use bytes::Bytes;

use super::entries::NODE_ENTRIES;
use super::groups::Progress;
use super::record::{
    CONSUMER, Consumer, ENTRY, Entry, GROUP, Group, OWNED, PENDING, Pending, Record,
};
use super::stream::Span;
use super::{Stream, StreamId, clamped, integer, zero_is_all};
use super::{no_group, no_key_or_group, subcommand_syntax};
use crate::collections::is;
use crate::number::parse_integer;
use crate::table::map;
use crate::{Error, Key, Reply};

/// The length of the lists in `XINFO STREAM FULL`.
const DEFAULT_COUNT: u64 = 10;

pub(super) fn consumers(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let stream = &mut open(slot)?;
    stream.group(&args[3])?.ok_or_else(|| no_group(args))?;
    describe(&stream.all(CONSUMER, &[&args[3]])?, stream, |stream, consumer: Consumer| {
        let idle_ms = stream.now_ms().saturating_sub(consumer.seen_at_ms);
        Ok(map([
            ("name", Reply::Bulk(consumer.name.clone())),
            ("pending", integer(stream.all(OWNED, &[&args[3], &consumer.name])?.len())),
            ("idle", integer(idle_ms)),
            // A consumer's record has one time, and earlier versions reject a longer record. The
            // last attempt stands in for the last success, so no busy consumer looks inactive.
            ("inactive", integer(idle_ms)),
        ]))
    })
}

pub(super) fn groups(slot: &mut Key<'_>, _: &[Bytes]) -> Result<Reply, Error> {
    let stream = &mut open(slot)?;
    describe(&stream.all(GROUP, &[])?, stream, |stream, group: Group| {
        let counts = [
            ("name", Reply::Bulk(group.name.clone())),
            ("consumers", integer(stream.all(CONSUMER, &[&group.name])?.len())),
            ("pending", integer(stream.all(PENDING, &[&group.name])?.len())),
        ];
        Ok(map(counts.into_iter().chain(progress(stream, &group)?)))
    })
}

pub(super) fn stream(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let stream = &mut open(slot)?;
    let count = match &args[3..] {
        [] => None,
        [full] if is(full, "full") => Some(DEFAULT_COUNT),
        [full, name, count] if is(full, "full") && is(name, "count") => {
            Some(parse_integer(count)?.try_into().map_or(DEFAULT_COUNT, zero_is_all))
        }
        _ => return Err(subcommand_syntax(args)),
    };
    let nodes = stream.len().div_ceil(NODE_ENTRIES);
    let mut fields = vec![
        ("length", integer(stream.len())),
        ("radix-tree-keys", integer(nodes)),
        ("radix-tree-nodes", integer(nodes + 1)),
        ("last-generated-id", stream.metadata.last_id.reply()),
        ("max-deleted-entry-id", stream.metadata.max_deleted_id.reply()),
        ("entries-added", integer(stream.metadata.entries_added)),
        ("recorded-first-entry-id", stream.first_id()?.reply()),
    ];
    let entries = stream.all(ENTRY, &[])?;
    let groups = stream.all(GROUP, &[])?;
    if let Some(count) = count {
        let entries = describe(&entries.first(count), stream, |_, entry| Ok(Entry::reply(entry)))?;
        let groups = describe(&groups, stream, |stream, group| full_group(stream, &group, count))?;
        fields.extend([("entries", entries), ("groups", groups)]);
    } else {
        fields.push(("groups", integer(groups.len())));
        for (name, span) in [("first-entry", entries.first(1)), ("last-entry", entries.last(1))] {
            fields.push((name, stream.list(&span)?.pop().map_or(Reply::Null, Entry::reply)));
        }
    }
    Ok(map(fields))
}

pub(super) fn xpending(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut rest = &args[3..];
    let mut min_idle_ms = 0;
    match rest.len() {
        0 => return summary(&mut open_with_group(slot, args)?, &args[2]),
        3..=6 if is(&rest[0], "idle") => {
            min_idle_ms = clamped(&rest[1])?;
            rest = &rest[2..];
        }
        3..=6 => {}
        _ => return Err(Error::SYNTAX),
    }
    let [start, end, count, consumer @ ..] = rest else { return Err(Error::SYNTAX) };
    let count = clamped(count)?;
    let first = StreamId::parse_start(start)?;
    let last = StreamId::parse_end(end)?;
    let mut stream = open_with_group(slot, args)?;
    let span = match consumer.first() {
        Some(consumer) => stream.between(OWNED, &[&args[2], consumer], first, last)?,
        None => stream.between(PENDING, &[&args[2]], first, last)?,
    };
    let now_ms = stream.now_ms();
    let idle_ms = |pending: &Pending| now_ms.saturating_sub(pending.delivered_at_ms);
    let found = stream.select(&span, count, |pending| idle_ms(pending) >= min_idle_ms)?;
    Ok(Reply::Array(found.iter().map(|pending| row(pending, idle_ms(pending))).collect()))
}

fn summary(stream: &mut Stream<'_>, group: &[u8]) -> Result<Reply, Error> {
    let pending = stream.all(PENDING, &[group])?;
    let mut reply = vec![integer(pending.len())];
    for end in [pending.first(1), pending.last(1)] {
        reply.push(stream.list(&end)?.pop().map_or(Reply::Null, StreamId::reply));
    }
    let consumers = stream.all(CONSUMER, &[group])?;
    let mut owners = Vec::new();
    for Consumer { name, .. } in stream.list(&consumers)? {
        if let count @ 1.. = stream.all(OWNED, &[group, &name])?.len() {
            owners.push(Reply::Array(vec![Reply::Bulk(name), Reply::bulk(count.to_string())]));
        }
    }
    reply.push(if owners.is_empty() { Reply::NullArray } else { Reply::Array(owners) });
    Ok(Reply::Array(reply))
}

fn full_group(stream: &mut Stream<'_>, group: &Group, count: u64) -> Result<Reply, Error> {
    let pending = stream.all(PENDING, &[&group.name])?;
    let rows = describe(&pending.first(count), stream, |_, pending: Pending| {
        Ok(row(&pending, pending.delivered_at_ms))
    })?;
    let consumers = stream.all(CONSUMER, &[&group.name])?;
    let consumers = describe(&consumers, stream, |stream, consumer: Consumer| {
        let owned = stream.all(OWNED, &[&group.name, &consumer.name])?;
        let rows = describe(&owned.first(count), stream, |_, pending| {
            let Pending { id, delivered_at_ms, deliveries, .. } = pending;
            Ok(Reply::Array(vec![id.reply(), integer(delivered_at_ms), integer(deliveries)]))
        })?;
        Ok(map([
            ("name", Reply::Bulk(consumer.name)),
            ("seen-time", integer(consumer.seen_at_ms)),
            ("active-time", integer(consumer.seen_at_ms)),
            ("pel-count", integer(owned.len())),
            ("pending", rows),
        ]))
    })?;
    let name = [("name", Reply::Bulk(group.name.clone()))];
    let lists =
        [("pel-count", integer(pending.len())), ("pending", rows), ("consumers", consumers)];
    Ok(map(name.into_iter().chain(progress(stream, group)?).chain(lists)))
}

fn progress(stream: &mut Stream<'_>, group: &Group) -> Result<[(&'static str, Reply); 3], Error> {
    Ok([
        ("last-delivered-id", group.last_delivered_id.reply()),
        ("entries-read", group.entries_read.map_or(Reply::Null, integer)),
        ("lag", Progress::of(stream)?.lag(group).map_or(Reply::Null, integer)),
    ])
}

fn row(pending: &Pending, ms: u64) -> Reply {
    let consumer = Reply::Bulk(pending.consumer.clone());
    Reply::Array(vec![pending.id.reply(), consumer, integer(ms), integer(pending.deliveries)])
}

/// An array with a reply for each record.
fn describe<R: Record>(
    span: &Span,
    stream: &mut Stream<'_>,
    reply: impl Fn(&mut Stream<'_>, R) -> Result<Reply, Error>,
) -> Result<Reply, Error> {
    let replies = stream.list(span)?.into_iter().map(|record| reply(stream, record));
    replies.collect::<Result<_, _>>().map(Reply::Array)
}

fn open<'a>(slot: &'a mut Key<'_>) -> Result<Stream<'a>, Error> {
    Some(Stream::open(slot)?).filter(Stream::exists).ok_or(Error::NO_SUCH_KEY)
}

pub(super) fn open_with_group<'a>(
    slot: &'a mut Key<'_>,
    args: &[Bytes],
) -> Result<Stream<'a>, Error> {
    let mut stream = Stream::open(slot)?;
    stream.group(&args[2])?.ok_or_else(|| no_key_or_group(&args[1], &args[2]))?;
    Ok(stream)
}
