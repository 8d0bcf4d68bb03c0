//! `api/keys`: one page of the keys with a prefix, bounded in size, time and partitions.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kvorum_node::request::Scan;
use kvorum_ring::{PartitionId, Placement};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::error::ApiError;
use super::query::Query;
use super::shards::Shards;
use super::{STORE_TIMEOUT, encode, value};
use crate::api::admin::{AdminError, KeyPage, Reader, Viewer, layout_of};

const MAX_KEYS: usize = 100;
/// No further partitions are read after this time.
const MAX_TIME: Duration = Duration::from_millis(400);
const MAX_CONCURRENT_PARTITIONS: usize = 16;

/// Where a page starts: in a partition, after a key or at its beginning.
#[derive(Clone, Debug, Default, PartialEq)]
struct Cursor {
    placement: Placement,
    partition: u16,
    after: Option<Bytes>,
}

struct Listing {
    placement: Placement,
    keys: Vec<(Bytes, u8)>,
    /// `None` after the last partition.
    next: Option<Cursor>,
    last_partition: u16,
    /// The failure that has ended the page early.
    stopped_by: Option<AdminError>,
}

pub(super) async fn page(
    shards: &Shards,
    viewer: &Viewer,
    query: Query<'_>,
) -> Result<Value, ApiError> {
    let reader = viewer.reader(&query.keyspace()?)?;
    let prefix = query.bytes("prefix")?.unwrap_or_default();
    let placement = viewer.admin().placement(reader.keyspace());
    let mut first = Cursor { placement, ..Cursor::default() };
    let partitions = layout_of(&viewer.admin().view())?.hash_space();
    let mut last_partition = u16::try_from(partitions.count() - 1).unwrap_or(u16::MAX);
    if let Some(partition) = placement.partition_of_range(partitions, &prefix, &[], None) {
        // A group is in one partition. Pages of ranges go by key, so one cursor passes through all.
        first.partition = partition.0;
        last_partition = partition.0;
    }
    let start: Cursor = query.parse("cursor")?.unwrap_or_else(|| first.clone());
    if start.placement != placement {
        return Err(ApiError::invalid("the keyspace has been converted; start without a cursor"));
    }
    if !(first.partition..=last_partition).contains(&start.partition) {
        return Err(ApiError::invalid("the cursor is not from this cluster; omit it"));
    }
    let keyspace = reader.keyspace().to_owned();
    let is_first = start == first;
    let listing = Listing {
        placement,
        keys: Vec::new(),
        next: Some(start),
        last_partition,
        stopped_by: None,
    };
    let Listing { keys, next, stopped_by, .. } =
        shards.run(listing.fill(reader, prefix)).await?.0?;
    let keys = keys.iter();
    let keys =
        keys.map(|(key, tag)| json!({ "key": encode::key(key), "type": value::type_name(*tag) }));
    Ok(json!({
        "keyspace": keyspace,
        "keys": keys.collect::<Value>(),
        "partial": !is_first || next.is_some(),
        "stopped_by": stopped_by.map(|error| ApiError::from(error).to_json()),
        "cursor": next.map(|cursor| cursor.to_string()),
    }))
}

impl Listing {
    /// Reads more and more partitions at a time. A failure after some progress only ends the page.
    async fn fill(mut self, reader: Reader, prefix: Bytes) -> Result<Self, AdminError> {
        let (start, end, mut width) = (self.next.clone(), Instant::now() + MAX_TIME, 1);
        while let Some(Cursor { placement, partition: first, mut after }) = self.next.clone() {
            let wave = (first..=self.last_partition).take(width).map(|partition| {
                let page = Scan {
                    partition: PartitionId(partition),
                    prefix: prefix.clone(),
                    after: after.take(),
                    limit_bytes: u32::MAX,
                    limit_rows: u32::try_from(MAX_KEYS - self.keys.len()).ok(),
                    keys_only: true,
                    level: None,
                };
                reader.scan(placement, page, STORE_TIMEOUT)
            });
            let pages = join_all(wave.collect::<Vec<_>>()).await;
            for (page, partition) in pages.into_iter().zip(first..=u16::MAX) {
                let is_whole = match page {
                    Ok(page) => self.add(partition, page),
                    Err(error) if self.next == start => return Err(error),
                    Err(error) => return Ok(Self { stopped_by: Some(error), ..self }),
                };
                if !is_whole || self.keys.len() == MAX_KEYS {
                    break;
                }
            }
            if self.keys.len() == MAX_KEYS || Instant::now() >= end {
                break;
            }
            width = MAX_CONCURRENT_PARTITIONS.min(2 * width);
        }
        Ok(self)
    }

    /// Adds the keys that fit, and returns whether they reach the end of the partition. There must
    /// be room for one.
    fn add(&mut self, partition: u16, KeyPage { mut keys, mut next }: KeyPage) -> bool {
        let room = MAX_KEYS - self.keys.len();
        if keys.len() > room {
            keys.truncate(room);
            next = keys.last().map(|(key, _)| key.clone());
        }
        self.keys.append(&mut keys);
        let is_whole = next.is_none();
        let placement = self.placement;
        self.next = match next {
            Some(_) => Some(Cursor { placement, partition, after: next }),
            None if partition == self.last_partition => None,
            None => Some(Cursor { placement, partition: partition + 1, after: None }),
        };
        is_whole
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.placement != Placement::Key {
            write!(f, "{}-", self.placement.to_number())?;
        }
        write!(f, "{}", self.partition)?;
        self.after.as_ref().map_or(Ok(()), |key| write!(f, ".{}", encode::to_hex(key)))
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (number, text) = text.split_once('-').unwrap_or(("0", text));
        let placement = number.parse().ok().and_then(Placement::from_number).ok_or(())?;
        let (partition, after) = match text.split_once('.') {
            Some((partition, key)) => {
                (partition, Some(encode::from_hex(key.as_bytes()).ok_or(())?))
            }
            None => (text, None),
        };
        Ok(Self { placement, partition: partition.parse().map_err(drop)?, after })
    }
}
