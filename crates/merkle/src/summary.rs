//! Compares two plain maps. There are no versions, salts or tree sizes to choose, and one pass
//! finds every difference.
//!
//! A request is a list of hash ranges with the sender's hashes. For each, the response says that it
//! is equal, or that it should be split, or lists its keys. Both end with a checksum under the
//! secret, and that of a response covers its request.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::encoding::{Reader, put_varint};
use crate::{DecodeError, Differences, Field, Item, MAX_LEVEL, Part, Secret};

const VERSION: u8 = 1;
/// The most ranges in a request.
const MAX_RANGES: usize = 1024;
/// A range with more keys is split instead of listed.
const MAX_LISTED: usize = 8;

const SAME: u8 = 0;
const SPLIT: u8 = 1;
const LISTED: u8 = 2;

/// The keys of a map with the hashes of their values, as of one moment.
#[derive(Clone, Debug)]
pub struct Summary {
    secret: Secret,
    /// In the order of their keys' hashes.
    entries: Vec<Entry>,
}

#[derive(Clone, Debug)]
struct Entry {
    key: Vec<u8>,
    item: Item,
}

/// A comparison in progress, for a caller that runs the loop itself. Any transport can carry it,
/// also an asynchronous one in a spawned task.
///
/// ```
/// # let secret = b"sixteen random b";
/// # let mine = kvorum_merkle::Summary::new(secret, [("a", 1)]);
/// # let theirs = kvorum_merkle::Summary::new(secret, [("a", 2)]);
/// let mut search = mine.search();
/// while let Some(request) = search.request() {
///     search.on_response(&theirs.answer(&request)?)?;
/// }
/// assert_eq!(search.finish().changed, [b"a"]);
/// # Ok::<(), kvorum_merkle::DecodeError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Search<'a> {
    summary: &'a Summary,
    /// The ranges that are still to be compared. The current request is for the last ones.
    open: Vec<Part>,
    /// The current request, which the checksum of its response covers.
    request: Vec<u8>,
    found: Differences,
}

impl Search<'_> {
    /// The request for the other side's [`Summary::answer`], or `None` once the search has ended.
    /// It stays the same until its response has arrived, so it can be sent again.
    #[must_use]
    pub fn request(&self) -> Option<Vec<u8>> {
        if self.open.is_empty() { None } else { Some(self.request.clone()) }
    }

    /// Takes the response to the current request.
    ///
    /// # Errors
    /// Fails without effect if the response is damaged, or is for another request.
    pub fn on_response(&mut self, response: &[u8]) -> Result<(), DecodeError> {
        let mut input = self.summary.unseal(response, &self.request)?;
        let first_asked = self.first_asked();
        let mut found = Differences::default();
        let mut split = Vec::new();
        for part in &self.open[first_asked..] {
            match input.byte()? {
                SAME => {}
                SPLIT if part.level() < MAX_LEVEL => split.extend(part.below(1)),
                LISTED => self.summary.compare_listed(*part, &mut input, &mut found)?,
                _ => return Err(DecodeError::Invalid("response")),
            }
        }
        self.open.truncate(first_asked);
        self.open.extend(split);
        self.request = self.summary.request(&self.open[self.first_asked()..]);
        self.found.only_mine.extend(found.only_mine);
        self.found.only_theirs.extend(found.only_theirs);
        self.found.changed.extend(found.changed);
        Ok(())
    }

    /// Returns all differences.
    ///
    /// # Panics
    /// There still is a [`request`](Self::request), so some differences may be missing.
    #[must_use]
    pub fn finish(mut self) -> Differences {
        assert!(self.open.is_empty(), "a search is finished only once it has no request");
        self.found.only_mine.sort_unstable();
        self.found.only_theirs.sort_unstable();
        self.found.changed.sort_unstable();
        self.found
    }

    /// The index in `open` of the first range of the current request.
    fn first_asked(&self) -> usize {
        self.open.len().saturating_sub(MAX_RANGES)
    }
}

impl Summary {
    /// Summarises a map, or any pairs in any order. Keys and values are text, bytes or integers. Of
    /// a repeated key, the last value counts. A value may also be a hash or a version of the real
    /// one.
    ///
    /// `secret` is 16 random bytes that both sides share, as for [`Secret::siphash24`].
    pub fn new<KeyKind, ValueKind>(
        secret: &[u8; 16],
        map: impl IntoIterator<Item = (impl Field<KeyKind>, impl Field<ValueKind>)>,
    ) -> Self {
        let secret = Secret::siphash24(secret);
        let mut items = BTreeMap::new();
        for (key, value) in map {
            let key = key.field_bytes().as_ref().to_vec();
            let item = secret.item(secret.key(&key), value.field_bytes().as_ref());
            items.insert((item.key, key), item);
        }
        let entries = items.into_iter().map(|((_, key), item)| Entry { key, item }).collect();
        Self { secret, entries }
    }

