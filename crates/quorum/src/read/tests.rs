//! Tests of reads: an example for each rule, and exhaustive and random runs against the oracle.

use super::*;
use crate::Level;
use crate::oracle::{self, Case, Sets, of_first, requirement, set};
use std::vec;
use std::vec::Vec;

mod every_order;
mod judge;
mod random;
mod rules;
mod sloppy;

const START: Duration = Duration::from_millis(100);
const HEDGE: Duration = Duration::from_millis(10);
const DEADLINE: Duration = Duration::from_millis(1000);

/// Hedges after every `HEDGE`, regardless of the budget.
const EACH: Hedge = Hedge { early: HEDGE, late: HEDGE };

fn config(case: &Case<'_>, hedge: Option<Hedge>) -> ReadConfig {
    ReadConfig {
        requirement: requirement(case.sets),
        replicas: ReplicaSet::first(case.n),
        down: set(case.down),
        stand_ins: case.stand_ins,
        deadline: DEADLINE,
        hedge,
    }
}

fn start(case: &Case<'_>, hedge: Option<Hedge>) -> (Read, Vec<Effect>) {
    let mut out = Vec::new();
    let read = Read::start(START, config(case, hedge), &mut out);
    (read, out)
}

fn sends(replicas: impl IntoIterator<Item = usize>) -> Vec<Effect> {
    replicas.into_iter().map(|replica| Effect::Send { replica }).collect()
}

fn done(outcome: Outcome) -> Vec<Effect> {
    vec![Effect::Done(outcome)]
}
