//! The encodings of a stream: nodes of entries, counters, and groups.
//!
//! A node is a listpack. It starts with a *master entry*, whose id and field names the entries
//! after it refer to.

use std::io::Read;

use bytes::Bytes;

use super::input::Input;
use super::node::{self, Halt, Layout, Node};
use super::output::Output;
use super::text::Text;
use crate::format::{HAS_MASTER_FIELDS, IS_DELETED, Span, UNKNOWN_COUNT, code};
use crate::{Element, Error, StreamId};

/// Each field of an entry counts as at least this many bytes. That bounds the memory of an entry
/// with very many empty fields.
const MIN_FIELD_BYTES: u64 = 8;

/// An entry in a group's list of pending entries.
struct Delivery {
    id: StreamId,
    delivered_at_ms: u64,
    deliveries: u64,
    has_consumer: bool,
}

pub(super) fn read(
    input: &mut Input<impl Read>,
    output: &mut Output<'_>,
    code: u8,
) -> Result<(), Error> {
    let mut span = Span::default();
    for _ in 0..input.length()? {
        let mut key = Text::open(input)?;
        let master_id = StreamId::from_raw(key.array()?);
        key.finish()?;
        node::read(input, output, Layout::Listpack, |node| read_node(node, master_id, &mut span))?;
    }
    // The stated length. Some versions of Redis have miscounted it, so the entries decide.
    input.length()?;
    let last_id = input.id()?;
    span.last_id = last_id;
    let mut max_deleted_id = StreamId::default();
    let mut entries_added = span.length;
    if code >= code::STREAM_COUNTERS {
        // The first id.
        input.id()?;
        max_deleted_id = input.id()?;
        entries_added = checked_count(input.length()?)?;
    }
    output.emit(Element::Metadata { last_id, max_deleted_id, entries_added });
    for _ in 0..input.length()? {
        read_group(input, output, code, &span)?;
    }
    if code >= code::STREAM_PRODUCERS {
        skip_producers(input)?;
    }
    Ok(())
}

/// Emits the entries that are not deleted, and adds them to `span`.
fn read_node(
    node: &mut Node<'_, '_, impl Read>,
    master_id: StreamId,
    span: &mut Span,
) -> Result<(), Halt> {
    // The numbers of live and of deleted entries.
    node.integer()?;
    node.integer()?;
    let mut master_fields = Vec::new();
    let mut master_bytes = 0;
    for _ in 0..field_count(node)? {
        master_fields.push(counted_string(node, &mut master_bytes)?);
    }
    // The master entry ends with a zero.
    node.integer()?;
    while let Some(flags) = node.next()? {
        let flags = flags.into_integer()?;
        let ms = master_id.ms.wrapping_add_signed(node.integer()?);
        let id = StreamId { ms, sequence: master_id.sequence.wrapping_add_signed(node.integer()?) };
        let is_deleted = flags & IS_DELETED != 0;
        // A deleted entry keeps its bytes. Their size must not make the stream unreadable.
        node.is_discarding = is_deleted;
        let names = if flags & HAS_MASTER_FIELDS == 0 { None } else { Some(&master_fields[..]) };
        let fields = read_fields(node, names)?;
        node.is_discarding = false;
        // The number of the entry's items, for reading backwards.
        node.integer()?;
        if is_deleted {
            continue;
        }
        if span.length == 0 {
            span.first_id = id;
        } else if id <= span.last_id {
            return Err(Error::Corrupt("the entries of a stream are out of order").into());
        }
        span.length += 1;
        span.last_id = id;
        node.emit(Element::Entry { id, fields })?;
    }
    Ok(())
}

/// Reads the fields of an entry, or only their values if it has the `names` of the master entry.
fn read_fields(
    node: &mut Node<'_, '_, impl Read>,
    names: Option<&[Bytes]>,
) -> Result<Vec<(Bytes, Bytes)>, Halt> {
    let mut fields = Vec::new();
    let mut bytes = 0;
    if let Some(names) = names {
        for name in names {
            if !node.is_discarding {
                bytes += name.len() as u64;
            }
            fields.push((name.clone(), counted_string(node, &mut bytes)?));
        }
    } else {
        for _ in 0..field_count(node)? {
            fields.push((counted_string(node, &mut bytes)?, counted_string(node, &mut bytes)?));
        }
    }
    Ok(fields)
}

