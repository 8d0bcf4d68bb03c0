//! The shapes of a keyspace's ranges.

use std::borrow::Cow;

use serde::{Serialize, Serializer};

use super::keys::text;
use crate::{KeyspaceRange, RangeStatus};

#[derive(Serialize)]
struct Bounds<'a> {
    from: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from_encoding: Option<&'static str>,
    to: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to_encoding: Option<&'static str>,
    partition: u32,
}

#[derive(Serialize)]
struct Status<'a> {
    #[serde(flatten)]
    range: &'a KeyspaceRange,
    leader: &'a Option<String>,
    keys: Option<u64>,
    bytes: Option<u64>,
}

impl Serialize for KeyspaceRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (from, from_encoding) = text(&self.from);
        let (to, to_encoding) = self.to.as_deref().map(text).unzip();
        let to_encoding = to_encoding.flatten();
        Bounds { from, from_encoding, to, to_encoding, partition: self.partition }
            .serialize(serializer)
    }
}

impl Serialize for RangeStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { range, leader, keys, bytes } = self;
        Status { range, leader, keys: *keys, bytes: *bytes }.serialize(serializer)
    }
}
