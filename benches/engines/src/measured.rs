//! The JSON results of one process, including counts of correct, wrong and missing values.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::data;
use crate::engines::{Engine, Name};
use crate::figures::Workload;

/// The output of one process.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) engine: Name,
    pub(crate) version: String,
    pub(crate) measured: Vec<Measured>,
}

/// The results of one workload.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) workload: Workload,
    /// The metrics, keyed by their names in `figures`.
    pub(crate) figures: BTreeMap<String, f64>,
    /// The number of operations in the measured phase.
    pub(crate) operations: u64,
    pub(crate) seconds: f64,
    /// CPU time of all threads in the measured phase. After writes, it includes background work
    /// until the engine is idle.
    pub(crate) cpu_seconds: f64,
    /// Peak resident memory since the process started, or since the previous workload.
    pub(crate) peak_bytes: u64,
    /// Whether a fixed-count phase hit its time limit.
    pub(crate) cut: bool,
    /// Whether background work finished within the time limit.
    pub(crate) settled: bool,
    pub(crate) checks: Checks,
}

/// The results of validating reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checks {
    pub(crate) checked: u64,
    /// Reads that returned a wrong value, or a value for an absent key.
    pub(crate) wrong: u64,
    /// Reads that found no value for a key that was written.
    pub(crate) missing: u64,
    /// Values lost in a crash by an engine that does not guarantee to keep them.
    pub(crate) lost: u64,
}

impl Checks {
    /// Checks the result of reading a key that must exist.
    pub(crate) fn value(&mut self, found: Option<&[u8]>, number: u64, version: u32) {
        self.checked += 1;
        match found {
            Some(value) => self.wrong += u64::from(!data::is_value(value, number, version)),
            None => self.missing += 1,
        }
    }

    /// Checks the result of reading a key that must not exist.
    pub(crate) fn absent(&mut self, found: Option<&[u8]>) {
        self.checked += 1;
        self.wrong += u64::from(found.is_some());
    }

    /// Reads and checks a key that must exist.
    pub(crate) fn read(&mut self, engine: &dyn Engine, number: u64, version: u32) -> Result<()> {
        let mut shown = false;
        engine.get(&data::key(number), &mut |found| {
            shown = true;
            self.value(found, number, version);
        })?;
        shown.then_some(()).context("the engine did not call back with a result")
    }

    pub(crate) fn add(&mut self, other: Checks) {
        self.checked += other.checked;
        self.wrong += other.wrong;
        self.missing += other.missing;
        self.lost += other.lost;
    }

    pub(crate) fn all_right(&self) -> bool {
        self.wrong == 0 && self.missing == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_is_counted() {
        let (mut checks, value) = (Checks::default(), data::value(1, 2));
        checks.value(Some(&value), 1, 2);
        checks.absent(None);
        assert!(checks.all_right() && checks.checked == 2);
        checks.value(Some(&value), 1, 3);
        checks.absent(Some(&value));
        checks.value(None, 1, 2);
        assert_eq!(checks, Checks { checked: 5, wrong: 2, missing: 1, lost: 0 });
        let mut sum = checks;
        sum.add(Checks { lost: 1, ..checks });
        assert_eq!(sum, Checks { checked: 10, wrong: 4, missing: 2, lost: 1 });
        assert!(!sum.all_right() && Checks { lost: 3, ..Checks::default() }.all_right());
    }
}
