//! The shapes of a keyspace's ranges.

use std::borrow::Cow;

use kvorum_monitor::json::text;
use serde::{Serialize, Serializer};

use crate::{KeyspaceRange, RangeListing, RangeMove, RangeStatus};

#[derive(Serialize)]
struct Bounds<'a> {
    /// `None` if the bounds are hidden.
    from: Option<Cow<'a, str>>,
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
    automatic: bool,
    leader: &'a Option<String>,
    keys: Option<u64>,
    bytes: Option<u64>,
    calls_per_second: Option<u64>,
}

#[derive(Serialize)]
struct Move<'a> {
    #[serde(flatten)]
    range: &'a KeyspaceRange,
    target: u32,
    keys: u64,
    bytes: u64,
    obstacle: &'a Option<String>,
}

#[derive(Serialize)]
struct Listing<'a> {
    ranges: &'a [RangeStatus],
    moves: &'a [RangeMove],
}

impl Serialize for KeyspaceRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (from, from_encoding) = text(&self.from);
        let from = if self.is_hidden { None } else { Some(from) };
        let (to, to_encoding) = self.to.as_deref().map(text).unzip();
        let to_encoding = to_encoding.flatten();
        Bounds { from, from_encoding, to, to_encoding, partition: self.partition }
            .serialize(serializer)
    }
}

impl Serialize for RangeStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { ref range, ref leader, keys, bytes, calls_per_second } = *self;
        let automatic = range.is_automatic;
        Status { range, automatic, leader, keys, bytes, calls_per_second }.serialize(serializer)
    }
}

impl Serialize for RangeMove {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { ref range, target, keys, bytes, ref obstacle } = *self;
        Move { range, target, keys, bytes, obstacle }.serialize(serializer)
    }
}

impl Serialize for RangeListing {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Listing { ranges: &self.ranges, moves: &self.moves }.serialize(serializer)
    }
}
