//! Converts between encoded collections and their elements, for clients and imports.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::arguments::End;
use super::encoding::{self, Elements, Item, stored_score};
use super::{hash, list, set, sorted_set};
use crate::collections::streams::{Stream, StreamPart};
use crate::{Error, Key, Kind, Reply};

/// The elements of a hash, a list, a set, a sorted set or a stream.
///
/// ```
/// use kvorum_redis::Kind;
/// use kvorum_redis::collections::Collection;
///
/// let bytes = Collection::Set(vec!["10".into(), "9".into(), "10".into()]).encode()?;
/// let set = Collection::decode(Kind::Set, &bytes)?;
/// assert_eq!(set, Collection::Set(vec!["9".into(), "10".into()]));
/// # Ok::<(), kvorum_redis::collections::EncodingError>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Collection {
    /// Fields and their values.
    Hash(Vec<(Bytes, Bytes)>),
    /// Elements, from head to tail.
    List(Vec<Bytes>),
    /// Members.
    Set(Vec<Bytes>),
    /// Members and their scores.
    SortedSet(Vec<(Bytes, f64)>),
    /// The metadata, entries, groups, consumers and pending entries of a stream.
    Stream(Vec<StreamPart>),
}

/// Why bytes or elements are not a valid collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    /// The type is [`Kind::String`].
    #[error("a string is not a collection")]
    NotACollection,
    /// The bytes are not the stated number of whole elements.
    #[error("the encoded collection is truncated or has a wrong length")]
    Malformed,
    /// The members of a set or a sorted set are out of order.
    #[error("the members of the encoded collection are out of order")]
    Unordered,
    /// A field or a member occurs twice.
    #[error("the encoded collection has a field or member twice")]
    Duplicate,
    /// A score is NaN, or is encoded as negative zero.
    #[error("a score is NaN or is encoded as negative zero")]
    InvalidScore,
}

impl Collection {
    /// The type of the collection.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Hash(_) => Kind::Hash,
            Self::List(_) => Kind::List,
            Self::Set(_) => Kind::Set,
            Self::SortedSet(_) => Kind::SortedSet,
            Self::Stream(_) => Kind::Stream,
        }
    }

    /// Decodes a value. The elements are in their stored order, and share the memory of `bytes`.
    ///
    /// # Errors
    /// The type is [`Kind::String`], or the bytes do not pass [`validate`].
    pub fn decode(kind: Kind, bytes: &Bytes) -> Result<Self, EncodingError> {
        if kind == Kind::String {
            return Err(EncodingError::NotACollection);
        }
        if kind == Kind::Stream {
            return decode_stream(bytes).map(Self::Stream);
        }
        validate(kind, bytes)?;
        let (_, elements) = Elements::open(kind, bytes).ok_or(EncodingError::Malformed)?;
        let items = elements.map(|element| (bytes.slice_ref(element.item.name), element.item));
        Ok(match kind {
            Kind::Hash => {
                Self::Hash(items.map(|(name, it)| (name, bytes.slice_ref(it.value))).collect())
            }
            Kind::SortedSet => Self::SortedSet(items.map(|(name, it)| (name, it.score)).collect()),
            Kind::Set => Self::Set(items.map(|(name, _)| name).collect()),
            _ => Self::List(items.map(|(name, _)| name).collect()),
        })
    }

    /// Encodes the collection. Members may be in any order. A field or member that occurs twice
    /// gets its last value or score. An empty collection gives empty bytes.
    ///
    /// # Errors
    /// A score is NaN.
    pub fn encode(&self) -> Result<Bytes, EncodingError> {
        let kind = self.kind();
        let mut items = match self {
            Self::Stream(parts) => {
                return Ok(encode_records(&parts.iter().map(StreamPart::record).collect()));
            }
            Self::List(elements) => elements.iter().map(|it| Item::plain(it)).collect(),
            Self::Set(members) => distinct(members.iter().map(|it| Item::plain(it))),
            Self::Hash(fields) => distinct(fields.iter().map(|it| Item::field(&it.0, &it.1))),
            Self::SortedSet(members) => {
                distinct(members.iter().map(|it| Item::scored(&it.0, it.1)))
            }
        };
        if items.iter().any(|item| item.score.is_nan()) {
            return Err(EncodingError::InvalidScore);
        }
        if matches!(kind, Kind::Set | Kind::SortedSet) {
            items.sort_by(|left, right| left.order(right, kind));
        }
        Ok(encoding::encode(kind, &items))
    }
}

