//! The value of a key in a strong keyspace, and the result of a command on it.

use bytes::Bytes;
use kvorum_vclock::{Dot, Timestamp};

use crate::ActorId;

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The value.
    pub value: Bytes,
    /// Its type; 0 for plain bytes. The node does not interpret other types.
    pub tag: u8,
    /// When it expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

impl Entry {
    /// Creates an entry.
    #[must_use]
    pub fn new(value: Bytes, tag: u8, expires_at_ms: Option<u64>) -> Self {
        Self { value, tag, expires_at_ms }
    }

    /// The value as an integer, if it is exactly the decimal form of one.
    pub fn integer(&self) -> Option<i64> {
        let text = str::from_utf8(&self.value).ok().filter(|_| self.tag == PLAIN)?;
        text.parse().ok().filter(|number: &i64| number.to_string() == text)
    }
}

/// The type of plain bytes.
pub const PLAIN: u8 = 0;

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The command has changed the key.
    Applied,
    /// The command has changed nothing, which is no error.
    Unapplied(Unapplied),
    /// An increment has found a value that is no integer.
    NotAnInteger,
    /// The result of an increment does not fit into 64 bits.
    Overflow,
    /// The update has not run, and needs a new anchor. Never in a receipt.
    StaleAnchor,
}

/// Why a command has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unapplied {
    /// Receipts and frames omit the reason, because each command has only one.
    Unstated,
    /// The condition of the command does not hold.
    ConditionUnmet,
    /// A call, or the chosen branch of a transaction, has only read.
    NothingToWrite,
    /// A procedure has exceeded the limit of its interpreter.
    TooLarge,
    /// The changes after a watch's cursor are gone.
    CursorExpired,
    /// A conversion has met a value that placement `key` cannot hold.
    NeedsJournal,
    /// The journal has writes of its own, or is not adopting that copy.
    AdoptionRefused,
    /// A deposed leader's proposal will never take effect.
    ProposalLost,
}

impl Status {
    /// The encoding in receipts.
    pub fn number(self) -> u8 {
        match self {
            Self::Applied => 0,
            Self::Unapplied(_) => 1,
            Self::NotAnInteger => 2,
            Self::Overflow => 3,
            Self::StaleAnchor => 4,
        }
    }

    /// The inverse of [`Self::number`]; `None` for an unknown number.
    pub fn from_number(number: u8) -> Option<Self> {
        let all = [
            Self::Applied,
            Self::Unapplied(Unapplied::Unstated),
            Self::NotAnInteger,
            Self::Overflow,
            Self::StaleAnchor,
        ];
        all.get(usize::from(number)).copied()
    }
}

/// The dot of a version. Versions of a key never repeat, so they need no actor.
pub fn dot_of(version: Timestamp) -> Dot<ActorId> {
    Dot { time: version, actor: ActorId(0) }
}
