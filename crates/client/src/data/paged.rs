//! Copies of large collections, as a root and its pages. Both are opaque here;
//! `kvorum_redis::paged` reads their elements.

use bytes::{Buf, Bytes};
use kvorum_wire::v1;
use kvorum_wire::v1::compare_and_set_request::{Change, Condition};
use kvorum_wire::v1::request::Operation;

use super::typed::ROOT_BIT;
use crate::client::{new_attempt, random_id};
use crate::{Client, Compared, Error, Expected, PutOptions, UpdateOptions, ValueType};

/// The memory of the pages in one request, unless a single page is larger.
const BATCH_BYTES: usize = 1 << 20;

/// The part of a large collection that is stored under its key. A write of a page also gives the
/// root a new version. See [`ScanOptions::roots`](crate::ScanOptions::roots).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Root {
    /// The type of the collection.
    pub value_type: ValueType,
    /// The id of its pages.
    pub id: u128,
    /// The number of its pages, which are numbered from 0.
    pub count: u32,
    /// Its contents, for [`Upload::finish`].
    pub bytes: Bytes,
}

/// A collection that is sent page by page, about 1 MiB at a time. The key changes only in
/// [`finish`](Self::finish). The nodes free an upload that has sent nothing for an hour.
#[derive(Debug)]
pub struct Upload {
    client: Client,
    key: Bytes,
    unsent: v1::StagedPages,
    unsent_bytes: usize,
    has_sent: bool,
}

impl Root {
    /// Returns `None` unless the value is a root.
    #[must_use]
    pub fn parse(value_type: ValueType, value: &Bytes) -> Option<Root> {
        let mut bytes = value_type.is_root().then(|| value.clone())?;
        Some(Root {
            value_type: ValueType::from_tag(value_type.tag() & !ROOT_BIT),
            id: bytes.try_get_u128().ok()?,
            count: bytes.try_get_u32().ok()?,
            bytes,
        })
    }

    /// A hash of an [`id`](Self::id) that stays the same when the move of a range changes the id.
    #[must_use]
    pub fn lineage_of(id: u128) -> u64 {
        ((id >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ id as u64
    }

    /// In a scan or a watch, the key of a page is this and its number, as a big-endian `u32`.
    #[must_use]
    pub fn page_prefix(&self) -> Bytes {
        Bytes::copy_from_slice(&self.id.to_be_bytes())
    }
}

impl Client {
    /// Starts an upload. The keyspace must be `strong`, with placement `tag`, `single` or `range`.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn upload(&self, key: impl Into<Bytes>) -> Result<Upload, Error> {
        let id = [random_id()?, random_id()?].map(u64::to_be_bytes).concat().into();
        Ok(Upload {
            client: self.clone(),
            key: key.into(),
            unsent: v1::StagedPages { id, ..Default::default() },
            unsent_bytes: 0,
            has_sent: false,
        })
    }
}

impl Upload {
    /// Adds the next page, of at most 2 MiB.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]; [`Error::Precondition`] with placement `key`, or if earlier
    /// pages have been freed. The page is then not added, so the call can be repeated.
    pub async fn push(&mut self, page: Bytes) -> Result<(), Error> {
        let bytes = size_of::<Bytes>() + page.len();
        if self.unsent_bytes + bytes > BATCH_BYTES {
            self.send().await?;
        }
        self.unsent_bytes += bytes;
        self.unsent.pages.push(page);
        Ok(())
    }

    /// Stores the collection with these [`Root::bytes`], unless the key is not as expected. Of the
    /// options, only the expiry and the timeout apply. The nodes do not verify the contents.
    ///
    /// # Errors
    /// As [`Upload::push`]. The call can be repeated.
    pub async fn finish(
        &mut self,
        value_type: ValueType,
        root: Bytes,
        expected: Option<Expected>,
        options: &PutOptions,
    ) -> Result<Compared, Error> {
        self.send().await?;
        let value = [&self.unsent.id[..], &self.unsent.first.to_be_bytes(), &root[..]].concat();
        let value_type = ValueType::from_tag(value_type.tag() | ROOT_BIT);
        let condition = expected.map_or(Condition::Always(true), Expected::into_wire);
        let key = self.key.clone();
        let stored = self.client.set_typed(key, condition, value_type, value.into(), options).await;
        stored.map(Compared::from_wire)
    }

    async fn send(&mut self) -> Result<(), Error> {
        // The id must be staged even if the root has no pages.
        if self.has_sent && self.unsent.pages.is_empty() {
            return Ok(());
        }
        let request = Operation::CompareAndSet(v1::CompareAndSetRequest {
            keyspace: self.client.keyspace(),
            key: self.key.clone(),
            condition: Some(Condition::Always(true)),
            change: Some(Change::Stage(self.unsent.clone())),
            attempt: Some(new_attempt()?),
            ..Default::default()
        });
        self.client.send_update(&self.key, request, &UpdateOptions::new()).await?;
        self.unsent.first += self.unsent.pages.len() as u32;
        self.unsent.pages.clear();
        self.unsent_bytes = 0;
        self.has_sent = true;
        Ok(())
    }
}
