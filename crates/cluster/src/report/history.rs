//! The copies of journals that concern an operator. `docs/internals/histories.md` has the rules.

use kvorum_journal::history::Stamp;
use kvorum_record::{KeyspaceId, RowVersion, ShardIndex};
use kvorum_ring::PartitionId;

/// A shard's copies. Each report supersedes the shard's earlier ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HistoryReport {
    /// The reporting shard.
    pub shard: ShardIndex,
    /// The copies that concern an operator.
    pub copies: Vec<JournalCopy>,
    /// The replicas that have given up a copy under this version, and must stream again.
    pub resyncs: Vec<(PartitionId, RowVersion)>,
}

/// One node's copy of a journal.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalCopy {
    /// Why it is listed.
    pub state: CopyState,
    /// Names a copy that is set aside; 0 for one that is still in place.
    pub id: u64,
    /// The name of its keyspace, which may have been dropped since.
    pub keyspace: String,
    /// The keyspace's storage id when the copy was in use.
    pub storage_id: KeyspaceId,
    /// Its partition.
    pub partition: PartitionId,
    /// Its history.
    pub stamp: Stamp,
    /// What [`kvorum_journal::Salvage`] needs to read it.
    pub slots: u32,
    /// The size of what is set aside.
    pub bytes: u64,
}

/// What has become of a [`JournalCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// It disagrees with another, and no history has a majority. The journal rejects requests.
    Split,
    /// The leader lacks entries that were committed. The journal rejects requests.
    Torn,
    /// It has only one side of a move or of a transaction across ranges, and rejects requests.
    Incomplete,
    /// It differs from another in a register that repair may not copy, and neither has a majority.
    Diverged,
    /// It is being set aside, or waits for the room to be.
    Foreign,
    /// It is set aside, and may hold the only copy of acknowledged writes.
    Abandoned,
    /// It is set aside, and its values were brought back.
    Adopted,
}

impl CopyState {
    /// The name in reports, such as `split`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Split => "split",
            Self::Torn => "torn",
            Self::Incomplete => "incomplete",
            Self::Diverged => "diverged",
            Self::Foreign => "foreign",
            Self::Abandoned => "abandoned",
            Self::Adopted => "adopted",
        }
    }
}
