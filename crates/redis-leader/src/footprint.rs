//! The *footprint* of a call: its read set and write set.
//!
//! The client's node needs it for client-side caching (`CLIENT TRACKING`). The node remembers the
//! keys that were read, and follows the journal's *feed* of changes to invalidate them.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_journal::{Cursor, Transaction};
use kvorum_node::strong::ProcedureInput;
use kvorum_ring::Placement;
use prost::Message;

use crate::unit::Evaluated;

/// A footprint lists at most this many written keys. If there are more, it lists none, and the node
/// learns of them from the journal's feed.
const MAX_WRITES: usize = 1024;

#[derive(Clone, Message)]
pub struct Footprint {
    #[prost(uint32, tag = "1")]
    pub storage_id: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// The position in the journal's feed just before this call's changes.
    #[prost(message, required, tag = "3")]
    pub cursor: Cursor,
    /// The journal's version before and after the call.
    #[prost(fixed64, tag = "4")]
    pub version_before: u64,
    #[prost(fixed64, tag = "5")]
    pub version_after: u64,
    /// The keys that the call has read, and has not changed afterwards.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub reads: Vec<Bytes>,
    /// The keys that a single unit, such as a script, has both read and changed, in either order.
    #[prost(bytes = "bytes", repeated, tag = "7")]
    pub outdated: Vec<Bytes>,
    /// All keys that the call has written, or none if they exceed `MAX_WRITES`.
    #[prost(bytes = "bytes", repeated, tag = "8")]
    pub writes: Vec<Bytes>,
    /// The keys that one unit has read, and a later unit of the call has changed.
    #[prost(bytes = "bytes", repeated, tag = "9")]
    pub overwritten: Vec<Bytes>,
    /// The keys that the call has read from other journals, whose changes this journal's feed does
    /// not show. They are left out of `reads`, `outdated` and `overwritten`.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub elsewhere: Vec<Bytes>,
    /// Whether changes of other calls may have versions between `version_before` and
    /// `version_after`. That happens with placement `range`, where a transaction that another
    /// journal coordinates keeps the version that it got there.
    #[prost(bool, tag = "11")]
    pub shares_versions: bool,
}

/// Collects a footprint, unit by unit.
#[derive(Debug, Default)]
pub(crate) struct Trail {
    pub(crate) reads: BTreeSet<Bytes>,
    outdated: Vec<Bytes>,
    overwritten: Vec<Bytes>,
    writes: BTreeSet<Bytes>,
}

impl Trail {
    pub(crate) fn add(&mut self, unit: &Evaluated) {
        self.reads.extend(unit.reads.iter().cloned());
        for (key, _) in &unit.writes {
            if unit.reads.contains(key) {
                self.outdated.extend(self.reads.take(key));
            } else {
                self.overwritten.extend(self.reads.take(key));
            }
            if self.writes.len() <= MAX_WRITES {
                self.writes.insert(key.clone());
            }
        }
    }

    pub(crate) fn footprint(
        &self,
        rows: &Transaction<'_>,
        input: ProcedureInput,
    ) -> Box<Footprint> {
        let listed = if self.writes.len() <= MAX_WRITES { MAX_WRITES } else { 0 };
        let (reads, mut elsewhere): (Vec<_>, Vec<_>) =
            self.reads.iter().cloned().partition(|key| rows.owns(key));
        let mut outdated = self.outdated.clone();
        let mut overwritten = self.overwritten.clone();
        elsewhere.extend(outdated.extract_if(.., |key| !rows.owns(key)));
        elsewhere.extend(overwritten.extract_if(.., |key| !rows.owns(key)));
        Box::new(Footprint {
            storage_id: input.storage_id.0,
            partition: input.partition.0.into(),
            cursor: rows.cursor(),
            version_before: rows.last_version(),
            // A call without writes does not use up its version, and the next transaction may get
            // it. So the call must not report that version as its own.
            version_after: if self.writes.is_empty() {
                rows.last_version()
            } else {
                rows.version()
            },
            reads,
            outdated,
            overwritten,
            elsewhere,
            shares_versions: matches!(input.placement, Placement::Range(_)),
            writes: self.writes.iter().take(listed).cloned().collect(),
        })
    }
}
