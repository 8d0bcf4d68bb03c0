//! The messages of strong keyspaces, and how they travel in the closed type [`Message`].
//!
//! A request is a write to the key that it concerns, or to key 4 of the internal keyspace if it
//! concerns the partition. It thus reaches the right shard, and only under the sender's replica set
//! version and storage id. A proposal is the written record itself. All other content is the value
//! of an `lww` record, in requests as in responses.

use kvorum_register::{self as register, Ballot, Term};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use crate::strong::command::dot_of;
use crate::{HINTS_KEYSPACE, Message, Op, Record, StoredKey};

const PARTITION_KEY: [u8; 1] = [4];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Request {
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
    /// Asks for a promise, and then for the key's [`Reply::Record`].
    Prepare(Term),
    /// Asks for a [`Reply::Vote`] on the key.
    Vote,
    /// Proposes a record.
    Accept(Record),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reply {
    /// Whether the sender leads the partition, and can commit.
    Standing {
        is_working_leader: bool,
    },
    Record(Option<Record>),
    Vote(Vote),
    Accepted,
    /// The sender has promised this later term.
    Refused(Term),
}

/// A replica's testimony about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vote {
    /// The ballot of its record; [`Ballot::ZERO`] if it has none, or a tombstone below the floor.
    For(Ballot),
    Abstain,
}

pub(super) fn partition_key(partition: PartitionId) -> StoredKey {
    StoredKey::new(HINTS_KEYSPACE, partition, &PARTITION_KEY)
}

pub(in crate::shard) fn is_partition_key(key: &StoredKey) -> bool {
    key.keyspace() == HINTS_KEYSPACE && key.key()[..] == PARTITION_KEY
}

impl Request {
    pub(super) fn into_message(self, op: Op, key: StoredKey) -> Message {
        let record = match self {
            Self::Register(message) => wrap(0, |out| message.encode(out)),
            Self::Campaign(term) => wrap(1, |out| term.encode(out)),
            Self::LeaderIsAlive(term) => wrap(2, |out| term.encode(out)),
            Self::Collect => wrap(3, |_| {}),
            Self::Probe => wrap(4, |_| {}),
            Self::Prepare(term) => wrap(5, |out| term.encode(out)),
            Self::Vote => wrap(6, |_| {}),
            Self::Accept(record) => record,
        };
        Message::Write { op, key, record, minted: None, stand_in_for: None, relay: Vec::new() }
    }

    pub(super) fn from_record(record: Record) -> Option<Self> {
        if record.is_strong() {
            return Some(Self::Accept(record));
        }
        unwrap(&record, |kind, content| {
            Some(match kind {
                0 => Self::Register(register::Message::decode(content)?),
                1 => Self::Campaign(Term::decode(content)?),
                2 => Self::LeaderIsAlive(Term::decode(content)?),
                3 => Self::Collect,
                4 => Self::Probe,
                5 => Self::Prepare(Term::decode(content)?),
                6 => Self::Vote,
                _ => return None,
            })
        })
    }
}

impl Reply {
    pub(super) fn into_message(self, op: Op) -> Message {
        let record = match self {
            Self::Standing { is_working_leader } => wrap(is_working_leader.into(), |_| {}),
            Self::Vote(Vote::For(ballot)) => wrap(2, |out| ballot.encode(out)),
            Self::Vote(Vote::Abstain) => wrap(3, |_| {}),
            Self::Refused(term) => wrap(4, |out| term.encode(out)),
            Self::Record(record) => return Message::ReadReply { op, record },
            Self::Accepted => return Message::WriteReply { op, newest: dot_of(Timestamp::MIN) },
        };
        Message::ReadReply { op, record: Some(record) }
    }

    pub(super) fn from_message(message: Message) -> Option<Self> {
        match message {
            Message::WriteReply { .. } => Some(Self::Accepted),
            Message::ReadReply { record: Some(record), .. } if !record.is_strong() => {
                unwrap(&record, |kind, content| {
                    Some(match kind {
                        0 | 1 => Self::Standing { is_working_leader: kind == 1 },
                        2 => Self::Vote(Vote::For(Ballot::decode(content)?)),
                        3 => Self::Vote(Vote::Abstain),
                        4 => Self::Refused(Term::decode(content)?),
                        _ => return None,
                    })
                })
            }
            Message::ReadReply { record, .. } => Some(Self::Record(record)),
            _ => None,
        }
    }
}

fn wrap(kind: u8, content: impl FnOnce(&mut Vec<u8>)) -> Record {
    let mut value = Vec::with_capacity(32);
    value.push(kind);
    content(&mut value);
    Record::lww(dot_of(Timestamp::MIN), Some(&value), None)
}

fn unwrap<T>(record: &Record, parse: impl FnOnce(u8, &mut &[u8]) -> Option<T>) -> Option<T> {
    let value = record.versions().next()?.value?;
    let (kind, mut content) = value.split_first()?;
    parse(*kind, &mut content)
}
