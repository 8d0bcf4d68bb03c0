//! How many siblings can be written to one key. Replicas that merge concurrent writes can hold more
//! than that, so a dump or a backup can too.

/// A node rejects a write that would add a sibling beyond this number.
pub const MAX_SIBLINGS: usize = 100;
/// The siblings of a key may total this much under any size limit, and otherwise twice the limit.
const MIN_TOTAL_BYTES: usize = 128 << 10;
/// What a node stores with each sibling, and once more for the key, rounded up.
const OVERHEAD_BYTES: usize = 32;

/// Returns how many of a key's siblings can be written under the size limit `max_pair_bytes`.
/// `lengths` are their sizes, newest first. The newest counts even if it exceeds that limit alone.
#[must_use]
pub fn writable_siblings(lengths: impl IntoIterator<Item = usize>, max_pair_bytes: usize) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    for length in lengths.into_iter().take(MAX_SIBLINGS) {
        bytes += length;
        if limit_for_siblings(count + 1, bytes) > max_pair_bytes {
            break;
        }
        count += 1;
    }
    count
}

/// Returns the lowest size limit that admits `count` siblings of `bytes` in total; 0 if any does.
#[must_use]
pub fn limit_for_siblings(count: usize, bytes: usize) -> usize {
    let stored = bytes + (count + 1) * OVERHEAD_BYTES;
    if count < 2 || stored <= MIN_TOTAL_BYTES { 0 } else { stored.div_ceil(2) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_are_limited_by_their_number_and_their_total_size() {
        assert_eq!(writable_siblings([], 10_240), 0);
        assert_eq!(writable_siblings([1 << 20], 10_240), 1);
        assert_eq!(writable_siblings([10; 100], 10_240), 100);
        assert_eq!(writable_siblings([10; 101], 10_240), 100);
        assert_eq!(writable_siblings([10_000; 20], 10_240), 13);
        assert_eq!(writable_siblings([1_000_000; 3], 1 << 20), 2);
    }
}
