//! Checks that all clients see one log, which only grows, and has each write at most once.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Order {
    /// The ids that have been seen, by their position from 1.
    ids: BTreeMap<u64, u64>,
    positions: BTreeMap<u64, u64>,
    rejected: BTreeSet<u64>,
}

impl Order {
    /// The greatest length that a client has seen.
    pub(super) fn length(&self) -> u64 {
        self.ids.keys().next_back().copied().unwrap_or(0)
    }

    /// Takes a log of `length` that ends with the ids in `last`.
    pub(super) fn observe(
        &mut self,
        length: u64,
        last: &[u64],
        min_length: u64,
    ) -> Result<(), String> {
        if length < min_length {
            return Err(format!("the log has {length} writes, but must have {min_length}"));
        }
        for (position, &id) in (1..=length).rev().zip(last.iter().rev()) {
            let known_id = *self.ids.entry(position).or_insert(id);
            if known_id != id {
                return Err(format!("the writes {known_id} and {id} are both at {position}"));
            }
            let known_position = *self.positions.entry(id).or_insert(position);
            if known_position != position {
                return Err(format!("write {id} is at {known_position}, and again at {position}"));
            }
            self.check_unapplied(id)?;
        }
        Ok(())
    }

    pub(super) fn reject(&mut self, ids: &[u64]) -> Result<(), String> {
        self.rejected.extend(ids);
        ids.iter().try_for_each(|id| self.check_unapplied(*id))
    }

    fn check_unapplied(&self, id: u64) -> Result<(), String> {
        match self.positions.get(&id) {
            Some(position) if self.rejected.contains(&id) => {
                Err(format!("write {id} was rejected, but is at {position}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_lost_repeated_or_rejected_write_is_found() {
        for (length, last, is_valid) in
            [(3, 9, true), (1, 7, false), (2, 9, false), (3, 7, false), (3, 5, false)]
        {
            let mut order = Order::default();
            order.observe(2, &[7, 8], 0).unwrap();
            order.reject(&[5]).unwrap();
            assert_eq!(order.observe(length, &[last], 2).is_ok(), is_valid, "{last} at {length}");
        }
    }
}
