//! Shrinking a record: safe garbage collection below a causally stable time, and pruning to a size
//! limit. The caller determines the stable time.

use alloc::vec::Vec;

use super::Siblings;
use super::entry::Entry;
use crate::prune::oldest;
use crate::{Dot, Timestamp};

impl<A: Ord + Clone, V> Siblings<A, V> {
    /// Garbage-collects the record up to the causally stable time `stable`. Removes the live dots
    /// at or below it for which `is_absent` is true, such as tombstones. **If no live dot above
    /// `stable` remains**, also removes the discard timestamps at or below it. Returns the number
    /// of dots and discard timestamps removed. O(n).
    ///
    /// `stable` must meet three conditions. Every replica has seen all dots of this key up to it.
    /// No new dot can be created at or below it. No copy of the record that still has such a dot,
    /// whether in a message, a hint or a backup, is merged again before it has caught up. If
    /// `stable` is too late, overwritten and deleted values can be resurrected from such copies,
    /// but no write is lost.
    ///
    /// A discard timestamp is as recent as the write that raised it, not as the dots that it
    /// covers. Right after an old, stable value is overwritten, other replicas still have that
    /// value, and only the discard timestamp tells them to drop it. Once all live dots are stable,
    /// so are the writes that raised the discard timestamps, because each of those is either live
    /// or in the context of a later write that superseded it.
    pub fn forget(
        &mut self,
        stable: Timestamp,
        mut is_absent: impl FnMut(Dot<A>, &V) -> bool,
    ) -> usize {
        let mut forgotten = 0;
        let mut is_settled = true;
        for Entry { actor, live, .. } in &mut self.entries {
            let before = live.len();
            live.retain(|(time, value)| {
                *time > stable || !is_absent(Dot { time: *time, actor: actor.clone() }, value)
            });
            forgotten += before - live.len();
            is_settled &= live.last().is_none_or(|(time, _)| *time <= stable);
        }
        if is_settled {
            for Entry { discard, .. } in &mut self.entries {
                if *discard > Timestamp::MIN && *discard <= stable {
                    *discard = Timestamp::MIN;
                    forgotten += 1;
                }
            }
        }
        self.entries.retain(|entry| !entry.is_vacant());
        forgotten
    }

    /// Keeps only the live values for which `keep` is true, and all discard timestamps. A removed
    /// value returns if a copy of the record that still has it is merged. O(n).
    pub fn retain(&mut self, mut keep: impl FnMut(Dot<A>, &V) -> bool) {
        for Entry { actor, live, .. } in &mut self.entries {
            live.retain(|(time, value)| keep(Dot { time: *time, actor: actor.clone() }, value));
        }
        self.entries.retain(|entry| !entry.is_vacant());
    }

    /// Drops the oldest discard timestamps, by (time, actor), until at most `keep` are left.
    /// Returns the number dropped. Never drops a live value. O(n log n).
    ///
    /// Pruning bounds the size of a record (Dynamo, section 4.4), but an overwritten value may
    /// return as a false sibling from a replica that still has it. No write is lost, since a pruned
    /// record supersedes fewer versions and its context covers fewer.
    pub fn prune(&mut self, keep: usize) -> usize {
        let with_discard: Vec<usize> = (0..self.entries.len())
            .filter(|index| self.entries[*index].discard > Timestamp::MIN)
            .collect();
        let doomed = oldest(with_discard.iter().map(|index| self.entries[*index].discard), keep);
        for victim in &doomed {
            self.entries[with_discard[*victim]].discard = Timestamp::MIN;
        }
        self.entries.retain(|entry| !entry.is_vacant());
        doomed.len()
    }
}
