//! Scans: pages, cursors, and the text form of a cursor. Page requests are sent and retried by
//! `retry/perform.rs`.

use core::fmt;
use core::str::FromStr;

use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;
use kvorum_wire::v1;

use crate::convert::timeout_ms;
use crate::data::level;
use crate::data::siblings::only_value;
use crate::data::typed::require_plain;
use crate::routing::route::Target;
use crate::{Client, Error, Placement, Replicas, ScanOptions, TypedPage, Version};

/// `Cursor` cannot gain a field, so the bits above a partition's number name the placement.
const PARTITION_BITS: u32 = 16;
const TAG: u32 = 1;
/// Also the wire's number for `single` in partition 0.
const SINGLE: u32 = 2;

/// A scan in progress, created by [`Client::scan`]. Keys are returned partition by partition, in
/// key order within each. A scan is not a snapshot: concurrent writes may or may not be seen.
#[derive(Debug)]
pub struct Scan {
    client: Client,
    options: ScanOptions,
    complete: bool,
}

/// One page of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The entries. May be empty in the middle of a scan.
    pub rows: Vec<Row>,
    /// The start of the next page; `None` on the last page.
    pub next: Option<Cursor>,
    /// The replica counts of the page.
    pub replicas: Replicas,
}

/// One entry of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The key.
    pub key: Bytes,
    /// The key's versions, newest first. Their values are empty in a keys-only scan.
    pub versions: Vec<Version>,
}

impl Row {
    /// Returns the value; `None` if the row has no versions.
    ///
    /// # Errors
    /// [`Error::Siblings`] if the key has siblings that differ.
    pub fn try_value(&self) -> Result<Option<&Bytes>, Error> {
        only_value(&self.versions)
    }

    /// Returns the newest value, and ignores its siblings.
    #[must_use]
    pub fn newest(&self) -> Option<&Bytes> {
        self.versions.first().map(|version| &version.value)
    }
}

/// A position in a scan, which stays valid across processes. Its text form is `PARTITION` or
/// `PARTITION.KEY`, with the key in hexadecimal.
///
/// After a conversion of the keyspace, a scan from an earlier cursor either continues correctly or
/// fails with [`Error::Precondition`].
///
/// ```
/// use kvorum_client::Cursor;
///
/// let cursor: Cursor = "17.6b6579".parse()?;
/// assert_eq!(cursor, Cursor { partition: 17, after: Some("key".into()) });
/// assert_eq!(cursor.to_string(), "17.6b6579");
/// # Ok::<(), kvorum_client::UnknownCursor>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// The partition to continue in. The upper 16 bits identify the placement; see [`Cursor::new`].
    /// Without them, it stands for the keys whose hash is in this partition, which is slow with
    /// placement `single` and refused with `tag` and `range`.
    pub partition: u32,
    /// The last key returned from that partition; `None` to start at its first key.
    pub after: Option<Bytes>,
}

/// The text is not a valid cursor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a scan cursor")]
pub struct UnknownCursor(pub String);

impl Scan {
    pub(crate) fn new(client: Client, options: ScanOptions) -> Scan {
        Scan { client, options, complete: false }
    }

    /// Fetches the next page, or returns `None` if the scan is complete. An error leaves the
    /// position unchanged, so the call can be retried.
    ///
    /// # Errors
    /// Any error except [`Error::Indeterminate`], as for a get. A page with a Redis collection
    /// causes [`Error::WrongType`], unless the scan is for keys only.
    pub async fn next_page(&mut self) -> Result<Option<Page>, Error> {
        Ok(self.advance_plain().await?.map(Page::from))
    }

    /// Like [`Scan::next_page`], with the type of each value.
    ///
    /// # Errors
    /// As [`Scan::next_page`], except for [`Error::WrongType`].
    pub async fn next_typed_page(&mut self) -> Result<Option<TypedPage>, Error> {
        let Some(page) = self.fetch().await? else { return Ok(None) };
        self.move_past(&page);
        Ok(Some(page.into()))
    }

    /// Returns the next page to a caller that takes all values for plain bytes.
    async fn advance_plain(&mut self) -> Result<Option<v1::ScanResponse>, Error> {
        let Some(page) = self.fetch().await? else { return Ok(None) };
        // A caller that asks for roots or pages expects encodings.
        if !(self.options.keys_only || self.options.roots || self.options.pages) {
            for row in &page.rows {
                require_plain(&row.key, &row.versions)?;
            }
        }
        self.move_past(&page);
        Ok(Some(page))
    }

