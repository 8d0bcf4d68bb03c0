//! Values with a type: the collections that the Redis protocol stores in `strong` keyspaces. Their
//! bytes are opaque here; `kvorum_redis::collections` converts them to and from elements.

use core::fmt;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::compare_and_set_request::{Change, Condition};
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;

use crate::client::{RESPONSE_MATCHES, new_attempt};
use crate::data::options::Ttl;
use crate::data::result::STRONG_ACTOR;
use crate::{
    Client, Compared, Cursor, Error, GetOptions, Got, Page, PutOptions, Replicas, Row, Timestamp,
    UpdateOptions, WatchCursor, Written,
};

pub(super) const ROOT_BIT: u8 = v1::ValueType::Root as u8;

/// The type of a value. It is a number, so that a program can copy values of types that are newer
/// than itself. Displayed by its name in Redis.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct ValueType(u8);

/// The result of [`Client::get_typed`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TypedGot {
    /// The versions. A collection has exactly one, whose value is its encoding.
    pub got: Got,
    /// Their type; [`ValueType::STRING`] if the key does not exist.
    pub value_type: ValueType,
}

/// A [`Page`] whose entries have types.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TypedPage {
    /// The entries. May be empty in the middle of a scan.
    pub rows: Vec<TypedRow>,
    /// The start of the next page; `None` on the last page.
    pub next: Option<Cursor>,
    /// The replica counts of the page.
    pub replicas: Replicas,
    /// In a `strong` keyspace with another placement than `key`: the instant that the page shows.
    /// See [`WatchCursor::merge`].
    pub snapshot: Option<WatchCursor>,
}

/// One entry of a [`TypedPage`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TypedRow {
    /// The key and its versions. A collection has exactly one, whose value is its encoding.
    pub row: Row,
    /// Their type, also in a keys-only scan.
    pub value_type: ValueType,
}

impl ValueType {
    /// Plain bytes.
    pub const STRING: ValueType = ValueType(0);
    /// A Redis hash.
    pub const HASH: ValueType = ValueType(1);
    /// A Redis list.
    pub const LIST: ValueType = ValueType(2);
    /// A Redis set.
    pub const SET: ValueType = ValueType(3);
    /// A Redis sorted set.
    pub const SORTED_SET: ValueType = ValueType(4);
    /// A Redis stream. It needs placement `single`, `range` or `tag`.
    pub const STREAM: ValueType = ValueType(5);

    /// The type with this [`tag`](Self::tag).
    #[must_use]
    pub fn from_tag(tag: u8) -> ValueType {
        ValueType(tag)
    }

    /// The number that is stored with a value. It never changes.
    #[must_use]
    pub fn tag(self) -> u8 {
        self.0
    }

    /// Whether the value is plain bytes, and not the encoding of a collection.
    #[must_use]
    pub fn is_string(self) -> bool {
        self == ValueType::STRING
    }

    /// Whether the value is a [`Root`](crate::Root).
    #[must_use]
    pub fn is_root(self) -> bool {
        self.0 & ROOT_BIT != 0
    }

    /// Nodes send tags, which are bytes. Any other number must still not pass for a known type.
    pub(crate) fn from_wire(number: i32) -> ValueType {
        ValueType(u8::try_from(number).unwrap_or(u8::MAX))
    }

    pub(crate) fn of(versions: &[v1::Version]) -> ValueType {
        versions.first().map_or(ValueType::STRING, |it| ValueType::from_wire(it.value_type))
    }
}

/// Fails unless `versions` are plain bytes. A caller that took the encoding of a collection for its
/// value would misread it, and replace the collection with a string when it writes that back.
pub(crate) fn require_plain(key: &Bytes, versions: &[v1::Version]) -> Result<(), Error> {
    let value_type = ValueType::of(versions);
    if value_type.is_string() {
        Ok(())
    } else {
        Err(Error::WrongType { key: key.clone(), value_type })
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ["string", "hash", "list", "set", "zset", "stream"]
            .get(usize::from(self.0 & !ROOT_BIT))
        {
            Some(name) => f.write_str(name),
            None => write!(f, "value of type {}", self.0),
        }
    }
}

