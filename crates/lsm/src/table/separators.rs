//! Separator keys, which find the block that may hold an internal key without touching most keys.
//! Both a partition's index and a table's directory are lists of separators with associated values.
//!
//! A separator is a user key and a trailer. It is at or after every entry of its block, and before
//! every entry of the next. If the adjacent entries have different user keys, the trailer is 0,
//! which sorts after all versions, and the user key is as short as possible; it need not belong to
//! any entry.

use core::cmp::Ordering;

use super::block::common_prefix;
use super::corruption::{Checked, Corruption};
use super::prefetch::prefetch_all;
use super::varint::{self, Reader};

/// Minimum encoded size of a separator: three varints.
const MIN_ENCODED_BYTES: usize = 3;
/// Once a search among keys with the same head is down to this many, they are all prefetched.
const FETCHED_TOGETHER: usize = 64;

/// Separators in ascending order.
pub(super) struct Separators {
    /// The prefix that all user keys share.
    common: Box<[u8]>,
    /// The next 8 bytes of each user key, as an order-preserving integer. Most searches only read
    /// these.
    heads: Box<[u64]>,
    /// The concatenated suffixes after the common prefix. `ends` holds the end offset of each.
    rests: Box<[u8]>,
    ends: Box<[u32]>,
    /// The trailers; empty if all are 0.
    trailers: Box<[u64]>,
}

impl Separators {
    pub(super) fn len(&self) -> usize {
        self.heads.len()
    }

    /// Returns the memory footprint in bytes.
    pub(super) fn weight(&self) -> usize {
        self.common.len()
            + self.rests.len()
            + 4 * self.ends.len()
            + 8 * (self.heads.len() + self.trailers.len())
    }

    /// Returns the index of the first separator at or after an internal key, or `len()` if there is
    /// none.
    #[inline]
    pub(super) fn find(&self, user_key: &[u8], trailer: u64) -> usize {
        let Some(rest) = self.rest_of(user_key) else {
            return if *user_key < *self.common { 0 } else { self.len() };
        };
        let head = head(rest);
        let from = count_first(&self.heads, |other| other < head);
        if self.heads.get(from) != Some(&head) {
            return from;
        }
        // Search the whole list again: that path goes through memory that is already in the CPU
        // cache.
        let to = count_first(&self.heads, |other| other <= head);
        self.find_in(from, to, rest, trailer)
    }

    /// Strips the common prefix from a user key, or returns `None` if the key does not have it.
    #[inline]
    fn rest_of<'a>(&self, user_key: &'a [u8]) -> Option<&'a [u8]> {
        let (start, rest) = user_key.split_at_checked(self.common.len())?;
        (common_prefix(start, &self.common) == start.len()).then_some(rest)
    }

    fn find_in(&self, mut from: usize, mut to: usize, rest: &[u8], trailer: u64) -> usize {
        let mut is_fetched = false;
        while from < to {
            if !is_fetched && to - from <= FETCHED_TOGETHER {
                is_fetched = true;
                prefetch_all(&self.ends[from..to]);
                prefetch_all(&self.rests[self.start(from)..self.start(to)]);
            }
            let middle = from.midpoint(to);
            if self.compare(middle, rest, trailer).is_lt() {
                from = middle + 1;
            } else {
                to = middle;
            }
        }
        from
    }

    /// Compares a separator with an internal key whose common prefix has been stripped.
    pub(super) fn compare(&self, index: usize, rest: &[u8], trailer: u64) -> Ordering {
        self.rest(index).cmp(rest).then(trailer.cmp(&self.trailer(index)))
    }

    /// Compares a separator with a full internal key.
    pub(super) fn compare_whole(&self, index: usize, user_key: &[u8], trailer: u64) -> Ordering {
        match self.rest_of(user_key) {
            Some(rest) => self.compare(index, rest, trailer),
            None => (*self.common).cmp(user_key),
        }
    }

    /// Returns the user key of a separator.
    pub(super) fn user_key(&self, index: usize) -> Vec<u8> {
        [&*self.common, self.rest(index)].concat()
    }

    fn rest(&self, index: usize) -> &[u8] {
        &self.rests[self.start(index)..self.ends[index] as usize]
    }

    fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    fn trailer(&self, index: usize) -> u64 {
        self.trailers.get(index).copied().unwrap_or(0)
    }
}

/// Returns the first 8 bytes of a key as an integer. Shorter keys are zero-padded, so equal
/// integers do not imply equal keys.
#[inline]
pub(crate) fn head(rest: &[u8]) -> u64 {
    match rest.first_chunk() {
        Some(chunk) => u64::from_be_bytes(*chunk),
        None => {
            let mut chunk = [0; 8];
            chunk[..rest.len()].copy_from_slice(rest);
            u64::from_be_bytes(chunk)
        }
    }
}

/// Computes the separator between two adjacent entries. Appends its user key to `into`, and returns
/// its trailer.
pub(super) fn separate(before: (&[u8], u64), next: &[u8], into: &mut Vec<u8>) -> u64 {
    let (key, trailer) = before;
    if key == next {
        into.extend_from_slice(key);
        return trailer;
    }
    let common = common_prefix(key, next);
    match (key.get(common), next.get(common)) {
        // One byte past the common prefix is enough, if the next key is longer than that.
        (Some(_), Some(_)) if next.len() > common + 1 => into.extend_from_slice(&next[..=common]),
        (Some(low), Some(high)) if low + 1 < *high => {
            into.extend_from_slice(&key[..common]);
            into.push(low + 1);
        }
        _ => into.extend_from_slice(key),
    }
    0
}

