//! The benchmarked operations, each implemented for every crate that supports it, on the same data.
//! `main.rs` times them in interleaved rounds, and `benches/clocks.rs` runs them under criterion.

use std::time::Duration;

mod clocks;
mod data;
mod encodings;
mod records;
mod repeat;

/// A crate whose operations are measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// `kvorum-vclock`.
    Kvorum,
    /// `vclock` 0.4: a hash map from keys to counters.
    Vclock,
    /// `crdts` 7.3: a B-tree from actors to counters, and multi-value registers built on it.
    Crdts,
}

impl Subject {
    /// All subjects, in the order of the table's columns.
    pub const ALL: [Self; 3] = [Self::Kvorum, Self::Vclock, Self::Crdts];

    /// The crate's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kvorum => "kvorum-vclock",
            Self::Vclock => "vclock 0.4",
            Self::Crdts => "crdts 7.3",
        }
    }
}

/// Runs an operation the given number of times and returns the elapsed time, excluding setup.
pub type Run = fn(u64) -> Duration;

/// One benchmarked operation.
#[derive(Debug, Clone)]
pub struct Operation {
    /// The label of its row.
    pub name: &'static str,
    /// kvorum-vclock's target: the maximum time in nanoseconds.
    pub bar_ns: Option<f64>,
    /// The implementation for each crate that supports the operation, kvorum-vclock first.
    pub runs: Vec<(Subject, Run)>,
}

/// All operations, in the order of the table.
#[must_use]
pub fn operations() -> Vec<Operation> {
    [clocks::operations(), records::operations(), encodings::operations()].concat()
}

pub use encodings::context_bytes;

fn operation(name: &'static str, bar_ns: Option<f64>, runs: &[(Subject, Run)]) -> Operation {
    Operation { name, bar_ns, runs: runs.to_vec() }
}
