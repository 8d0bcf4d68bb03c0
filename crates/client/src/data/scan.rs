//! Scans: pages, cursors, and the text form of a cursor. Page requests are sent and retried by
//! `retry/perform.rs`.

use core::fmt;
use core::str::FromStr;

use bytes::Bytes;
use kvorum_wire::internal::v1;

use crate::convert::timeout_ms;
use crate::data::level;
use crate::routing::route::Target;
use crate::{Client, Error, Replicas, ScanOptions, TypedPage, Version};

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

/// A position in a scan, which stays valid across processes. Its text form is `PARTITION` or
/// `PARTITION.KEY`, with the key in hexadecimal.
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
    /// The partition to continue in.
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
    /// Any error except [`Error::Indeterminate`], as for a get.
    pub async fn next_page(&mut self) -> Result<Option<Page>, Error> {
        Ok(self.advance().await?.map(Page::from))
    }

    /// Like [`Scan::next_page`], with the type of each value.
    ///
    /// # Errors
    /// As [`Scan::next_page`].
    pub async fn next_typed_page(&mut self) -> Result<Option<TypedPage>, Error> {
        Ok(self.advance().await?.map(TypedPage::from))
    }

    async fn advance(&mut self) -> Result<Option<v1::ScanResponse>, Error> {
        if self.complete || self.options.limit == Some(0) {
            return Ok(None);
        }
        let options = &self.options;
        let target = Target::Partition(options.from.as_ref().map_or(0, |cursor| cursor.partition));
        let timeout = self.client.timeout_of(options.timeout)?;
        let request = v1::ScanRequest {
            keyspace: self.client.keyspace(),
            prefix: options.prefix.clone(),
            cursor: options.from.clone().map(v1::Cursor::from),
            limit: options.limit.unwrap_or(0),
            keys_only: options.keys_only,
            level: options.level.map(level::to_wire),
            timeout_ms: timeout_ms(timeout),
            asked_ms: None,
        };
        let page = self.client.page(target, request, timeout).await?;
        if let Some(limit) = &mut self.options.limit {
            *limit = limit.saturating_sub(page.rows.len() as u64);
        }
        self.complete = page.next.is_none();
        if let Some(next) = &page.next {
            self.options.from = Some(next.clone().into());
        }
        Ok(Some(page))
    }

    /// Returns the start of the next page; `None` before the first page and after the last.
    #[must_use]
    pub fn cursor(&self) -> Option<&Cursor> {
        self.options.from.as_ref().filter(|_| !self.complete)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.partition)?;
        let Some(after) = &self.after else { return Ok(()) };
        f.write_str(".")?;
        after.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Cursor {
    type Err = UnknownCursor;

    fn from_str(text: &str) -> Result<Cursor, UnknownCursor> {
        let unknown = || UnknownCursor(text.into());
        let (partition, after) = match text.split_once('.') {
            None => (text, None),
            Some((partition, key)) => (partition, Some(unhex(key).ok_or_else(unknown)?)),
        };
        let digits = partition.bytes().all(|byte| byte.is_ascii_digit());
        let partition = partition.parse().ok().filter(|_| digits).ok_or_else(unknown)?;
        Ok(Cursor { partition, after: after.map(Bytes::from) })
    }
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let pairs = text.as_bytes().chunks(2).map(|pair| match *pair {
        [high, low] => Some((digit(high)? << 4 | digit(low)?) as u8),
        _ => None,
    });
    pairs.collect()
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
    fn malformed_cursors_are_rejected() {
        for text in ["", ".", "x", "+1", "-1", "1.f", "1.zz", "1.00.00", "4294967296", "1.+f"] {
            assert_eq!(text.parse::<Cursor>(), Err(UnknownCursor(text.into())));
        }
    }
}