/// Returns the partition point of a sorted list. Each step compares several elements, so that their
/// cache misses overlap. The comparisons are branch-free, because half of such branches would be
/// mispredicted.
#[inline]
fn count_first(sorted: &[u64], is_first: impl Fn(u64) -> bool) -> usize {
    const WAYS: usize = 8;
    let (mut from, mut len) = (0, sorted.len());
    while len >= WAYS {
        let part = len / WAYS;
        from += part * (1..WAYS).filter(|way| is_first(sorted[from + way * part - 1])).count();
        len -= part * (WAYS - 1);
    }
    from + sorted[from..from + len].iter().filter(|number| is_first(**number)).count()
}

/// Encodes separators and their values: the count, then for each separator the shared prefix
/// length, suffix length, suffix, trailer and values. All integers are varints.
#[derive(Default)]
pub(super) struct SeparatorEncoder {
    count: u64,
    bytes: Vec<u8>,
    last: Vec<u8>,
}

impl SeparatorEncoder {
    pub(super) fn push(&mut self, user_key: &[u8], trailer: u64, numbers: &[u64]) {
        let shared = common_prefix(&self.last, user_key);
        varint::put(shared as u64, &mut self.bytes);
        varint::put((user_key.len() - shared) as u64, &mut self.bytes);
        self.bytes.extend_from_slice(&user_key[shared..]);
        varint::put(trailer, &mut self.bytes);
        numbers.iter().for_each(|number| varint::put(*number, &mut self.bytes));
        self.last.truncate(shared);
        self.last.extend_from_slice(&user_key[shared..]);
        self.count += 1;
    }

    /// Returns the encoded size so far.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the encoded list and resets the encoder.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        let Self { count, bytes, .. } = core::mem::take(self);
        let mut whole = Vec::with_capacity(bytes.len() + 5);
        varint::put(count, &mut whole);
        whole.extend_from_slice(&bytes);
        whole
    }
}

/// Decodes a list of separators, calling `read_values` to decode the values of each.
pub(super) fn decode(
    bytes: &[u8],
    mut read_values: impl FnMut(&mut Reader<'_>) -> Checked<()>,
) -> Checked<Separators> {
    let mut reader = Reader::new(bytes);
    let count = reader.number()?;
    if count == 0 || count > (reader.left() / MIN_ENCODED_BYTES) as u64 {
        return Err(Corruption("a list of separators has an impossible length"));
    }
    let count = count as usize;
    let (mut key, mut trailers, mut keys, mut ends) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::with_capacity(count));
    let mut last: Option<(core::ops::Range<usize>, u64)> = None;
    for _ in 0..count {
        let (shared, own) = (reader.number32()? as usize, reader.number32()? as usize);
        if shared > key.len() {
            return Err(Corruption("a separator's shared prefix is longer than the previous key"));
        }
        key.truncate(shared);
        key.extend_from_slice(reader.bytes(own)?);
        let trailer = reader.number()?;
        if let Some((before, before_trailer)) = last
            && keys[before].cmp(&key[..]).then(trailer.cmp(&before_trailer)).is_ge()
        {
            return Err(Corruption("separators are not in order"));
        }
        last = Some((keys.len()..keys.len() + key.len(), trailer));
        keys.extend_from_slice(&key);
        ends.push(
            u32::try_from(keys.len())
                .map_err(|_| Corruption("a list of separators is too long"))?,
        );
        trailers.push(trailer);
        read_values(&mut reader)?;
    }
    reader.end()?;
    Ok(arrange(&keys, &ends, trailers))
}

/// Converts separators with concatenated user keys into their searchable form.
fn arrange(keys: &[u8], ends: &[u32], mut trailers: Vec<u64>) -> Separators {
    let starts = core::iter::once(0).chain(ends.iter().copied());
    let user_keys =
        || starts.clone().zip(ends).map(|(start, end)| &keys[start as usize..*end as usize]);
    // The keys are sorted, so the common prefix of the first and last is common to all.
    let (first, last) = (user_keys().next().unwrap_or(&[]), user_keys().last().unwrap_or(&[]));
    let common = common_prefix(first, last);
    let (mut rests, mut rest_ends) =
        (Vec::with_capacity(keys.len() - common * ends.len()), Vec::with_capacity(ends.len()));
    for user_key in user_keys() {
        rests.extend_from_slice(&user_key[common..]);
        rest_ends.push(rests.len() as u32);
    }
    if trailers.iter().all(|trailer| *trailer == 0) {
        trailers = Vec::new();
    }
    Separators {
        common: first[..common].into(),
        heads: user_keys().map(|user_key| head(&user_key[common..])).collect(),
        rests: rests.into(),
        ends: rest_ends.into(),
        trailers: trailers.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_is_correct_for_any_length_and_number_of_equal_heads() {
        for (count, alike) in (1..150).chain([513]).flat_map(|n| [(n, 1), (n, 9), (n, 200)]) {
            let key = |number: usize| format!("{:04}/the same/{number:04}", number / alike);
            let mut encoder = SeparatorEncoder::default();
            (0..count).for_each(|index| encoder.push(key(2 * index + 1).as_bytes(), 0, &[]));
            let separators = decode(&encoder.finish(), |_| Ok(())).unwrap();
            for number in 0..=2 * count {
                assert_eq!(separators.find(key(number).as_bytes(), 1), number / 2, "of {count}");
            }
        }
    }
}