    /// Finds all differences from another map. `ask` takes a request to the other side's
    /// [`answer`](Self::answer), and returns its response. Equal maps need one request.
    ///
    /// # Errors
    /// Those of `ask`, and a [`DecodeError`] if a response is damaged or is for another request.
    pub fn compare<E: From<DecodeError>>(
        &self,
        mut ask: impl FnMut(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Differences, E> {
        let mut search = self.search();
        while let Some(request) = search.request() {
            search.on_response(&ask(&request)?)?;
        }
        Ok(search.finish())
    }

    /// Starts the same comparison as [`compare`](Self::compare), and leaves the loop to the caller.
    /// Use this with an asynchronous transport.
    #[must_use]
    pub fn search(&self) -> Search<'_> {
        let open = vec![Part::WHOLE];
        Search { summary: self, request: self.request(&open), open, found: Differences::default() }
    }

    /// Like [`compare`](Self::compare), with an asynchronous closure.
    ///
    /// **In a spawned task, use [`search`](Self::search),** or write `async move |request|` so that
    /// the closure owns all that it uses. Rust cannot prove that the future of a closure which
    /// borrows is `Send`, and reports "implementation of `Send` is not general enough".
    ///
    /// # Errors
    /// As for [`compare`](Self::compare).
    pub async fn compare_async<E: From<DecodeError>>(
        &self,
        mut ask: impl AsyncFnMut(Vec<u8>) -> Result<Vec<u8>, E>,
    ) -> Result<Differences, E> {
        let mut search = self.search();
        while let Some(request) = search.request() {
            search.on_response(&ask(request).await?)?;
        }
        Ok(search.finish())
    }

    /// Responds to a request of the other side's [`compare`](Self::compare). It keeps no state.
    ///
    /// # Errors
    /// Fails if the request is damaged, or was made with another secret.
    pub fn answer(&self, request: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let mut input = self.unseal(request, &[])?;
        let ranges = input.varint()?;
        if ranges > MAX_RANGES as u64 {
            return Err(DecodeError::TooMany(MAX_RANGES));
        }
        let mut response = vec![VERSION];
        for _ in 0..ranges {
            let level = input.byte()?;
            let part =
                u32::try_from(input.varint()?).ok().and_then(|index| Part::new(level, index));
            let entries = self.entries_in(part.ok_or(DecodeError::Invalid("range"))?);
            if input.take(8)? == hash_of(entries) {
                response.push(SAME);
            } else if entries.len() > MAX_LISTED && level < MAX_LEVEL {
                response.push(SPLIT);
            } else {
                response.push(LISTED);
                put_varint(&mut response, entries.len() as u64);
                for Entry { key, item } in entries {
                    put_varint(&mut response, key.len() as u64);
                    response.extend(key);
                    response.extend(item.digest.to_be_bytes());
                }
            }
        }
        response.extend(self.checksum(&response, request));
        Ok(response)
    }

    fn request(&self, parts: &[Part]) -> Vec<u8> {
        let mut request = vec![VERSION];
        put_varint(&mut request, parts.len() as u64);
        for part in parts {
            request.push(part.level());
            put_varint(&mut request, part.index().into());
            request.extend(hash_of(self.entries_in(*part)));
        }
        request.extend(self.checksum(&request, &[]));
        request
    }

    fn compare_listed(
        &self,
        part: Part,
        input: &mut Reader<'_>,
        differences: &mut Differences,
    ) -> Result<(), DecodeError> {
        let mut theirs = BTreeMap::new();
        for _ in 0..input.varint()? {
            let length = input.varint()?;
            theirs.insert(input.take(length)?, input.take(8)?);
        }
        for Entry { key, item } in self.entries_in(part) {
            match theirs.remove(key.as_slice()) {
                None => differences.only_mine.push(key.clone()),
                Some(digest) if digest == item.digest.to_be_bytes() => {}
                Some(_) => differences.changed.push(key.clone()),
            }
        }
        differences.only_theirs.extend(theirs.into_keys().map(<[u8]>::to_vec));
        Ok(())
    }

    fn entries_in(&self, part: Part) -> &[Entry] {
        let index = |entry: &Entry| Part::of(entry.item.key, part.level()).index();
        let start = self.entries.partition_point(|entry| index(entry) < part.index());
        let end = self.entries.partition_point(|entry| index(entry) <= part.index());
        &self.entries[start..end]
    }

    /// The content of a message. With another secret, or as the response to another request, it
    /// would give a wrong result.
    fn unseal<'a>(&self, message: &'a [u8], request: &[u8]) -> Result<Reader<'a>, DecodeError> {
        let (content, checksum) = message.split_last_chunk().ok_or(DecodeError::Truncated)?;
        let mut input = Reader(content);
        match input.byte()? {
            VERSION if *checksum == self.checksum(content, request) => Ok(input),
            VERSION => Err(DecodeError::Mismatch),
            other => Err(DecodeError::Version(other)),
        }
    }

    fn checksum(&self, content: &[u8], request: &[u8]) -> [u8; 8] {
        self.secret.checksum(&[content, request].concat()).to_be_bytes()
    }
}

fn hash_of(entries: &[Entry]) -> [u8; 8] {
    entries.iter().fold(0, |hash, entry| hash ^ entry.item.digest).to_be_bytes()
}

#[cfg(test)]
mod tests;
