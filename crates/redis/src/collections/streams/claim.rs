//! `XCLAIM` and `XAUTOCLAIM`, which move pending entries to another consumer.

use bytes::Bytes;

use super::info::open_with_group;
use super::record::{PENDING, Pending};
use super::{Stream, StreamId, clamped, no_key_or_group, text};
use crate::collections::is;
use crate::number::parse_integer;
use crate::paged::MALFORMED;
use crate::{Error, Key, Reply};

const DEFAULT_COUNT: u64 = 100;
const MAX_COUNT: u64 = i64::MAX as u64 / 16;
/// How many pending entries `XAUTOCLAIM` examines for each that it may return.
const ATTEMPTS: u64 = 10;

pub(super) fn xclaim(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut stream = Stream::open(slot)?;
    let mut group = stream.group(&args[2])?.ok_or_else(|| no_key_or_group(&args[1], &args[2]))?;
    let now_ms = stream.now_ms();
    let mut claim = Claim::new(args, now_ms)?;
    let ids: Vec<_> = args[5..].iter().map_while(|id| StreamId::parse(id).ok()).collect();
    let mut options = args[5 + ids.len()..].iter();
    let mut last_id = StreamId::MIN;
    while let Some(name) = options.next() {
        let unknown = || Error::new(format!("ERR Unrecognized XCLAIM option '{}'", text(name)));
        let name = text(name).to_ascii_uppercase();
        let mut value = || options.next().ok_or_else(unknown);
        let number = |value: &Bytes| match parse_integer(value) {
            Ok(number) => Ok(u64::try_from(number).ok()),
            Err(_) => Err(Error::new(format!("ERR Invalid {name} option argument for XCLAIM"))),
        };
        match &name[..] {
            "FORCE" => claim.is_forced = true,
            "JUSTID" => claim.returns_ids = true,
            "IDLE" => {
                claim.at_ms =
                    number(value()?)?.and_then(|ms| now_ms.checked_sub(ms)).unwrap_or(now_ms);
            }
            "TIME" => claim.at_ms = number(value()?)?.map_or(now_ms, |ms| ms.min(now_ms)),
            "RETRYCOUNT" => claim.deliveries = number(value()?)?,
            "LASTID" => last_id = StreamId::parse(value()?)?,
            _ => return Err(unknown()),
        }
    }
    if last_id > group.last_delivered_id {
        group.last_delivered_id = last_id;
        stream.set_group(&group)?;
    }
    for id in ids {
        claim.attempt(&mut stream, id)?;
    }
    stream.note_attempt(&claim.group, &claim.consumer)?;
    stream.finish(Reply::Array(claim.claimed))
}

pub(super) fn xautoclaim(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut claim = Claim::new(args, slot.context().now_ms)?;
    let start = StreamId::parse_start(&args[5])?;
    let mut count = DEFAULT_COUNT;
    let mut options = args[6..].iter();
    while let Some(name) = options.next() {
        if is(name, "count")
            && let Some(value) = options.next()
        {
            let valid = clamped(value).ok().filter(|count| (1..=MAX_COUNT).contains(count));
            count = valid.ok_or(Error::fixed("ERR COUNT must be > 0"))?;
        } else if is(name, "justid") {
            claim.returns_ids = true;
        } else {
            return Err(Error::SYNTAX);
        }
    }
    let mut stream = open_with_group(slot, args)?;
    let span = stream.between(PENDING, &[&args[2]], start, StreamId::MAX)?;
    let mut next = StreamId::MIN;
    for (attempt, id) in (0..).zip(stream.list(&span.first(count * ATTEMPTS + 1))?) {
        if attempt == count * ATTEMPTS
            || (claim.claimed.len() + claim.deleted.len()) as u64 == count
        {
            next = id;
            break;
        }
        claim.attempt(&mut stream, id)?;
    }
    let reply = vec![next.reply(), Reply::Array(claim.claimed), Reply::Array(claim.deleted)];
    stream.note_attempt(&claim.group, &claim.consumer)?;
    stream.finish(Reply::Array(reply))
}

#[derive(Default)]
struct Claim {
    group: Bytes,
    consumer: Bytes,
    min_idle_ms: u64,
    /// The new time of delivery.
    at_ms: u64,
    deliveries: Option<u64>,
    is_forced: bool,
    returns_ids: bool,
    claimed: Vec<Reply>,
    deleted: Vec<Reply>,
}

impl Claim {
    fn new(args: &[Bytes], at_ms: u64) -> Result<Self, Error> {
        let min_idle_ms = clamped(&args[4]).map_err(|_| {
            let command = text(&args[0]).to_uppercase();
            Error::new(format!("ERR Invalid min-idle-time argument for {command}"))
        })?;
        let group = args[2].clone();
        Ok(Self { group, consumer: args[3].clone(), min_idle_ms, at_ms, ..Self::default() })
    }

    /// Claims an entry if it is idle. One that has been deleted is no longer pending.
    fn attempt(&mut self, stream: &mut Stream<'_>, id: StreamId) -> Result<(), Error> {
        if !stream.has_entry(id)? {
            self.deleted.push(id.reply());
            return stream.acknowledge(&self.group, id).map(drop);
        }
        let now_ms = stream.now_ms();
        let before = match stream.pending(&self.group, id)? {
            Some(old) if now_ms.saturating_sub(old.delivered_at_ms) >= self.min_idle_ms => {
                old.deliveries
            }
            None if self.is_forced => 1,
            _ => return Ok(()),
        };
        let pending = Pending {
            id,
            consumer: self.consumer.clone(),
            delivered_at_ms: self.at_ms,
            deliveries: self
                .deliveries
                .unwrap_or(before.saturating_add((!self.returns_ids).into())),
        };
        stream.see(&self.group, &self.consumer, 1)?;
        stream.assign(&self.group, &pending)?;
        if self.returns_ids {
            self.claimed.push(id.reply());
        } else {
            let entry = stream.entry(id)?.ok_or(MALFORMED)?;
            self.claimed.push(stream.reply(entry)?);
        }
        Ok(())
    }
}