impl Client {
    /// Like [`Client::get_with`], and also returns the type of the value.
    ///
    /// # Errors
    /// As [`Client::get`], except for [`Error::WrongType`].
    pub async fn get_typed(
        &self,
        key: impl Into<Bytes>,
        options: &GetOptions,
    ) -> Result<TypedGot, Error> {
        let get = self.read(key.into(), options).await?;
        Ok(TypedGot { value_type: ValueType::of(&get.versions), got: get.into() })
    }

    /// Like [`Client::put_with`], for a value of any type, as [`Client::get_typed`] or
    /// [`Scan::next_typed_page`](crate::Scan::next_typed_page) returned it.
    ///
    /// Of the options, only the expiry and the timeout apply to a collection. Its write carries an
    /// id, so it is retried after an indeterminate failure, and takes effect at most once.
    ///
    /// # Errors
    /// As [`Client::put`]. For a collection, [`Error::Precondition`] if the keyspace is not
    /// `strong`, and [`Error::Invalid`] if the encoding is malformed or a node is too old. It is
    /// never stored as a string.
    pub async fn put_typed(
        &self,
        key: impl Into<Bytes>,
        value_type: ValueType,
        value: impl Into<Bytes>,
        options: &PutOptions,
    ) -> Result<Written, Error> {
        if value_type.is_string() {
            return self.put_with(key, value, options).await;
        }
        let always = Condition::Always(true);
        let stored = self.set_typed(key.into(), always, value_type, value.into(), options).await?;
        Ok(Written {
            actor: STRONG_ACTOR,
            timestamp: Timestamp(stored.version),
            expires_at_ms: stored.expires_at,
            replicas: stored.replicas.map_or_default(Replicas::from),
        })
    }

    /// Like [`Client::put_typed`], as a compare-and-set that requires the key to be absent. Of the
    /// options, only the expiry and the timeout apply.
    ///
    /// # Errors
    /// As [`Client::put_typed`] and [`Client::compare_and_set`].
    pub async fn put_typed_if_absent(
        &self,
        key: impl Into<Bytes>,
        value_type: ValueType,
        value: impl Into<Bytes>,
        options: &PutOptions,
    ) -> Result<Compared, Error> {
        let absent = Condition::IfAbsent(true);
        let compared = self.set_typed(key.into(), absent, value_type, value.into(), options).await;
        compared.map(Compared::from_wire)
    }

    pub(super) async fn set_typed(
        &self,
        key: Bytes,
        condition: Condition,
        value_type: ValueType,
        value: Bytes,
        options: &PutOptions,
    ) -> Result<v1::CompareAndSetResponse, Error> {
        let change = if value_type.is_string() {
            Change::Set(value)
        } else {
            Change::SetTyped(v1::TypedValue { value_type: value_type.tag().into(), value })
        };
        let request = v1::CompareAndSetRequest {
            keyspace: self.keyspace(),
            key: key.clone(),
            condition: Some(condition),
            change: Some(change),
            ttl_ms: options.ttl.and_then(Ttl::millis),
            expires_at: options.ttl.and_then(Ttl::expires_at),
            timeout_ms: 0,
            attempt: Some(new_attempt()?),
            asked_ms: None,
        };
        let update = UpdateOptions::new().timeout(options.timeout);
        match self.send_update(&key, Operation::CompareAndSet(request), &update).await? {
            Answer::CompareAndSet(stored) => Ok(stored),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }
}

impl From<v1::ScanResponse> for TypedPage {
    fn from(mut scan: v1::ScanResponse) -> TypedPage {
        let snapshot = scan.snapshot.take().map(WatchCursor::from_wire);
        let types: Vec<_> = scan.rows.iter().map(|row| ValueType::of(&row.versions)).collect();
        let mut page = TypedPage { snapshot, ..TypedPage::from(Page::from(scan)) };
        page.rows.iter_mut().zip(types).for_each(|(row, value_type)| row.value_type = value_type);
        page
    }
}

/// All entries are strings.
impl From<Page> for TypedPage {
    fn from(Page { rows, next, replicas }: Page) -> TypedPage {
        let typed = |row| TypedRow { row, value_type: ValueType::STRING };
        TypedPage { rows: rows.into_iter().map(typed).collect(), next, replicas, snapshot: None }
    }
}
