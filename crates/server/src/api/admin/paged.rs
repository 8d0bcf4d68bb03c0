//! A consistent copy of a large collection's root and a few of its pages, for the console.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf, Bytes};
use kvorum_frontend::{DEFAULT_TIMEOUT, Feed, RequestKind};
use kvorum_journal::{Cursor, Extent, Range, Row};
use kvorum_node::strong::ROOT_TAG;
use kvorum_node::{ClientOperation, ClientResponse, RangeRead};

use super::Reader;
use crate::api::data::{self};
use crate::api::watch::feed;

pub(crate) struct PagedValue {
    pub(crate) root: Row,
    pub(crate) pages: BTreeMap<u32, Bytes>,
    /// The read that has found the root. Its prefix is the key.
    read: RangeRead,
    feed: Feed,
    /// The instant that the copy shows.
    cursor: Cursor,
}

impl PagedValue {
    /// Returns `None` unless a root was read. Only this read is authorised, charged and audited.
    pub(crate) async fn open(reader: &Reader, key: Bytes, timeout: Duration) -> Option<Self> {
        let view = reader.admin().view();
        let keyspace = view.catalog.by_name(reader.keyspace())?.id;
        let partition = view.partition_in(keyspace, &key)?;
        let read = RangeRead {
            partition: Some((view.catalog.placement(keyspace), partition)),
            prefix: key,
            limit_rows: Some(1),
            with_roots: true,
            ..RangeRead::default()
        };
        let operation = ClientOperation::Range(Box::new(read.clone()));
        let response = reader.call(RequestKind::Scan, operation, timeout).await.ok()?;
        let mut root = row_of(&response, &read.prefix)?;
        root.tag = root.tag.checked_sub(ROOT_TAG.into())?;
        let id = root.value.try_get_u128().ok()?;
        root.extent = Some(Extent::new(id, root.value.try_get_u32().ok()?));
        let ClientResponse::Page { position: Some(position), .. } = response else { return None };
        let feed = Feed { keyspace, storage_id: position.storage_id, partition };
        Some(Self { root, pages: BTreeMap::new(), read, feed, cursor: position.cursor })
    }

    /// Adds a page, and applies the changes up to the instant of that read. The caller
    /// bounds the time, and discards the copy after a failure.
    pub(crate) async fn load(&mut self, number: u32) -> Option<()> {
        let id = self.root.extent?.id();
        let prefix = Bytes::copy_from_slice(&id.to_be_bytes());
        let key = Bytes::from([&prefix[..], &number.to_be_bytes()].concat());
        let mut read = self.read.clone();
        read.prefix = key.clone();
        read.of_pages = true;
        let operation = ClientOperation::Range(Box::new(read));
        let response = data::call_internal(self.feed.keyspace, DEFAULT_TIMEOUT, operation).await;
        self.pages.insert(number, row_of(&response, &key)?.value);
        let ClientResponse::Page { position: Some(position), .. } = response else { return None };
        let keys = Range::of_key(self.read.prefix.clone());
        while self.cursor < position.cursor {
            let changes = feed::poll_pages(self.feed, self.cursor, &keys, &prefix).await.ok()?;
            self.cursor = changes.next;
            for event in changes.events {
                if event.is_page {
                    let changed = u32::from_be_bytes(*event.key.last_chunk()?);
                    let image = event.row?.value;
                    self.pages.entry(changed).and_modify(|held| *held = image);
                } else {
                    self.root = event.row.filter(|row| row.extent.map(Extent::id) == Some(id))?;
                }
            }
        }
        Some(())
    }
}

fn row_of(response: &ClientResponse, key: &Bytes) -> Option<Row> {
    let ClientResponse::Page { rows, .. } = response else { return None };
    let record = rows.iter().find_map(|(found, record)| (found == key).then_some(record))?;
    let version = record.versions().next()?;
    let mut row = Row::new(version.value?);
    row.tag = record.tag().into();
    row.expires_at_ms = version.expires_at_ms;
    Some(row)
}
