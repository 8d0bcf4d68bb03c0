//! Generates and validates values: random bytes, perhaps with runs of zeros, followed by a trailer
//! that detects corruption regardless of the writer or its seed.
//!
//! The 16-byte trailer holds a random number, the CRC-32 of the key and all preceding bytes, and a
//! magic marker. Values too short for a trailer are checked only by length.

use std::sync::LazyLock;

use bytes::{BufMut, Bytes, BytesMut};

use crate::workload::random::Random;
use crate::workload::{Compressibility, ValueSize};

/// Values are copied from a pool generated once, at a random offset below this.
const SPREAD: u64 = 1024 * 1024;

/// The last bytes of every value that has a checksum.
const MARK: &[u8; 4] = b"kvb1";
const NUMBER: usize = 8;
pub(crate) const TRAILER: usize = NUMBER + 4 + MARK.len();

/// A value generator.
#[derive(Debug, Clone)]
pub(crate) struct Values {
    pool: Bytes,
    /// For values without a trailer, which are recognised by their random bytes.
    incompressible_pool: Bytes,
    sizes: ValueSize,
}

/// The result of validating a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    Missing,
    /// An intact value of the expected size.
    Intact,
    /// An intact or unchecked value of an unexpected size.
    OtherLength,
    /// The value has no checksum: it is too short for one, or another program wrote it.
    Unchecked,
    /// The checksum does not match the key and the value.
    Corrupt,
    /// A compare-and-set found another version.
    Conflict,
}

impl Values {
    pub(crate) fn new(sizes: ValueSize, compressibility: Compressibility) -> Values {
        let mut pool = random_pool(sizes.longest);
        compressibility.apply(&mut pool);
        Values { pool: pool.into(), incompressible_pool: random_pool(TRAILER).into(), sizes }
    }

    /// A new value for a key.
    pub(crate) fn draw(&self, key: &[u8], random: &mut Random) -> Bytes {
        let (start, length) = (random.below(SPREAD) as usize, self.sizes.draw(random));
        if length < TRAILER {
            return self.incompressible_pool.slice(start..start + length);
        }
        let mut value = BytesMut::with_capacity(length);
        value.put_slice(&self.pool[start..start + length - TRAILER]);
        value.put_u64(random.next());
        let checksum = checksum(key, &value);
        value.put_u32(checksum);
        value.put_slice(MARK);
        value.freeze()
    }

    /// Validates a value that was read.
    pub(crate) fn check(&self, key: &[u8], value: &[u8]) -> Finding {
        let found = match value.split_last_chunk::<{ MARK.len() }>() {
            Some((rest, mark)) if mark == MARK && value.len() >= TRAILER => {
                let (checked, stored) = rest.split_last_chunk::<4>().expect("the trailer is there");
                if checksum(key, checked) == u32::from_be_bytes(*stored) {
                    Finding::Intact
                } else {
                    return Finding::Corrupt;
                }
            }
            _ if self.sizes.shortest < TRAILER => Finding::Intact,
            _ => Finding::Unchecked,
        };
        if self.sizes.contains(value.len()) { found } else { Finding::OtherLength }
    }
}

/// The same bytes for every seed, so that each generator recognises the short values of all others.
fn random_pool(longest: usize) -> Vec<u8> {
    let mut pool = vec![0; SPREAD as usize + longest];
    Random::new(1, u64::MAX).fill(&mut pool);
    pool
}

/// Whether a generator has written `value`. One that is too short for a trailer is searched in the
/// pool, which is sorted for that on first use.
pub(crate) fn is_generated(value: &[u8]) -> bool {
    static WINDOWS: LazyLock<Vec<[u8; TRAILER]>> = LazyLock::new(|| {
        let mut windows: Vec<_> = random_pool(TRAILER).array_windows().copied().collect();
        windows.sort_unstable();
        windows
    });
    if value.len() >= TRAILER {
        return value.ends_with(MARK);
    }
    WINDOWS.binary_search_by(|window| window[..value.len()].cmp(value)).is_ok()
}

