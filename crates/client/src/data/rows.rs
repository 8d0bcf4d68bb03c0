//! A scan as a stream of rows, with a cursor that is exact to the row. `scan.rs` fetches the pages.

use core::fmt;
use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::vec;

use futures_core::future::BoxFuture;
use futures_core::{FusedStream, Stream};

use crate::{Client, Cursor, Error, Page, Row, Scan, ScanOptions};

/// The rows of a scan, created by [`Client::scan_rows`], in the order of a [`Scan`]. It holds one
/// page, and fetches the next when that is used up.
///
/// It is a [`Stream`] that is `Send`, `Unpin` and `'static`. The stream ends after its first error;
/// [`Rows::cursor`] then tells where to resume. [`Rows::next_row`] needs no stream library.
#[must_use = "a scan reads nothing until it is polled"]
pub struct Rows {
    /// The request for the next page, which starts when it is first polled. `None` at the end.
    fetch: Option<Fetch>,
    /// The rest of the current page. A page never spans partitions.
    rows: vec::IntoIter<Row>,
    next_page: Option<Cursor>,
    cursor: Cursor,
    has_failed: bool,
}

type Fetch = BoxFuture<'static, (Scan, Result<Option<(Cursor, Page)>, Error>)>;

fn fetch(mut scan: Scan) -> Fetch {
    Box::pin(async move {
        let page = scan.next_with_start().await;
        (scan, page)
    })
}

impl Client {
    /// Starts a scan that yields one row at a time.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use futures_util::TryStreamExt;
    /// use kvorum_client::ScanOptions;
    ///
    /// let users = client.scan_rows(ScanOptions::new().prefix("user:").keys_only());
    /// let keys: Vec<_> = users.map_ok(|row| row.key).try_collect().await?;
    /// # Ok(()) }
    /// ```
    pub fn scan_rows(&self, options: ScanOptions) -> Rows {
        Rows {
            cursor: options.from.clone().unwrap_or(Cursor::FIRST),
            fetch: Some(fetch(self.scan(options))),
            rows: vec::IntoIter::default(),
            next_page: None,
            has_failed: false,
        }
    }
}

impl Rows {
    /// Returns the next row, or `None` if the scan is complete. An error or a cancellation leaves
    /// the position unchanged, so the call can be repeated.
    ///
    /// # Errors
    /// As [`Scan::next_page`].
    pub async fn next_row(&mut self) -> Result<Option<Row>, Error> {
        poll_fn(|context| self.poll_row(context)).await
    }

    /// The position after the last row that was returned. A scan [from](ScanOptions::from) it,
    /// with the same prefix, returns the remaining rows, also in another process.
    #[must_use]
    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    fn poll_row(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Row>, Error>> {
        loop {
            if let Some(row) = self.rows.next() {
                self.cursor.after = Some(row.key.clone());
                return Poll::Ready(Ok(Some(row)));
            }
            if let Some(next_page) = self.next_page.take() {
                self.cursor = next_page;
            }
            let Some(request) = &mut self.fetch else { return Poll::Ready(Ok(None)) };
            let (scan, page) = ready!(request.as_mut().poll(context));
            self.fetch = Some(fetch(scan));
            match page? {
                Some((start, page)) => {
                    self.cursor = start;
                    self.rows = page.rows.into_iter();
                    self.next_page = page.next;
                }
                None => self.fetch = None,
            }
        }
    }
}

impl Stream for Rows {
    type Item = Result<Row, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Otherwise a consumer that skips errors would never end while the cluster is down.
        if self.has_failed {
            return Poll::Ready(None);
        }
        let row = ready!(self.poll_row(context));
        self.has_failed = row.is_err();
        Poll::Ready(row.transpose())
    }
}

impl FusedStream for Rows {
    fn is_terminated(&self) -> bool {
        self.has_failed || self.fetch.is_none()
    }
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").field("cursor", &self.cursor).finish_non_exhaustive()
    }
}
