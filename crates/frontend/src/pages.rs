//! Moves the pages of a large value in small requests. In one transaction, they would hold up their
//! journal, for seconds on a slow link.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_journal::Extent;
use kvorum_node::request::RangeRead;
use kvorum_node::strong::Staging;
use kvorum_node::{Attempt, ClientOperation, ClientResponse};

use crate::{Failure, Host, Link, RequestKind, Retry, Target, random};

/// A value above this size is staged.
pub const MAX_UNSTAGED_BYTES: usize = 1 << 20;
/// The memory of a transfer, besides its value.
pub const TRANSFER_BYTES: usize = 2 << 20;
const PAGES_PER_REQUEST: usize = 16;
const CONCURRENT_READS: usize = 4;
/// The pages of a transfer that has broken off are freed after this time.
const KEEP_MS: u32 = 60_000;

/// A client's access to the pages of one key. The caller has the memory for the whole value.
#[derive(Clone, Copy)]
pub struct Transfer<'a> {
    pub host: &'a dyn Host,
    pub link: &'a Link,
    pub target: Target,
    pub key: &'a Bytes,
}

impl Transfer<'_> {
    /// Stages the pages, for a procedure that adopts or frees them. No failure has changed the key.
    pub async fn stage(self, pages: &[Bytes]) -> Result<Extent, Failure> {
        let mut extent = Extent::new(u128::from(random()) << 64 | u128::from(random()), 0);
        for step in pages.chunks(PAGES_PER_REQUEST) {
            let staging = Staging { staged: extent, pages: step.to_vec(), keep_ms: Some(KEEP_MS) };
            let stage = || {
                let attempt = Attempt { id: random(), retried_after_ms: None, first_asked: None };
                ClientOperation::stage(self.key.clone(), staging.clone(), Some(attempt))
            };
            let bytes = step.iter().map(Bytes::len).sum();
            self.send(RequestKind::CompareAndSet, bytes, stage).await?.into_updated()?;
            extent.count += step.len() as u32;
        }
        Ok(extent)
    }

    /// Reads the pages, or returns `None` if some have been freed. They are from different
    /// instants, so the caller must check afterwards that their root has not changed.
    pub async fn read(self, extent: Extent) -> Result<Option<Vec<Bytes>>, Failure> {
        let starts = (0..extent.count).step_by(PAGES_PER_REQUEST);
        let parts = stream::iter(starts).map(|start| self.read_from(extent, start));
        let pages = parts.buffered(CONCURRENT_READS).try_concat().await?;
        Ok(if pages.len() == extent.count as usize { Some(pages) } else { None })
    }

    async fn read_from(self, extent: Extent, start: u32) -> Result<Vec<Bytes>, Failure> {
        let id = extent.id().to_be_bytes();
        let key_of = |number: u32| Bytes::from([&id[..], &number.to_be_bytes()].concat());
        let end = extent.count.min(start + PAGES_PER_REQUEST as u32);
        let mut read = RangeRead {
            of_pages: true,
            pages_of: Some(self.key.clone()),
            start: key_of(start),
            end: Some(key_of(end)),
            partition: self.host.with_view(|view| {
                let keyspace = view.catalog.by_name(self.target.storage())?.id;
                Some((view.catalog.placement(keyspace), view.partition_in(keyspace, self.key)?))
            }),
            ..RangeRead::default()
        };
        let mut pages = Vec::new();
        while pages.len() < (end - start) as usize {
            let range = || ClientOperation::Range(Box::new(read.clone()));
            let response = self.send(RequestKind::Scan, 0, range).await?;
            let ClientResponse::Page { rows, next, .. } = response else { break };
            pages.extend(rows.iter().filter_map(|(_, record)| Some(record.entry()?.value)));
            let Some(last) = next else { break };
            read.after = Some(last);
        }
        Ok(pages)
    }

    /// Repeating any of these requests does no harm.
    async fn send(
        self,
        kind: RequestKind,
        bytes: usize,
        operation: impl Fn() -> ClientOperation,
    ) -> Result<ClientResponse, Failure> {
        let mut retry = Retry::new(self.host, true);
        loop {
            let request = self.target.request(retry.timeout(), operation());
            match self.link.send(kind, bytes, usize::MAX, request).await {
                Ok(kept) => return Ok(kept.expect("a response within its permit is kept").0),
                Err(Failure::Indeterminate(why)) => retry.after(Failure::Unavailable(why)).await?,
                Err(failure) => retry.after(failure).await?,
            }
        }
    }
}