/// A JSON string that identifies a value: its random number or, if it has no trailer, a checksum.
pub(crate) fn identity(value: &[u8]) -> String {
    match value.strip_suffix(MARK).and_then(|rest| rest.last_chunk::<{ NUMBER + 4 }>()) {
        Some(trailer) => {
            let number =
                trailer.first_chunk::<NUMBER>().expect("the chunk is longer than the number");
            format!("\"{:016x}\"", u64::from_be_bytes(*number))
        }
        None => format!("\"{:08x}\"", checksum(b"", value)),
    }
}

fn checksum(key: &[u8], checked: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(checked);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values that all have this length.
    fn values(length: usize) -> Values {
        Values::new(ValueSize::range(length, length), Compressibility::default())
    }

    #[test]
    fn values_compress_by_the_chosen_share() {
        use std::io::Write as _;

        for percent in [0, 50, 90] {
            let made = Values::new("64KiB".parse().unwrap(), Compressibility { percent });
            let value = made.draw(b"k", &mut Random::new(1, 0));
            assert_eq!(made.check(b"k", &value), Finding::Intact);
            let mut packer = flate2::write::ZlibEncoder::new(Vec::new(), Default::default());
            packer.write_all(&value).unwrap();
            let left = packer.finish().unwrap().len() * 100 / value.len();
            assert!(left.abs_diff(usize::from(100 - percent)) <= 6, "{percent}% leaves {left}%");
        }
    }

    #[test]
    fn short_values_of_any_seed_are_recognised() {
        let made = Values::new("8".parse().unwrap(), "90%".parse().unwrap());
        assert!(is_generated(&made.draw(b"k", &mut Random::new(77, 0))));
        assert!(!is_generated(b"Lovelace") && !is_generated(&[0; 8]));
    }

    #[test]
    fn values_have_their_length_and_differ() {
        let mut random = Random::new(1, 0);
        for length in [0, 1, 15, 16, 100, 2 * SPREAD as usize] {
            let made = values(length);
            let (a, b) = (made.draw(b"k", &mut random), made.draw(b"k", &mut random));
            assert_eq!((a.len(), b.len()), (length, length));
            assert!(length < 15 || a != b);
            assert_eq!(made.check(b"k", &a), Finding::Intact);
        }
    }

    #[test]
    fn no_byte_is_much_more_frequent_than_others() {
        let made = values(256 * 1024);
        let mut counts = [0u32; 256];
        let value = made.draw(b"k", &mut Random::new(1, 0));
        value.iter().for_each(|&byte| counts[byte as usize] += 1);
        assert!(counts.iter().all(|&count| (820..1230).contains(&count)), "{counts:?}");
    }

    #[test]
    fn corruption_and_values_of_other_keys_are_detected() {
        let made = values(100);
        let value = made.draw(b"user1", &mut Random::new(1, 0));
        assert_eq!(made.check(b"user2", &value), Finding::Corrupt);
        for byte in 0..100 {
            let mut corrupt = value.to_vec();
            corrupt[byte] ^= 1;
            let found = made.check(b"user1", &corrupt);
            let expected = if byte < 96 { Finding::Corrupt } else { Finding::Unchecked };
            assert_eq!(found, expected, "byte {byte}");
        }
    }

    #[test]
    fn every_value_has_a_unique_identity() {
        let mut random = Random::new(1, 0);
        let made = values(16);
        let some: std::collections::BTreeSet<String> =
            (0..1000).map(|_| identity(&made.draw(b"k", &mut random))).collect();
        assert_eq!(some.len(), 1000);
        assert!(some.iter().all(|identity| identity.len() == 18), "{some:?}");
        assert_eq!((identity(b""), identity(b"a").len()), ("\"00000000\"".into(), 10));
    }

    #[test]
    fn unexpected_sizes_are_distinguished_from_missing_checksums() {
        let (short, long) = (values(50), values(100));
        let value = short.draw(b"k", &mut Random::new(1, 0));
        assert_eq!(long.check(b"k", &value), Finding::OtherLength);
        assert_eq!(long.check(b"k", &[7; 100]), Finding::Unchecked);
        assert_eq!(long.check(b"k", &[7; 99]), Finding::OtherLength);
        assert_eq!(long.check(b"k", b""), Finding::OtherLength);
    }
}
