//! What the replicas of a strong keyspace send each other.

use kvorum_register::{self as register, Ballot, Term};

use crate::Record;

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
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    /// Whether the sender leads the partition, and can commit.
    Standing {
        is_working_leader: bool,
    },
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
