//! Compares two plain maps. There are no versions, salts or tree sizes to choose, and one pass
//! finds every difference.
//!
//! A request is a list of hash ranges with the sender's hashes. For each, the response says that it
//! is equal, or that it should be split, or lists its keys. Both end with a checksum under the
//! secret, and that of a response covers its request.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::pin::pin;
use core::task::{Context, Poll, Waker};

use crate::encoding::{Reader, put_varint};
use crate::{DecodeError, Item, MAX_LEVEL, Part, Secret};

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

/// The keys in which two maps differ. Each list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Differences {
    /// The keys that the other map lacks.
    pub only_mine: Vec<Vec<u8>>,
    /// The keys that only the other map has.
    pub only_theirs: Vec<Vec<u8>>,
    /// The keys that both have, with different values.
    pub changed: Vec<Vec<u8>>,
}

impl Differences {
    /// Whether the maps are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Summary {
    /// Summarises a map, or any pairs in any order. Of a repeated key, the last value counts. A
    /// value may also be a hash or a version of the real one.
    ///
    /// `secret` is 16 random bytes that both sides share, as for [`Secret::siphash24`].
    pub fn new<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        secret: &[u8; 16],
        map: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let secret = Secret::siphash24(secret);
        let mut items = BTreeMap::new();
        for (key, value) in map {
            let item = secret.item(secret.key(key.as_ref()), value.as_ref());
            items.insert((item.key, key.as_ref().to_vec()), item);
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
        let comparison = pin!(self.compare_async(async |request| ask(&request)));
        match comparison.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => unreachable!("a comparison waits only for `ask`"),
        }
    }

    /// Like [`compare`](Self::compare), for an asynchronous transport on any runtime.
    ///
    /// # Errors
    /// As for [`compare`](Self::compare).
    pub async fn compare_async<E: From<DecodeError>>(
        &self,
        mut ask: impl AsyncFnMut(Vec<u8>) -> Result<Vec<u8>, E>,
    ) -> Result<Differences, E> {
        let mut differences = Differences::default();
        let mut open = vec![Part::WHOLE];
        while !open.is_empty() {
            let asked = open.split_off(open.len().saturating_sub(MAX_RANGES));
            let request = self.request(&asked);
            let response = ask(request.clone()).await?;
            let mut input = self.unseal(&response, &request)?;
            for part in asked {
                match input.byte()? {
                    SAME => {}
                    SPLIT if part.level() < MAX_LEVEL => open.extend(part.below(1)),
                    LISTED => self.compare_listed(part, &mut input, &mut differences)?,
                    _ => return Err(DecodeError::Invalid("response").into()),
                }
            }
        }
        differences.only_mine.sort_unstable();
        differences.only_theirs.sort_unstable();
        differences.changed.sort_unstable();
        Ok(differences)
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
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const SECRET: &[u8; 16] = b"sixteen random b";

    fn numbered(keys: u16, value: impl Fn(u16) -> u8) -> Summary {
        Summary::new(SECRET, (0..keys).map(|key| (key.to_be_bytes(), [value(key)])))
    }

    fn pairs() -> impl Strategy<Value = Vec<(Vec<u8>, Vec<u8>)>> {
        vec((vec(0..8_u8, 0..3), vec(0..2_u8, 0..2)), 0..60)
    }

    proptest! {
        #[test]
        fn the_differences_are_those_of_the_maps(common in pairs(), a in pairs(), b in pairs()) {
            let sides = [a, b].map(|own| [common.clone(), own].concat());
            let [mine, theirs] = sides.clone().map(|pairs| Summary::new(SECRET, pairs));
            let found = mine.compare(|request| theirs.answer(request)).unwrap();

            let [mine, mut theirs] = sides.map(BTreeMap::from_iter);
            let mut expected = Differences::default();
            for (key, value) in mine {
                match theirs.remove(&key) {
                    None => expected.only_mine.push(key),
                    Some(other) if other != value => expected.changed.push(key),
                    Some(_) => {}
                }
            }
            expected.only_theirs.extend(theirs.into_keys());
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn the_traffic_follows_the_number_of_differences() {
        let mine = numbered(20_000, |_| 0);
        for (changes, max_bytes) in [(0, 40), (1, 600), (20_000, 400_000)] {
            let theirs = numbered(20_000, |key| u8::from(key < changes));
            let mut bytes = 0;
            let found = mine.compare(|request| {
                theirs.answer(request).inspect(|response| bytes += request.len() + response.len())
            });
            assert_eq!(found.unwrap().changed.len(), usize::from(changes));
            assert!(bytes <= max_bytes, "{bytes} bytes for {changes} changes");
        }
    }

    #[test]
    fn another_secret_or_a_repeated_response_is_an_error() {
        let mine = numbered(100, |_| 0);
        let stranger = Summary::new(&[0; 16], [("k", "v")]);
        assert_eq!(mine.compare(|request| stranger.answer(request)), Err(DecodeError::Mismatch));

        let theirs = numbered(100, |_| 1);
        let mut first = None;
        let result = mine.compare(|request| first.get_or_insert(theirs.answer(request)).clone());
        assert_eq!(result, Err(DecodeError::Mismatch));
    }
}
