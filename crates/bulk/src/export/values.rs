//! Scans a keyspace value by value, for exports that have no checkpoints.

use std::collections::VecDeque;
use std::io;

use kvorum_client::{Bytes, Client, Cursor, Error, Level, Scan, ScanOptions, TypedRow};
use kvorum_dump::Record;

use super::roots::{Fault, Snapshot, flatten_collections, root_of};
use super::{ExportError, first_cursor, to_record};
use crate::{PageFile, Retries};

/// The records of one value: the whole, or its consecutive parts.
pub(crate) type Parts = Box<dyn Iterator<Item = io::Result<Record>> + Send>;

pub(crate) struct Values {
    client: Client,
    scan: Scan,
    /// Where the current page began, unless it is the first.
    page_start: Option<Cursor>,
    /// The rest of that page.
    scanned: VecDeque<TypedRow>,
    /// The rows before those, with their small collections in place of the roots.
    flattened: VecDeque<TypedRow>,
}

impl Values {
    pub(super) fn new(client: &Client, level: Option<Level>) -> Values {
        Values::of(client, ScanOptions::new().level(level))
    }

    /// The values of the keys that a scan with these options finds.
    pub(crate) fn of(client: &Client, options: ScanOptions) -> Values {
        let client = client.bulk();
        Values {
            scan: client.scan(options.roots()),
            client,
            page_start: None,
            scanned: VecDeque::new(),
            flattened: VecDeque::new(),
        }
    }

    /// The next key, with its value as it was at one instant.
    pub(crate) async fn next(&mut self) -> Result<Option<(Bytes, Parts)>, ExportError> {
        while let Some(typed) = self.next_row().await.map_err(scan_failed)? {
            let key = typed.row.key.clone();
            match self.read(typed).await {
                Ok(Some(parts)) => return Ok(Some((key, parts))),
                Ok(None) => {}
                Err(Fault::Cluster(error)) => return Err(scan_failed(error)),
                Err(fault) => return Err(value_failed(key, io::Error::other(fault))),
            }
        }
        Ok(None)
    }

    async fn next_row(&mut self) -> Result<Option<TypedRow>, Error> {
        while self.flattened.is_empty() {
            if self.scanned.is_empty() {
                self.page_start = self.scan.cursor().cloned();
                let mut retries = Retries::default();
                let page = loop {
                    match self.scan.next_typed_page().await {
                        Ok(page) => break page,
                        Err(error) => retries.wait(error).await?,
                    }
                };
                let Some(page) = page else { return Ok(None) };
                self.scanned = page.rows.into();
            }
            self.flattened = flatten_collections(&self.client, &mut self.scanned).await?.into();
        }
        Ok(self.flattened.pop_front())
    }

    /// `None` if the key is gone.
    async fn read(&self, typed: TypedRow) -> Result<Option<Parts>, Fault> {
        let mut value = Snapshot { typed, pages: PageFile::default() };
        let is_complete =
            root_of(&value.typed).is_none_or(|root| root.value_type.is_string() && root.count == 0);
        if !is_complete {
            let partition = match &self.page_start {
                Some(start) => Cursor { partition: start.partition, after: None },
                None => first_cursor(&self.client).await?,
            };
            match Snapshot::take(&self.client, &partition, &value.typed.row.key).await? {
                Some(snapshot) => value = snapshot,
                None => return Ok(None),
            }
        }
        let mut record = to_record(&value.typed.row, false);
        let Some(newest) = record.values.first_mut() else { return Ok(None) };
        newest.tag = value.typed.value_type.tag();
        let expiry = newest.expiry;
        Ok(Some(match root_of(&value.typed) {
            Some(root) => Box::new(value.pages.into_records(record.key, &root, expiry)?),
            None => Box::new(std::iter::once(Ok(record))),
        }))
    }
}

pub(super) fn value_failed(key: Bytes, source: io::Error) -> ExportError {
    ExportError::LargeValue { key, source, partial: None }
}

fn scan_failed(error: Error) -> ExportError {
    ExportError::Scan { source: Box::new(error), partial: None }
}
