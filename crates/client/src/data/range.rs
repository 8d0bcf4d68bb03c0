//! Range reads: the keys of one group, in byte order.

use core::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;

use crate::client::RESPONSE_MATCHES;
use crate::data::level;
use crate::retry::perform::perform;
use crate::routing::route::Target;
use crate::{Client, Error, Level, Replicas, Row, TypedPage, TypedRow, WatchCursor};

/// Options of a range read. With placement `tag`, the prefix or the common beginning of both bounds
/// must contain a complete `{tag}`.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct RangeOptions {
    request: v1::RangeRequest,
    limit: Option<u64>,
    timeout: Option<Duration>,
}

/// A range read in progress, created by [`Client::range`]. It is not a snapshot.
#[derive(Debug)]
pub struct Range {
    client: Client,
    options: RangeOptions,
    is_complete: bool,
}

/// One page of a range read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangePage {
    /// The entries, in the range's direction. May be empty although the range continues.
    pub rows: Vec<TypedRow>,
    /// The key to resume [after](RangeOptions::after); `None` at the end of the range.
    pub next: Option<Bytes>,
    /// The replica counts of the page.
    pub replicas: Replicas,
    /// In a `strong` keyspace: the instant that the page shows. To keep a copy of the range, watch
    /// it from that of the first page. With placement `range`, a page is from one partition, and
    /// the first page adds earlier positions in the others.
    pub snapshot: Option<WatchCursor>,
}

impl RangeOptions {
    /// Reads all keys in ascending order, at the keyspace's read consistency level.
    pub fn new() -> RangeOptions {
        RangeOptions::default()
    }

    /// Restricts the range to keys with this prefix.
    pub fn prefix(mut self, prefix: impl Into<Bytes>) -> RangeOptions {
        self.request.prefix = prefix.into();
        self
    }

    /// Sets the inclusive lower bound, in either direction. It is a whole key, with the prefix.
    pub fn start(mut self, key: impl Into<Bytes>) -> RangeOptions {
        self.request.start = key.into();
        self
    }

    /// Sets the exclusive upper bound, in either direction. It is a whole key, with the prefix.
    pub fn end(mut self, key: impl Into<Bytes>) -> RangeOptions {
        self.request.end = Some(key.into());
        self
    }

    /// Returns the highest key first.
    pub fn reverse(mut self) -> RangeOptions {
        self.request.reverse = true;
        self
    }

    /// Resumes after this key, in the range's direction: the last one read, or [`RangePage::next`].
    pub fn after(mut self, key: impl Into<Option<Bytes>>) -> RangeOptions {
        self.request.after = key.into();
        self
    }

    /// Limits the total number of keys.
    pub fn limit(mut self, limit: impl Into<Option<u64>>) -> RangeOptions {
        self.limit = limit.into();
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> RangeOptions {
        self.request.keys_only = true;
        self
    }

    /// As [`ScanOptions::roots`](crate::ScanOptions::roots).
    pub fn roots(mut self) -> RangeOptions {
        self.request.roots = true;
        self
    }

    /// Sets the read consistency level (R).
    pub fn level(mut self, level: impl Into<Option<Level>>) -> RangeOptions {
        self.request.level = level.into().map(level::to_wire);
        self
    }

    /// Sets the timeout of each page, including retries.
    pub fn timeout(mut self, timeout: impl Into<Option<Duration>>) -> RangeOptions {
        self.timeout = timeout.into();
        self
    }
}

impl Client {
    /// Starts to read a range page by page. The keyspace needs placement `tag`, `single` or
    /// `range`.
    #[must_use]
    pub fn range(&self, options: RangeOptions) -> Range {
        Range { client: self.clone(), options, is_complete: false }
    }

    /// Reads all pages of a [range](Client::range) into memory.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use kvorum_client::RangeOptions;
    ///
    /// let newest = RangeOptions::new().prefix("{ada}/orders/").reverse().limit(20);
    /// let orders = client.range_rows(newest).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Range::next_page`].
    pub async fn range_rows(&self, options: RangeOptions) -> Result<Vec<Row>, Error> {
        let mut range = self.range(options);
        let mut rows = Vec::new();
        while let Some(page) = range.next_page().await? {
            rows.extend(page.rows.into_iter().map(|typed| typed.row));
        }
        Ok(rows)
    }
}

impl Range {
    /// Fetches the next page, or returns `None` at the end or the limit. An error leaves the
    /// position unchanged, so the call can be retried.
    ///
    /// # Errors
    /// As [`Client::get`]; [`Error::Precondition`] if the range is not within one group, and
    /// [`Error::Unsupported`] from older nodes.
    pub async fn next_page(&mut self) -> Result<Option<RangePage>, Error> {
        let options = &mut self.options;
        if self.is_complete || options.limit == Some(0) {
            return Ok(None);
        }
        let timeout = self.client.timeout_of(options.timeout)?;
        let request = Operation::Range(v1::RangeRequest {
            keyspace: self.client.keyspace(),
            limit: options.limit.unwrap_or(0),
            ..options.request.clone()
        });
        let answer = perform(&self.client, Target::Range(&options.request), request, timeout).await;
        let Answer::Range(page) = answer? else { unreachable!("{RESPONSE_MATCHES}") };
        let v1::RangeResponse { rows, next, replicas, snapshot } = page;
        let snapshot = snapshot.map(WatchCursor::from_wire);
        options.limit = options.limit.map(|limit| limit.saturating_sub(rows.len() as u64));
        options.request.after.clone_from(&next);
        self.is_complete = next.is_none();
        let typed = TypedPage::from(v1::ScanResponse { rows, replicas, ..Default::default() });
        Ok(Some(RangePage { rows: typed.rows, next, replicas: typed.replicas, snapshot }))
    }
}
