//! Test helpers for building histories, one operation per line or randomly from a seed.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use crate::{Action, Expiry, History, Moment, OpId, Outcome, Version};

pub(crate) const PUT: Action = Action::Put { expiry: None };
pub(crate) const WRITTEN: Outcome = Outcome::Written { version: None };

pub(crate) fn put_until(earliest: u64, latest: u64) -> Action {
    Action::Put { expiry: Some(Expiry { earliest: Moment(earliest), latest: Moment(latest) }) }
}

pub(crate) fn written(version: u128) -> Outcome {
    Outcome::Written { version: Some(Version(version)) }
}

/// A history builder. Operations use key 7 by default.
#[derive(Default)]
pub(crate) struct Script(pub(crate) History<u8>);

impl Script {
    pub(crate) fn add(
        &mut self,
        (process, key): (u64, u8),
        action: Action,
        context: Option<OpId>,
        (from, to): (u64, u64),
        outcome: Outcome,
    ) -> OpId {
        let id = self.0.begin(process, key, action, context, Moment(from));
        if outcome != Outcome::Pending {
            self.0.end(id, outcome, Moment(to));
        }
        id
    }

    pub(crate) fn write(&mut self, action: Action, from: u64, to: u64, outcome: Outcome) -> OpId {
        self.add((0, 7), action, None, (from, to), outcome)
    }

    pub(crate) fn put(&mut self, from: u64, to: u64) -> OpId {
        self.write(PUT, from, to, WRITTEN)
    }

    pub(crate) fn read(&mut self, from: u64, to: u64, seen: &[OpId]) -> OpId {
        self.add((0, 7), Action::Get, None, (from, to), Outcome::Read(seen.to_vec()))
    }
}

/// A seeded generator.
pub(crate) struct Random(SplitMix64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    pub(crate) fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).expect("the index is below len")
    }

    pub(crate) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}
