//! Selects the entries to prune when a clock has grown too large.

use alloc::vec::Vec;

/// Returns the ascending positions of all but the `keep` largest `keys`. Ties drop the earlier
/// position first, so replicas with the same entries make the same choice. O(n log n).
pub(crate) fn oldest<K: Ord>(keys: impl IntoIterator<Item = K>, keep: usize) -> Vec<usize> {
    let mut ranked: Vec<(K, usize)> = keys.into_iter().zip(0..).collect();
    let excess = ranked.len().saturating_sub(keep);
    if excess == 0 {
        return Vec::new();
    }
    ranked.sort_unstable();
    let mut doomed: Vec<usize> =
        ranked.into_iter().take(excess).map(|(_, position)| position).collect();
    doomed.sort_unstable();
    doomed
}
