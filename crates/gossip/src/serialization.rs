//! The `serde` implementations that cannot be derived: types with invariants, and read-only views.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::de::{self, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{ClusterTag, Codec, Config, Member, Message, Record};

/// The bytes of [`Message::encode`], without an envelope.
impl<I: Codec, A: Codec> Serialize for Message<I, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.encode(&mut bytes);
        serialize_bytes(&bytes, serializer)
    }
}

/// Accepts what [`Message::decode`] accepts.
impl<'de, I: Codec, A: Codec> Deserialize<'de> for Message<I, A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&deserialize_bytes(deserializer)?)
            .map_err(|error| de::Error::custom(format_args!("invalid gossip message: {error}")))
    }
}

/// A string if the format is human-readable and the tag is UTF-8, and bytes otherwise.
impl Serialize for ClusterTag {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        TextOrBytes(self.as_bytes()).serialize(serializer)
    }
}

/// Refuses more than 16 bytes.
impl<'de> Deserialize<'de> for ClusterTag {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = deserialize_bytes(deserializer)?;
        Self::new(&bytes).ok_or_else(|| {
            de::Error::invalid_length(bytes.len(), &"a cluster tag of at most 16 bytes")
        })
    }
}

/// Missing fields take their defaults. Refuses unknown fields, and what [`Config::validate`]
/// refuses.
impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let config = UncheckedConfig::deserialize(deserializer)?;
        config.validate().map_err(de::Error::custom)?;
        Ok(config)
    }
}

/// The fields of [`Config`] in the same order, on which binary formats rely.
#[derive(Deserialize)]
#[serde(remote = "Config", rename = "Config", default = "Config::default", deny_unknown_fields)]
struct UncheckedConfig {
    round_interval: Duration,
    fan_out: usize,
    watchers: usize,
    phi: f64,
    suspect_after_min: Duration,
    suspect_after_max: Duration,
    witnesses: u32,
    lifeguard: bool,
    forget_after: Duration,
    retry_every: u32,
    seed_every: u32,
    retell: u32,
    message_bytes: usize,
}

/// The fields `id`, `address`, `state`, `incarnation`, `heartbeat` and `metadata`. The metadata is
/// a map in key order. In human-readable formats, a value that is UTF-8 is a string.
impl<I: Serialize, A: Serialize> Serialize for Member<'_, I, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Member", 6)?;
        fields.serialize_field("id", self.id())?;
        fields.serialize_field("address", self.address())?;
        fields.serialize_field("state", &self.state())?;
        fields.serialize_field("incarnation", &self.incarnation())?;
        fields.serialize_field("heartbeat", &self.heartbeat())?;
        fields.serialize_field("metadata", &metadata(self.record()))?;
        fields.end()
    }
}

/// The fields `address`, `incarnation`, `version` and `metadata`, the last as for a [`Member`].
impl<I, A: Serialize> Serialize for Record<I, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Record", 4)?;
        fields.serialize_field("address", self.address())?;
        fields.serialize_field("incarnation", &self.incarnation())?;
        fields.serialize_field("version", &self.version())?;
        fields.serialize_field("metadata", &metadata(self))?;
        fields.end()
    }
}

// These two spare dependants serde's feature `rc`, which would apply to their whole build.

pub(crate) fn keys<S: Serializer>(keys: &[Arc<str>], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(keys.iter().map(|key| &**key))
}

pub(crate) fn record<I, A: Serialize, S: Serializer>(
    record: &Option<Arc<Record<I, A>>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    record.as_deref().serialize(serializer)
}

fn metadata<I, A>(record: &Record<I, A>) -> BTreeMap<&str, TextOrBytes<'_>> {
    record.metadata().map(|(key, value)| (&**key, TextOrBytes(value))).collect()
}

struct TextOrBytes<'a>(&'a [u8]);

impl Serialize for TextOrBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match core::str::from_utf8(self.0) {
            Ok(text) if serializer.is_human_readable() => serializer.serialize_str(text),
            _ => serialize_bytes(self.0, serializer),
        }
    }
}

/// Human-readable formats get a list of numbers, because not all of them have byte strings.
fn serialize_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        serializer.collect_seq(bytes)
    } else {
        serializer.serialize_bytes(bytes)
    }
}

fn deserialize_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    if deserializer.is_human_readable() {
        deserializer.deserialize_any(BytesVisitor)
    } else {
        deserializer.deserialize_byte_buf(BytesVisitor)
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a list of bytes")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Vec<u8>, E> {
        Ok(text.into())
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.into())
    }

    /// The announced length is untrusted, so no memory is reserved in advance.
    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<Vec<u8>, S::Error> {
        core::iter::from_fn(|| list.next_element::<u8>().transpose()).collect()
    }
}
