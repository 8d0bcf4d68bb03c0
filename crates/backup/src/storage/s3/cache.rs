//! The most recently used objects of a server that cannot read ranges.

use std::collections::VecDeque;

use bytes::Bytes;

/// Bounds the linear search when objects are small.
const MAX_OBJECTS: usize = 256;

pub(super) struct Cache {
    capacity: usize,
    /// The least recently used first.
    objects: VecDeque<(String, Bytes)>,
}

impl Cache {
    /// Holds at most `capacity` bytes.
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, objects: VecDeque::new() }
    }

    pub(super) fn get(&mut self, name: &str) -> Option<Bytes> {
        let position = self.objects.iter().position(|(cached, _)| cached == name)?;
        let entry = self.objects.remove(position)?;
        let object = entry.1.clone();
        self.objects.push_back(entry);
        Some(object)
    }

    pub(super) fn insert(&mut self, name: String, object: Bytes) {
        self.remove(&name);
        if object.len() > self.capacity {
            return;
        }
        self.objects.push_back((name, object));
        while self.objects.len() > MAX_OBJECTS || self.bytes() > self.capacity {
            self.objects.pop_front();
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.objects.retain(|(cached, _)| cached != name);
    }

    fn bytes(&self) -> usize {
        self.objects.iter().map(|(_, object)| object.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_objects_make_room() {
        let mut cache = Cache::new(10);
        cache.insert("a".into(), vec![0; 4].into());
        cache.insert("b".into(), vec![0; 4].into());
        cache.get("a");
        cache.insert("c".into(), vec![0; 4].into());
        cache.insert("huge".into(), vec![0; 11].into());
        let held = ["a", "b", "c", "huge"].map(|name| cache.get(name).is_some());
        assert_eq!(held, [true, false, true, false]);
    }
}
