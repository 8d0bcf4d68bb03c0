//! The records of a stream, in its trees and in its flat encoding. This is a stored format.
//!
//! A key is a tag, the names that it is within as strings, and its own name or big-endian id.

use bytes::Bytes;

use super::{StreamId, StreamPart};
use crate::paged::MALFORMED;
use crate::program::codec::{Reader, put_number, put_optional, put_string};
use crate::{DecodeError, Error, Reply};

pub(super) const METADATA: u8 = 0;
pub(super) const ENTRY: u8 = 1;
pub(super) const GROUP: u8 = 2;
/// Within a group.
pub(super) const CONSUMER: u8 = 3;
/// Within a group.
pub(super) const PENDING: u8 = 4;
/// A copy of a pending entry within its group and consumer. The flat encoding has none.
pub(super) const OWNED: u8 = 5;

pub(super) fn key(tag: u8, within: &[&[u8]], name: &[u8]) -> Vec<u8> {
    let mut key = vec![tag];
    within.iter().for_each(|name| put_string(&mut key, name));
    key.extend_from_slice(name);
    key
}

pub(super) fn id_key(tag: u8, within: &[&[u8]], id: StreamId) -> Vec<u8> {
    key(tag, within, &id.0.to_be_bytes())
}

pub(super) trait Record: Sized {
    fn write(&self, out: &mut Vec<u8>);

    /// `name` is the last part of the key.
    fn read(name: &[u8], value: &mut Reader) -> Result<Self, DecodeError>;

    /// The memory of the strings in its value, and of the replies that hold them.
    fn memory_bytes(&self) -> usize {
        0
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    fn decode(name: &[u8], value: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader(Bytes::copy_from_slice(value));
        let record = Self::read(name, &mut reader);
        record.and_then(|record| reader.finish(record)).map_err(|_| MALFORMED)
    }
}

/// Any record with an id, without its value.
impl Record for StreamId {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(name: &[u8], value: &mut Reader) -> Result<Self, DecodeError> {
        value.0.clear();
        id_of(name)
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Metadata {
    pub(super) last_id: StreamId,
    pub(super) max_deleted_id: StreamId,
    pub(super) entries_added: u64,
}

impl Record for Metadata {
    fn write(&self, out: &mut Vec<u8>) {
        put_id(out, self.last_id);
        put_id(out, self.max_deleted_id);
        put_number(out, self.entries_added);
    }

    fn read(_: &[u8], value: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            last_id: read_id(value)?,
            max_deleted_id: read_id(value)?,
            entries_added: value.number()?,
        })
    }
}

pub(super) struct Entry {
    pub(super) id: StreamId,
    pub(super) fields: Vec<(Bytes, Bytes)>,
}

impl Entry {
    pub(super) fn reply(self) -> Reply {
        let fields = self.fields.into_iter().flat_map(<[Bytes; 2]>::from).map(Reply::Bulk);
        Reply::Array(vec![self.id.reply(), Reply::Array(fields.collect())])
    }
}

impl Record for Entry {
    fn memory_bytes(&self) -> usize {
        size_of_fields(&self.fields) + self.fields.len() * size_of::<[Reply; 2]>()
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_number(out, self.fields.len() as u64);
        for (name, value) in &self.fields {
            put_string(out, name);
            put_string(out, value);
        }
    }

    fn read(name: &[u8], value: &mut Reader) -> Result<Self, DecodeError> {
        let fields = value.list(|value| Ok((value.string()?, value.string()?)))?;
        Ok(Self { id: id_of(name)?, fields })
    }
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) name: Bytes,
    pub(super) last_delivered_id: StreamId,
    pub(super) entries_read: Option<u64>,
}

impl Record for Group {
    fn write(&self, out: &mut Vec<u8>) {
        put_id(out, self.last_delivered_id);
        put_optional(out, self.entries_read);
    }

    fn read(name: &[u8], value: &mut Reader) -> Result<Self, DecodeError> {
        let name = Bytes::copy_from_slice(name);
        Ok(Self { name, last_delivered_id: read_id(value)?, entries_read: value.optional()? })
    }
}

#[derive(Default)]
pub(super) struct Consumer {
    pub(super) name: Bytes,
    pub(super) seen_at_ms: u64,
}

impl Record for Consumer {
    fn write(&self, out: &mut Vec<u8>) {
        put_number(out, self.seen_at_ms);
    }

