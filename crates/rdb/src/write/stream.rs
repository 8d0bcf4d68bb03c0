//! Encodes a stream. Its entries leave node by node, and its groups are held until the end.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Head;
use super::listpack::{Items, put_listpack};
use super::primitives::{put_id, put_length, put_string, put_time};
use crate::format::{HAS_MASTER_FIELDS, Span, UNKNOWN_COUNT, code};
use crate::{Element, StreamId};

/// The size of a full node, as by Redis's default settings.
const NODE_ENTRIES: i64 = 100;
const NODE_BYTES: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) omits_counters: bool,
    pub(super) has_short_sizes: bool,
    has_disputed_size: bool,
    /// The node that is being filled.
    node: Option<Node>,
    written_nodes: u64,
    /// The entries so far.
    span: Span,
    last_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
    groups: BTreeMap<Bytes, Group>,
}

#[derive(Debug)]
struct Node {
    master_id: StreamId,
    master_fields: Vec<Bytes>,
    count: i64,
    entries: Items,
}

#[derive(Debug, Default)]
struct Group {
    last_delivered_id: StreamId,
    entries_read: Option<u64>,
    consumers: BTreeMap<Bytes, Consumer>,
}

#[derive(Debug, Default)]
struct Consumer {
    seen_at_ms: u64,
    pending: Vec<Delivery>,
}

#[derive(Debug)]
struct Delivery {
    id: StreamId,
    delivered_at_ms: u64,
    deliveries: u64,
}

impl Stream {
    pub(super) fn push(&mut self, element: Element, body: &mut Vec<u8>) {
        match element {
            Element::Entry { id, fields } => self.push_entry(id, &fields, body),
            Element::Metadata { last_id, max_deleted_id, entries_added } => {
                self.last_id = last_id;
                self.max_deleted_id = max_deleted_id;
                self.entries_added = entries_added;
            }
            Element::Group { name, last_delivered_id, entries_read } => {
                let group = self.groups.entry(name).or_default();
                group.last_delivered_id = last_delivered_id;
                group.entries_read = entries_read;
            }
            Element::Consumer { group, name, seen_at_ms } => {
                self.consumer(group, name).seen_at_ms = seen_at_ms;
            }
            Element::Pending { group, id, consumer, delivered_at_ms, deliveries } => {
                let delivery = Delivery { id, delivered_at_ms, deliveries };
                self.consumer(group, consumer).pending.push(delivery);
            }
            _ => panic!("the element does not belong to a stream"),
        }
    }

    pub(super) fn finish(mut self, body: &mut Vec<u8>) -> Head {
        self.write_node(body);
        self.span.last_id = self.span.last_id.max(self.last_id);
        self.entries_added = self.entries_added.max(self.span.length).min(i64::MAX as u64);
        let has_counters = !self.omits_counters && self.needs_counters();
        put_length(body, self.span.length);
        put_id(body, self.span.last_id);
        if has_counters {
            put_id(body, self.span.first_id);
            put_id(body, self.max_deleted_id);
            put_length(body, self.entries_added);
        }
        put_length(body, self.groups.len() as u64);
        for (name, group) in &self.groups {
            put_string(body, name);
            put_id(body, group.last_delivered_id);
            if has_counters {
                // Recent servers refuse a group that has read more entries than were added.
                let entries_read = group.entries_read.map(|count| count.min(self.entries_added));
                put_length(body, entries_read.unwrap_or(UNKNOWN_COUNT));
            }
            group.write_consumers(body);
        }
        let code = if has_counters { code::STREAM_COUNTERS } else { code::STREAM };
        Head { code, count: self.written_nodes, has_disputed_size: self.has_disputed_size }
    }

    /// Whether a server would derive other counters from the encoding that lacks them.
    fn needs_counters(&self) -> bool {
        let differs =
            |group: &Group| group.entries_read != self.span.entries_read(group.last_delivered_id);
        self.max_deleted_id != StreamId::default()
            || self.entries_added != self.span.length
            || self.groups.values().any(differs)
    }

    fn consumer(&mut self, group: Bytes, name: Bytes) -> &mut Consumer {
        self.groups.entry(group).or_default().consumers.entry(name).or_default()
    }

    fn push_entry(&mut self, id: StreamId, fields: &[(Bytes, Bytes)], body: &mut Vec<u8>) {
        if self.span.length == 0 {
            self.span.first_id = id;
        } else {
            assert!(id > self.span.last_id, "the entries of a stream ascend");
        }
        self.span.length += 1;
        self.span.last_id = id;
        let node = self.node.get_or_insert_with(|| Node {
            master_id: id,
            master_fields: fields.iter().map(|(name, _)| name.clone()).collect(),
            count: 0,
            entries: Items::new(self.has_short_sizes),
        });
        node.push(id, fields);
        if node.count == NODE_ENTRIES || node.entries.size() >= NODE_BYTES {
            self.write_node(body);
        }
    }

    fn write_node(&mut self, body: &mut Vec<u8>) {
        let Some(node) = self.node.take() else { return };
        let mut master = Items::new(self.has_short_sizes);
        master.integer(node.count);
        // The number of deleted entries.
        master.integer(0);
        master.integer(node.master_fields.len() as i64);
        for name in &node.master_fields {
            master.string(name);
        }
        master.integer(0);
        put_string(body, &node.master_id.to_raw());
        put_listpack(body, &[&master, &node.entries]);
        self.has_disputed_size |= master.has_disputed_size || node.entries.has_disputed_size;
        self.written_nodes += 1;
    }
}

impl Node {
    fn push(&mut self, id: StreamId, fields: &[(Bytes, Bytes)]) {
        let has_master_fields = fields.iter().map(|(name, _)| name).eq(&self.master_fields);
        let field_count = fields.len() as i64;
        let items = &mut self.entries;
        items.integer(if has_master_fields { HAS_MASTER_FIELDS } else { 0 });
        items.integer(id.ms.wrapping_sub(self.master_id.ms).cast_signed());
        items.integer(id.sequence.wrapping_sub(self.master_id.sequence).cast_signed());
        if !has_master_fields {
            items.integer(field_count);
        }
        for (name, value) in fields {
            if !has_master_fields {
                items.string(name);
            }
            items.string(value);
        }
        // The number of the items above, with which a server reads backwards.
        items.integer(if has_master_fields { 3 + field_count } else { 4 + 2 * field_count });
        self.count += 1;
    }
}

impl Group {
    /// Writes all pending entries, and then each consumer with the ids of its own.
    fn write_consumers(&self, body: &mut Vec<u8>) {
        let mut pending: Vec<_> =
            self.consumers.values().flat_map(|consumer| &consumer.pending).collect();
        pending.sort_unstable_by_key(|delivery| delivery.id);
        put_length(body, pending.len() as u64);
        for delivery in pending {
            body.extend_from_slice(&delivery.id.to_raw());
            put_time(body, delivery.delivered_at_ms);
            put_length(body, delivery.deliveries);
        }
        put_length(body, self.consumers.len() as u64);
        for (name, consumer) in &self.consumers {
            put_string(body, name);
            put_time(body, consumer.seen_at_ms);
            put_length(body, consumer.pending.len() as u64);
            for delivery in &consumer.pending {
                body.extend_from_slice(&delivery.id.to_raw());
            }
        }
    }
}
