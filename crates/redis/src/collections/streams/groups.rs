//! `XGROUP` and `XACK`, and how far a group has read.

use bytes::Bytes;

use super::record::{CONSUMER, GROUP, Group, Metadata, OWNED, PENDING, id_key, key};
use super::{Stream, StreamId, integer, no_group, subcommand_syntax, unsigned};
use crate::collections::is;
use crate::{Error, Key, Reply};

const NO_KEY: Error = Error::fixed(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use \
     the MKSTREAM option to create an empty stream automatically.",
);

pub(super) fn xack(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut stream = Stream::open(slot)?;
    let mut count = 0;
    if stream.group(&args[2])?.is_some() {
        for id in &args[3..] {
            count += u64::from(stream.acknowledge(&args[2], StreamId::parse(id)?)?);
        }
    }
    stream.finish(integer(count))
}

pub(super) fn create(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let entries_read = parse_options(args)?;
    let mut stream = Stream::open(slot)?;
    if !stream.exists() && !args[5..].iter().any(|option| is(option, "mkstream")) {
        return Err(NO_KEY);
    }
    let last_delivered_id =
        if args[4] == "$" { stream.metadata.last_id } else { StreamId::parse(&args[4])? };
    if stream.group(&args[3])?.is_some() {
        return Err(Error::fixed("BUSYGROUP Consumer Group name already exists"));
    }
    stream.slot.check_element(args[3].len())?;
    stream.set_group(&Group { name: args[3].clone(), last_delivered_id, entries_read })?;
    stream.slot.event = Some("xgroup-create");
    stream.finish(Reply::OK)
}

pub(super) fn set_id(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let entries_read = parse_options(args)?;
    let mut stream = open_with_group(slot, args)?;
    let last_delivered_id =
        if args[4] == "$" { stream.metadata.last_id } else { StreamId::parse_bound(&args[4])? };
    stream.set_group(&Group { name: args[3].clone(), last_delivered_id, entries_read })?;
    stream.slot.event = Some("xgroup-setid");
    stream.finish(Reply::OK)
}

pub(super) fn destroy(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut stream = Some(Stream::open(slot)?).filter(Stream::exists).ok_or(NO_KEY)?;
    if stream.group(&args[3])?.is_none() {
        return Ok(integer(0));
    }
    for tag in [CONSUMER, PENDING, OWNED] {
        let span = stream.all(tag, &[&args[3]])?;
        stream.remove(&span)?;
    }
    stream.set(key(GROUP, &[], &args[3]), None)?;
    stream.slot.event = Some("xgroup-destroy");
    stream.finish(integer(1))
}

pub(super) fn create_consumer(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut stream = open_with_group(slot, args)?;
    stream.see(&args[3], &args[4], u64::MAX)?;
    let is_new = stream.is_changed;
    stream.finish(integer(is_new.into()))
}

pub(super) fn delete_consumer(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let mut stream = open_with_group(slot, args)?;
    if stream.consumer(&args[3], &args[4])?.is_none() {
        return Ok(integer(0));
    }
    let owned = stream.all(OWNED, &[&args[3], &args[4]])?;
    for id in stream.list(&owned)? {
        stream.set(id_key(PENDING, &[&args[3]], id), None)?;
    }
    stream.remove(&owned)?;
    stream.set(key(CONSUMER, &[&args[3]], &args[4]), None)?;
    stream.slot.event = Some("xgroup-delconsumer");
    stream.finish(integer(owned.len()))
}

fn open_with_group<'a>(slot: &'a mut Key<'_>, args: &[Bytes]) -> Result<Stream<'a>, Error> {
    let mut stream = Some(Stream::open(slot)?).filter(Stream::exists).ok_or(NO_KEY)?;
    stream.group(&args[3])?.ok_or_else(|| no_group(args))?;
    Ok(stream)
}

/// Checks the options of `CREATE` or `SETID`, and returns the value of `ENTRIESREAD`.
fn parse_options(args: &[Bytes]) -> Result<Option<u64>, Error> {
    const NEGATIVE: &str = "ERR value for ENTRIESREAD must be positive or -1";
    let mut entries_read = None;
    let mut options = args[5..].iter();
    while let Some(name) = options.next() {
        if is(name, "entriesread")
            && let Some(text) = options.next()
        {
            entries_read = (text != "-1").then(|| unsigned(text, NEGATIVE)).transpose()?;
        } else if !is(name, "mkstream") || !is(&args[1], "create") {
            return Err(subcommand_syntax(args));
        }
    }
    Ok(entries_read)
}

/// Counts the entries that a group has read. As in Redis, a deleted entry can make that unknown.
pub(super) struct Progress {
    metadata: Metadata,
    first_id: StreamId,
    len: u64,
}

impl Progress {
    pub(super) fn of(stream: &mut Stream<'_>) -> Result<Self, Error> {
        Ok(Self { metadata: stream.metadata, first_id: stream.first_id()?, len: stream.len() })
    }

    /// Notes that a group has received its next entry.
    pub(super) fn advance(&self, group: &mut Group, id: StreamId) {
        group.entries_read =
            self.read_up_to(id, self.counted(group).map(|read| read.saturating_add(1)));
        group.last_delivered_id = id;
        group.entries_read = self.counted(group);
    }

    pub(super) fn lag(&self, group: &Group) -> Option<u64> {
        let read = self.read_up_to(group.last_delivered_id, self.counted(group))?;
        Some(self.metadata.entries_added.wrapping_sub(read))
    }

    /// The group's own count, with the entries that were trimmed before it has read them.
    fn counted(&self, group: &Group) -> Option<u64> {
        let Metadata { last_id, entries_added, .. } = self.metadata;
        let passed = if self.len == 0 || group.last_delivered_id == last_id {
            entries_added
        } else if group.last_delivered_id < self.first_id {
            entries_added.saturating_sub(self.len)
        } else {
            0
        };
        Some(group.entries_read?.max(passed))
    }

    /// The number of entries up to an id. `counted` holds unless there is a gap from there on.
    pub(super) fn read_up_to(&self, id: StreamId, counted: Option<u64>) -> Option<u64> {
        let Metadata { last_id, max_deleted_id, entries_added } = self.metadata;
        let has_gap = self.len > 0 && max_deleted_id >= self.first_id;
        if entries_added == 0 {
            Some(0)
        } else if counted.is_some() && !(has_gap && id <= max_deleted_id) {
            counted
        } else if id == last_id || (self.len == 0 && id < last_id) {
            Some(entries_added)
        } else if !has_gap && id <= self.first_id {
            Some(entries_added.saturating_sub(self.len) + u64::from(id == self.first_id))
        } else {
            None
        }
    }
}
