//! The Space-Saving summary of the most frequent items (Metwally et al., 2005), and its merging.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

#[cfg(test)]
mod tests;

/// An item of a [`Summary`]. It has occurred between `count - error` and `count` times.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry<K, L> {
    /// Identifies the item.
    pub key: K,
    /// Describes the item, for example by its name.
    pub label: L,
    /// The highest possible number of occurrences.
    pub count: u64,
    /// How much of `count` may belong to other items.
    pub error: u64,
    /// The total weight of the guaranteed occurrences.
    pub weight: u64,
}

impl<K, L> Entry<K, L> {
    /// An entry of a summary that was received from elsewhere.
    pub fn new(key: K, label: L, count: u64, error: u64, weight: u64) -> Self {
        Self { key, label, count, error, weight }
    }

    /// The lowest possible number of occurrences.
    pub fn guaranteed(&self) -> u64 {
        self.count.saturating_sub(self.error)
    }
}

/// The most frequent items of a stream. Recording scans the entries, so keep the capacity small
/// and `K` cheap to compare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary<K, L> {
    capacity: usize,
    total: u64,
    floor: u64,
    entries: Vec<Entry<K, L>>,
}

impl<K: Ord + Clone, L: Clone> Summary<K, L> {
    /// An empty summary of at most `capacity` entries.
    ///
    /// # Panics
    /// If `capacity` is 0.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        assert!(capacity > 0, "a summary has room for an entry");
        Self { capacity, total: 0, floor: 0, entries: Vec::new() }
    }

    /// Rebuilds a summary from its [`total`](Self::total), [`floor`](Self::floor) and
    /// [`entries`](Self::entries). Keeps the `capacity` highest counts.
    ///
    /// # Panics
    /// If `capacity` is 0.
    #[must_use]
    pub fn from_parts(capacity: usize, total: u64, floor: u64, entries: Vec<Entry<K, L>>) -> Self {
        let mut this = Self { total, floor, entries, ..Self::new(capacity) };
        this.trim();
        this
    }

    /// Counts one occurrence. `label` is called only if the item has no entry yet.
    pub fn record(&mut self, key: K, weight: u64, label: impl FnOnce() -> L) {
        self.total += 1;
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.key == key) {
            entry.count += 1;
            entry.weight = entry.weight.saturating_add(weight);
            return;
        }
        if self.entries.len() == self.capacity {
            let counts = self.entries.iter().map(|entry| entry.count).enumerate();
            if let Some((at, lowest)) = counts.min_by_key(|(_, count)| *count) {
                self.entries.swap_remove(at);
                self.floor = self.floor.max(lowest);
            }
        }
        self.entries.push(Entry::new(key, label(), self.floor + 1, self.floor, weight));
    }

    /// Adds the stream of `other`. An item that one side lacks may have occurred there up to that
    /// side's floor, which adds to its error.
    pub fn merge(&mut self, other: &Self) {
        let mut theirs: BTreeMap<&K, &Entry<K, L>> =
            other.entries.iter().map(|entry| (&entry.key, entry)).collect();
        let add = |entry: &mut Entry<K, L>, (count, error, weight)| {
            entry.count = entry.count.saturating_add(count);
            entry.error = entry.error.saturating_add(error);
            entry.weight = entry.weight.saturating_add(weight);
        };
        for entry in &mut self.entries {
            let known = theirs.remove(&entry.key).map(|it| (it.count, it.error, it.weight));
            add(entry, known.unwrap_or((other.floor, other.floor, 0)));
        }
        for mut entry in theirs.into_values().cloned() {
            add(&mut entry, (self.floor, self.floor, 0));
            self.entries.push(entry);
        }
        self.total = self.total.saturating_add(other.total);
        self.floor = self.floor.saturating_add(other.floor);
        self.trim();
    }

    /// The length of the stream.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The most occurrences that an item without an entry can have.
    #[must_use]
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// The entries, in no particular order.
    #[must_use]
    pub fn entries(&self) -> &[Entry<K, L>] {
        &self.entries
    }

    /// The items that certainly make up `share` of the stream and have certainly occurred
    /// `min_count` times, the most frequent first.
    pub fn frequent(&self, share: f64, min_count: u64) -> impl Iterator<Item = &Entry<K, L>> {
        let least = (self.total as f64 * share).max(min_count as f64);
        let is_frequent = |entry: &&Entry<K, L>| entry.guaranteed() as f64 >= least;
        let mut frequent: Vec<_> = self.entries.iter().filter(is_frequent).collect();
        frequent.sort_by_key(|entry| (Reverse(entry.guaranteed()), &entry.key));
        frequent.into_iter()
    }

    fn trim(&mut self) {
        self.entries.sort_by(|a, b| b.count.cmp(&a.count).then_with(|| a.key.cmp(&b.key)));
        if let Some(dropped) = self.entries.get(self.capacity) {
            self.floor = self.floor.max(dropped.count);
        }
        self.entries.truncate(self.capacity);
    }
}
