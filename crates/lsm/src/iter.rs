//! Turns many sorted sources into a user-facing iterator. [`MergeCursor`] merges sources,
//! [`LevelCursor`] concatenates the tables of a level, [`SnapshotCursor`] selects the versions
//! visible to a snapshot, and [`Range`] exposes the result as an iterator. The caller chooses the
//! sources and keeps them alive.

mod bounds;
mod level;
mod merge;
mod range;
mod skips;
mod snapshot;
#[cfg(test)]
mod tests;

pub(crate) use bounds::{EdgeKind, Edges};
pub(crate) use level::{Level, LevelCursor};
pub(crate) use merge::{Direction, MergeCursor};
pub use range::Range;
pub(crate) use range::StubReader;
pub(crate) use skips::{Skipped, Skips};
#[cfg(test)]
pub(crate) use snapshot::SnapshotCursor;