    async fn fetch(&self) -> Result<Option<v1::ScanResponse>, Error> {
        if self.complete || self.options.limit == Some(0) {
            return Ok(None);
        }
        let options = &self.options;
        let timeout = self.client.timeout_of(options.timeout)?;
        let cursor = options.from.clone().map(v1::Cursor::from);
        let target = Target::Partition(cursor.as_ref().map_or(0, |cursor| cursor.partition));
        let request = v1::ScanRequest {
            keyspace: self.client.keyspace(),
            prefix: options.prefix.clone(),
            cursor,
            limit: options.limit.unwrap_or(0),
            keys_only: options.keys_only,
            level: options.level.map(level::to_wire),
            timeout_ms: timeout_ms(timeout),
            asked_ms: None,
            any_placement: true,
            knows_pools: true,
            roots: options.roots,
            pages: options.pages,
            pages_of: options.pages_of.clone(),
        };
        let mut page = self.client.page(target, request, timeout).await?;
        page.next.take_if(|next| options.pages && next.after.is_none());
        Ok(Some(page))
    }

    fn move_past(&mut self, page: &v1::ScanResponse) {
        if let Some(limit) = &mut self.options.limit {
            *limit = limit.saturating_sub(page.rows.len() as u64);
        }
        self.complete = page.next.is_none();
        if let Some(next) = &page.next {
            self.options.from = Some(next.clone().into());
        }
    }

    /// Fetches the next page, with the position at which it starts.
    pub(super) async fn next_with_start(&mut self) -> Result<Option<(Cursor, Page)>, Error> {
        let mut start = self.options.from.clone();
        let mut result = self.advance_plain().await;
        // `Rows` has this cursor until a node names the placement, but `tag` refuses it.
        if start == Some(Cursor::FIRST) && matches!(result, Err(Error::Precondition { .. })) {
            start = None;
            self.options.from = None;
            result = self.advance_plain().await;
        }
        Ok(result?.map(|page| {
            let placement = page.placement;
            let first =
                v1::Cursor { partition: placement.saturating_sub(SINGLE), after: None, placement };
            (start.unwrap_or(first.into()), page.into())
        }))
    }

    /// Returns the start of the next page; `None` before the first page and after the last.
    #[must_use]
    pub fn cursor(&self) -> Option<&Cursor> {
        self.options.from.as_ref().filter(|_| !self.complete)
    }
}

impl Cursor {
    pub(super) const FIRST: Cursor = Cursor { partition: 0, after: None };

    /// A position among the keys that `placement` stores in `partition`. With placement `range`,
    /// the [first partition](Placement::first_partition) stands for all keys.
    #[must_use]
    pub fn new(placement: Placement, partition: u32, after: Option<Bytes>) -> Cursor {
        v1::Cursor { partition, after, placement: placement.to_number() }.into()
    }
}

impl From<v1::Cursor> for Cursor {
    fn from(v1::Cursor { partition, after, placement }: v1::Cursor) -> Cursor {
        Cursor { partition: (placement.min(SINGLE) << PARTITION_BITS) | partition, after }
    }
}

impl From<Cursor> for v1::Cursor {
    fn from(Cursor { partition: packed, after }: Cursor) -> v1::Cursor {
        let partition = packed % (1 << PARTITION_BITS);
        match packed >> PARTITION_BITS {
            TAG => v1::Cursor { partition, after, placement: TAG },
            SINGLE => v1::Cursor { partition, after, placement: SINGLE + partition },
            _ => v1::Cursor { partition: packed, after, placement: 0 },
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.partition)?;
        let Some(after) = &self.after else { return Ok(()) };
        write!(f, ".{}", HEXLOWER_PERMISSIVE.encode(after))
    }
}

impl FromStr for Cursor {
    type Err = UnknownCursor;

    fn from_str(text: &str) -> Result<Cursor, UnknownCursor> {
        let unknown = || UnknownCursor(text.into());
        let (partition, after) = match text.split_once('.') {
            None => (text, None),
            Some((partition, key)) => {
                let key = HEXLOWER_PERMISSIVE.decode(key.as_bytes()).map_err(|_| unknown())?;
                (partition, Some(key))
            }
        };
        let digits = partition.bytes().all(|byte| byte.is_ascii_digit());
        let partition = partition.parse().ok().filter(|_| digits).ok_or_else(unknown)?;
        Ok(Cursor { partition, after: after.map(Bytes::from) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips_through_text() {
        let every_byte: Vec<u8> = (0..=255).collect();
        for after in [None, Some(Bytes::new()), Some(Bytes::from(every_byte))] {
            for partition in [0, 7, u32::MAX] {
                let cursor = Cursor { partition, after: after.clone() };
                assert_eq!(cursor.to_string().parse(), Ok(cursor));
            }
        }
    }

    #[test]
    fn a_cursor_keeps_its_placement() {
        let last = kvorum_ring::PartitionId(u16::MAX);
        for placement in [Placement::Key, Placement::Tag, Placement::Single(last)] {
            let sent = v1::Cursor::from(Cursor::new(placement, 65_535, None));
            assert_eq!((sent.partition, sent.placement), (65_535, placement.to_number()));
        }
    }

    #[test]
    fn malformed_cursors_are_rejected() {
        for text in ["", ".", "x", "+1", "-1", "1.f", "1.zz", "1.00.00", "4294967296", "1.+f"] {
            assert_eq!(text.parse::<Cursor>(), Err(UnknownCursor(text.into())));
        }
    }
}
