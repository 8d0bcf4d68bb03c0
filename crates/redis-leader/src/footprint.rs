//! The keys that a call has read and written, for the client-side caches of its node.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_journal::{Cursor, Transaction};
use kvorum_node::strong::ProcedureInput;
use kvorum_ring::Placement;
use prost::Message;

use crate::unit::Evaluated;

/// A node learns of more writes than this only from the journal's feed.
const MAX_WRITES: usize = 1024;

#[derive(Clone, Message)]
pub struct Footprint {
    #[prost(uint32, tag = "1")]
    pub storage_id: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// A feed from here has this call's changes, and all later ones.
    #[prost(message, required, tag = "3")]
    pub cursor: Cursor,
    /// The journal's version before and after the call.
    #[prost(fixed64, tag = "4")]
    pub version_before: u64,
    #[prost(fixed64, tag = "5")]
    pub version_after: u64,
    /// The keys that it has read, and has not changed afterwards.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub reads: Vec<Bytes>,
    /// Those that a script or a transaction has both read and changed, in whichever order.
    #[prost(bytes = "bytes", repeated, tag = "7")]
    pub outdated: Vec<Bytes>,
    /// All written keys, or none if they are too many.
    #[prost(bytes = "bytes", repeated, tag = "8")]
    pub writes: Vec<Bytes>,
    /// Those that one unit has read, and a later one has changed.
    #[prost(bytes = "bytes", repeated, tag = "9")]
    pub overwritten: Vec<Bytes>,
    /// Those that it has read in other journals. They are in none of the lists above.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub elsewhere: Vec<Bytes>,
    /// Whether the feed may show other changes with versions between the two above. A transaction
    /// of another journal brings its own version along.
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
            // Without a write, the next transaction may get the version that this one has left.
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
