//! What the replicas of a strong keyspace send each other.

use bytes::Bytes;
use kvorum_record::Record;
use kvorum_register::{self as register, Ballot, Term};

use super::history::{Standings, WriteStamp};
use crate::{Rows, row_weight};

/// A request about a whole partition.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Leadership {
    /// A message of an election or a checkpoint.
    Register(register::Message),
    /// Asks for a promise, unless the receiver still reaches a working leader.
    Campaign(Term),
    /// The sender has refused a campaign, and can relay commands to the leader.
    LeaderIsAlive(Term),
    /// Asks for a checkpoint, because tombstones wait for one.
    Collect,
    /// Asks for a [`Reply::Standing`].
    Probe,
    /// Asks for [`Reply::Standings`]. An alarm makes the receiver compare its own copies too.
    Standings { is_alarm: bool },
    /// The leader is far behind the receiver, which should replace it.
    TakeOver,
}

/// A request about one key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum KeyRequest {
    /// Asks for a promise, and then for the key's [`Reply::Record`].
    Prepare(Term),
    /// Asks for a [`Reply::Vote`] on the key.
    Vote,
    /// Proposes a record. It is acknowledged like any write, or gets a [`Reply::Refused`].
    Accept(Record),
    /// Asks whether no later term is promised. Only the key's storage id and partition count. The
    /// response is a `ReadSame`, or a [`Reply::Refused`].
    Confirm(Term),
    /// A request of a journal's leader. Only the key's storage id and partition count.
    Journal(Box<JournalRequest>),
}

/// Each of these promises its term first, or gets a [`Reply::Refused`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct JournalRequest {
    pub(crate) term: Term,
    pub(crate) access: Access,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Access {
    /// The response is a `ScanReply`.
    Get(Vec<Bytes>),
    /// The same.
    Scan(kvorum_journal::Range),
    /// Proposals, with one acknowledgement for all. A new link comes without any.
    Accept {
        rows: Rows,
        /// `None` below peer protocol 15.
        stamp: Option<WriteStamp>,
        /// Whether they count as deletes on a full disk, because the leader admits nothing else.
        uses_reserve: bool,
    },
}

impl JournalRequest {
    pub(crate) fn weight(&self) -> usize {
        match &self.access {
            Access::Get(keys) => keys.iter().map(Bytes::len).sum(),
            Access::Scan(range) => range.start.len(),
            Access::Accept { rows, .. } => {
                rows.iter().map(|(key, record)| row_weight(key, record)).sum()
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    /// Whether the sender leads the partition, and can commit.
    Standing {
        is_working_leader: bool,
    },
    /// The sender is a working leader, but a large transaction may keep it silent for this long.
    Busy {
        for_ms: u32,
    },
    Standings(Standings),
    Record(Option<Record>),
    Vote(Vote),
    /// The sender has promised this later term.
    Refused(Term),
}

/// A replica's testimony about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Vote {
    /// The ballot of its record; [`Ballot::ZERO`] if it has none, or a tombstone below the floor.
    For(Ballot),
    Abstain,
}