fn field_count(node: &mut Node<'_, '_, impl Read>) -> Result<u64, Halt> {
    let count = u64::try_from(node.integer()?).ok().filter(|count| *count > 0);
    let count = count.ok_or(Error::Corrupt("an entry of a stream has no fields"))?;
    node.admit(count.saturating_mul(MIN_FIELD_BYTES))?;
    Ok(count)
}

/// Reads a string of an entry, and checks the sum of their `bytes`.
fn counted_string(node: &mut Node<'_, '_, impl Read>, bytes: &mut u64) -> Result<Bytes, Halt> {
    let string = node.item()?.into_bytes();
    *bytes += string.len() as u64;
    node.admit(*bytes)?;
    Ok(string)
}

fn read_group(
    input: &mut Input<impl Read>,
    output: &mut Output<'_>,
    code: u8,
    span: &Span,
) -> Result<(), Error> {
    let group = output.string(input)?;
    let last_delivered_id = input.id()?;
    let entries_read = if code >= code::STREAM_COUNTERS {
        match input.length()? {
            UNKNOWN_COUNT => None,
            count => Some(checked_count(count)?),
        }
    } else {
        span.entries_read(last_delivered_id)
    };
    output.emit(Element::Group { name: group.clone(), last_delivered_id, entries_read });
    let mut pending = read_deliveries(input, output)?;
    for _ in 0..input.length()? {
        let name = output.string(input)?;
        let seen_at_ms = input.time()?;
        if code >= code::STREAM_ACTIVE_TIMES {
            input.time()?;
        }
        output.emit(Element::Consumer { group: group.clone(), name: name.clone(), seen_at_ms });
        for _ in 0..input.length()? {
            let id = StreamId::from_raw(input.array()?);
            if output.is_open() {
                output.emit(claim(&mut pending, id)?.element(&group, &name));
            }
        }
    }
    if code >= code::STREAM_RELEASED {
        // The ids of the released entries, which are those that no consumer has claimed.
        let count = input.length()?;
        input.skip(count.saturating_mul(size_of::<u128>() as u64))?;
    }
    for released in pending.iter().filter(|delivery| !delivery.has_consumer) {
        output.emit(released.element(&group, &Bytes::new()));
    }
    Ok(())
}

/// Returns a group's pending entries in the order of their ids, or none if the output is closed.
fn read_deliveries(
    input: &mut Input<impl Read>,
    output: &Output<'_>,
) -> Result<Vec<Delivery>, Error> {
    let mut pending = Vec::new();
    for _ in 0..input.length()? {
        let delivery = Delivery {
            id: StreamId::from_raw(input.array()?),
            delivered_at_ms: input.time()?,
            deliveries: input.length()?.min(i64::MAX as u64),
            has_consumer: false,
        };
        if output.is_open() {
            pending.push(delivery);
        }
    }
    pending.sort_unstable_by_key(|delivery| delivery.id);
    if pending.windows(2).any(|pair| pair[0].id == pair[1].id) {
        return Err(Error::Corrupt("an entry is pending twice in one group"));
    }
    Ok(pending)
}

fn claim(pending: &mut [Delivery], id: StreamId) -> Result<&Delivery, Error> {
    match pending.binary_search_by_key(&id, |delivery| delivery.id) {
        Ok(index) if !pending[index].has_consumer => {
            pending[index].has_consumer = true;
            Ok(&pending[index])
        }
        _ => Err(Error::Corrupt("a consumer has an entry that its group does not give it")),
    }
}

/// Skips the state with which `XADD IDMP` recognises repeated messages.
fn skip_producers(input: &mut Input<impl Read>) -> Result<(), Error> {
    // How long and how many messages are remembered.
    input.skip_lengths(2)?;
    for _ in 0..input.length()? {
        Text::open(input)?.skip_rest()?;
        for _ in 0..input.length()? {
            Text::open(input)?.skip_rest()?;
            input.id()?;
        }
    }
    // The numbers of added and of repeated messages.
    input.skip_lengths(2)
}

/// Redis's counters are signed.
fn checked_count(count: u64) -> Result<u64, Error> {
    if i64::try_from(count).is_err() {
        return Err(Error::Corrupt("a counter of a stream is negative"));
    }
    Ok(count)
}

impl Delivery {
    fn element(&self, group: &Bytes, consumer: &Bytes) -> Element {
        Element::Pending {
            group: group.clone(),
            id: self.id,
            consumer: consumer.clone(),
            delivered_at_ms: self.delivered_at_ms,
            deliveries: self.deliveries,
        }
    }
}