    fn read(name: &[u8], value: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { name: Bytes::copy_from_slice(name), seen_at_ms: value.number()? })
    }
}

pub(super) struct Pending {
    pub(super) id: StreamId,
    pub(super) consumer: Bytes,
    pub(super) delivered_at_ms: u64,
    pub(super) deliveries: u64,
}

impl Record for Pending {
    fn memory_bytes(&self) -> usize {
        self.consumer.len()
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_string(out, &self.consumer);
        put_number(out, self.delivered_at_ms);
        put_number(out, self.deliveries);
    }

    fn read(name: &[u8], value: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            id: id_of(name)?,
            consumer: value.string()?,
            delivered_at_ms: value.number()?,
            deliveries: value.number()?,
        })
    }
}

impl StreamPart {
    /// The key and the value.
    pub(crate) fn record(&self) -> (Vec<u8>, Vec<u8>) {
        match self.clone() {
            Self::Metadata { last_id, max_deleted_id, entries_added } => {
                (vec![METADATA], Metadata { last_id, max_deleted_id, entries_added }.encode())
            }
            Self::Entry { id, fields } => (id_key(ENTRY, &[], id), Entry { id, fields }.encode()),
            Self::Group { name, last_delivered_id, entries_read } => {
                (key(GROUP, &[], &name), Group { name, last_delivered_id, entries_read }.encode())
            }
            Self::Consumer { group, name, seen_at_ms } => {
                (key(CONSUMER, &[&group], &name), Consumer { name, seen_at_ms }.encode())
            }
            Self::Pending { group, id, consumer, delivered_at_ms, deliveries } => {
                let pending = Pending { id, consumer, delivered_at_ms, deliveries };
                (id_key(PENDING, &[&group], id), pending.encode())
            }
        }
    }

    pub(crate) fn from_record(key: &[u8], value: &[u8]) -> Result<Self, Error> {
        let mut key = Reader(Bytes::copy_from_slice(key));
        Ok(match key.byte().map_err(|_| MALFORMED)? {
            METADATA if key.0.is_empty() => {
                let Metadata { last_id, max_deleted_id, entries_added } =
                    Record::decode(&[], value)?;
                Self::Metadata { last_id, max_deleted_id, entries_added }
            }
            ENTRY => {
                let Entry { id, fields } = Record::decode(&key.0, value)?;
                Self::Entry { id, fields }
            }
            GROUP => {
                let Group { name, last_delivered_id, entries_read } =
                    Record::decode(&key.0, value)?;
                Self::Group { name, last_delivered_id, entries_read }
            }
            CONSUMER => {
                let group = key.string().map_err(|_| MALFORMED)?;
                let Consumer { name, seen_at_ms } = Record::decode(&key.0, value)?;
                Self::Consumer { group, name, seen_at_ms }
            }
            PENDING => {
                let group = key.string().map_err(|_| MALFORMED)?;
                let Pending { id, consumer, delivered_at_ms, deliveries } =
                    Record::decode(&key.0, value)?;
                Self::Pending { group, id, consumer, delivered_at_ms, deliveries }
            }
            _ => return Err(MALFORMED),
        })
    }

    /// The bytes that count towards the limit on an element.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Metadata { .. } => 0,
            Self::Entry { fields, .. } => size_of_fields(fields),
            Self::Group { name, .. } => name.len(),
            Self::Consumer { group, name, .. } | Self::Pending { group, consumer: name, .. } => {
                size_of_names(group, name)
            }
        }
    }
}

/// Lengths count too, so that empty fields cannot make a page of any size.
pub(super) fn size_of_fields(fields: &[(Bytes, Bytes)]) -> usize {
    fields.iter().map(|(name, value)| name.len() + value.len() + 2).sum()
}

/// A record of [`OWNED`] names its consumer twice.
pub(super) fn size_of_names(group: &[u8], consumer: &[u8]) -> usize {
    group.len() + 2 * consumer.len()
}

fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_number(out, id.ms());
    put_number(out, id.0 as u64);
}

fn read_id(value: &mut Reader) -> Result<StreamId, DecodeError> {
    Ok(StreamId::new(value.number()?, value.number()?))
}

fn id_of(name: &[u8]) -> Result<StreamId, DecodeError> {
    Ok(StreamId(u128::from_be_bytes(name.try_into().map_err(|_| DecodeError::Malformed)?)))
}