/// Checks that untrusted bytes are a value of this type, as [`Collection::encode`] writes it. Any
/// bytes are a valid string. Takes O(n log n) time for n elements.
///
/// # Errors
/// The first fault that is found.
pub fn validate(kind: Kind, bytes: &[u8]) -> Result<(), EncodingError> {
    if kind == Kind::String {
        return Ok(());
    }
    if kind == Kind::Stream {
        return decode_stream(bytes).map(drop);
    }
    let (count, elements) = Elements::open(kind, bytes).ok_or(EncodingError::Malformed)?;
    let mut rest = elements.clone();
    if rest.by_ref().count() != count || rest.offset() != bytes.len() {
        return Err(EncodingError::Malformed);
    }
    let items = elements.map(|element| element.item);
    let is_stored =
        |score: f64| !score.is_nan() && stored_score(score).to_bits() == score.to_bits();
    if !items.clone().all(|item| is_stored(item.score)) {
        return Err(EncodingError::InvalidScore);
    }
    let is_ordered = || items.clone().is_sorted_by(|left, right| left.order(right, kind).is_le());
    if matches!(kind, Kind::Set | Kind::SortedSet) && !is_ordered() {
        return Err(EncodingError::Unordered);
    }
    if kind != Kind::List {
        let mut names: Vec<_> = items.map(|item| (item.name.len(), item.name)).collect();
        names.sort_unstable();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(EncodingError::Duplicate);
        }
    }
    Ok(())
}

/// Encodes the records of a stream, as those of a hash.
pub(crate) fn encode_records(records: &BTreeMap<Vec<u8>, Vec<u8>>) -> Bytes {
    let items: Vec<_> = records.iter().map(|(key, value)| Item::field(key, value)).collect();
    encoding::encode(Kind::Hash, &items)
}

fn decode_stream(bytes: &[u8]) -> Result<Vec<StreamPart>, EncodingError> {
    validate(Kind::Hash, bytes)?;
    let items = super::trees::items(Kind::Hash, bytes);
    if !items.clone().is_sorted_by_key(|item| item.name) {
        return Err(EncodingError::Unordered);
    }
    let parts = items.map(|item| StreamPart::from_record(item.name, item.value));
    parts.collect::<Result<_, _>>().map_err(|_| EncodingError::Malformed)
}

/// Adds elements to the collection of a key.
pub(crate) fn append(slot: &mut Key<'_>, chunk: &Collection) -> Result<Reply, Error> {
    match chunk {
        Collection::List(elements) => list::push(slot, elements, End::Tail),
        Collection::Set(members) => set::add(slot, members),
        Collection::Hash(fields) => {
            let items = fields.iter().map(|(name, value)| Item::field(name, value));
            hash::set_items(slot, items).map(Reply::count)
        }
        Collection::SortedSet(members) => {
            let items = members.iter().map(|(name, score)| Item::scored(name, *score));
            sorted_set::set_scores(slot, items.collect())
        }
        Collection::Stream(parts) => {
            parts.iter().try_for_each(|part| slot.check_element(part.size()))?;
            let mut stream = Stream::open(slot)?;
            stream.add_parts(parts)?;
            stream.finish(Reply::OK)
        }
    }
}

/// The last item of each name, at the position of the first.
pub(super) fn distinct<'a>(items: impl Iterator<Item = Item<'a>>) -> Vec<Item<'a>> {
    let (mut positions, mut distinct) = (BTreeMap::new(), Vec::new());
    for item in items {
        let position = *positions.entry(item.name).or_insert(distinct.len());
        match distinct.get_mut(position) {
            Some(earlier) => *earlier = item,
            None => distinct.push(item),
        }
    }
    distinct
}

#[cfg(test)]
mod tests;
