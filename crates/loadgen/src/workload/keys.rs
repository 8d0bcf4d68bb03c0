//! Generates keys: `user` followed by the record number in twelve digits, like YCSB with ordered
//! inserts and zero padding. Counters start with `incr` instead, because records hold no numbers.
//! With placement `tag`, all but the last three digits are the tag: `{user000000001}234`.
//! A dataset's key prefix comes before all that.

use bytes::{Bytes, BytesMut};
use kvorum_client::Placement;

use super::KeyPrefix;

/// The number of records that twelve digits can address.
pub(crate) const MAX_RECORDS: u64 = 1_000_000_000_000;

const PREFIX: &[u8; 4] = b"user";
const COUNTER_PREFIX: &[u8; 4] = b"incr";
const LENGTH: usize = 16;
/// Makes groups of 1,000 records: enough that few scans reach the end of one.
const TAG_LENGTH: usize = LENGTH - 3;
const BRACES: usize = 2;
/// Keys are split off buffers of this size, so that most need no allocation.
const BUFFER_BYTES: usize = 64 * 1024;

/// A key generator.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    buffer: BytesMut,
    prefix: KeyPrefix,
    is_tagged: bool,
}

/// Whether `key` ends like an untagged record or counter.
#[cfg(feature = "redis")]
pub(crate) fn is_generated(key: &[u8]) -> bool {
    let Some(name) = key.last_chunk::<LENGTH>() else { return false };
    let number = name.strip_prefix(PREFIX).or_else(|| name.strip_prefix(COUNTER_PREFIX));
    number.is_some_and(|number| number.iter().all(u8::is_ascii_digit))
}

impl Keys {
    pub(crate) fn new(placement: Placement, prefix: KeyPrefix) -> Keys {
        Keys { buffer: BytesMut::new(), prefix, is_tagged: placement == Placement::Tag }
    }

    /// The start that the keys of all records have in common.
    pub(crate) fn common_start(&self) -> String {
        let name = if self.is_tagged { "{user" } else { "user" };
        std::format!("{}{name}", self.prefix.as_str())
    }

    /// Whether `key` is that of a record with any number.
    pub(crate) fn may_generate(&self, key: &[u8]) -> bool {
        let Some(name) = key.strip_prefix(self.prefix.as_bytes()) else { return false };
        let is_record = |name: &[u8]| {
            let number = name.strip_prefix(PREFIX).filter(|_| name.len() == LENGTH);
            number.is_some_and(|number| number.iter().all(u8::is_ascii_digit))
        };
        if !self.is_tagged {
            return is_record(name);
        }
        match name {
            [b'{', tag @ .., b'}', a, b, c] if tag.len() == TAG_LENGTH => {
                is_record(&[tag, &[*a, *b, *c]].concat())
            }
            _ => false,
        }
    }

    /// The prefix of all records in the group of `key`.
    pub(crate) fn group(&self, key: &Bytes) -> Bytes {
        let length = if self.is_tagged { TAG_LENGTH + BRACES } else { PREFIX.len() };
        key.slice(..self.prefix.as_bytes().len() + length)
    }

    /// The key of a record.
    pub(crate) fn key(&mut self, record: u64) -> Bytes {
        self.split_off(format(record))
    }

    /// The key of a counter.
    pub(crate) fn counter(&mut self, number: u64) -> Bytes {
        let mut key = format(number);
        key[..PREFIX.len()].copy_from_slice(COUNTER_PREFIX);
        self.split_off(key)
    }

    fn split_off(&mut self, key: [u8; LENGTH]) -> Bytes {
        let prefix = self.prefix.as_bytes();
        if self.buffer.capacity() < prefix.len() + LENGTH + BRACES {
            self.buffer = BytesMut::with_capacity(BUFFER_BYTES);
        }
        self.buffer.extend_from_slice(prefix);
        if self.is_tagged {
            for part in [b"{".as_slice(), &key[..TAG_LENGTH], b"}".as_slice(), &key[TAG_LENGTH..]] {
                self.buffer.extend_from_slice(part);
            }
        } else {
            self.buffer.extend_from_slice(&key);
        }
        self.buffer.split().freeze()
    }
}

/// The exclusive end of the range of `count` records that starts at `key`.
#[cfg(any(test, feature = "etcd"))]
pub(crate) fn range_end(key: &[u8], count: u64) -> Bytes {
    let (prefix, name) = key.split_at(key.len() - LENGTH);
    let digits = name.strip_prefix(PREFIX).and_then(|digits| str::from_utf8(digits).ok());
    let end = digits.and_then(|digits| digits.parse::<u64>().ok()?.checked_add(count));
    match end {
        Some(end @ ..MAX_RECORDS) => [prefix, &format(end)].concat().into(),
        // A colon sorts after all digits.
        _ => [prefix, b"user:"].concat().into(),
    }
}

/// Avoids `format!`, which would cost more than the rest of preparing an operation.
fn format(record: u64) -> [u8; LENGTH] {
    assert!(record < MAX_RECORDS, "record numbers have twelve digits");
    let mut key = [0; LENGTH];
    key[..PREFIX.len()].copy_from_slice(PREFIX);
    let mut rest = record;
    for digit in key[PREFIX.len()..].iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_user_and_twelve_digits() {
        let mut keys = Keys::default();
        for record in [0, 7, 42, 1_234_567_890, MAX_RECORDS - 1] {
            assert_eq!(keys.key(record), std::format!("user{record:012}"));
            assert_eq!(keys.counter(record), std::format!("incr{record:012}"));
        }
    }

    #[test]
    fn a_thousand_records_share_a_tag() {
        let mut keys = Keys::new(Placement::Tag, KeyPrefix::default());
        let key = keys.key(1234);
        assert_eq!(key, "{user000000001}234");
        assert_eq!(keys.group(&key), "{user000000001}");
    }

    #[test]
    fn a_prefix_comes_before_keys_groups_and_range_ends() {
        let prefix = "app:".parse().unwrap();
        let mut keys = Keys::new(Placement::Tag, prefix);
        let key = keys.key(1234);
        assert_eq!(key, "app:{user000000001}234");
        assert_eq!(keys.group(&key), "app:{user000000001}");
        assert_eq!(keys.common_start(), "app:{user");
        let mut keys = Keys::new(Placement::Key, prefix);
        assert_eq!(keys.counter(7), "app:incr000000000007");
        assert_eq!(range_end(&keys.key(7), 3), "app:user000000000010");
    }

    #[test]
    fn a_range_ends_after_its_records() {
        assert_eq!(range_end(&format(95), 10), "user000000000105");
        assert_eq!(range_end(&format(MAX_RECORDS - 1), 1), "user:");
        assert_eq!(range_end(&format(7), u64::MAX), "user:");
    }

    #[test]
    fn generating_keys_does_not_change_earlier_ones() {
        let mut keys = Keys::default();
        let made: Vec<Bytes> = (0..10_000).map(|record| keys.key(record)).collect();
        assert!(
            made.iter().zip(0u64..).all(|(key, record)| *key == std::format!("user{record:012}"))
        );
    }
}
