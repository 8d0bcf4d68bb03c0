//! Why Kvorum refuses a request that Redis would serve.

/// The limit or incompatibility behind an [`Error`](crate::Error).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// A script has called an unsupported command or function.
    UnsupportedInScript = 0,
    /// The command is unknown or unsupported.
    UnsupportedCommand = 1,
    /// A script has touched a second key.
    MultiKeyScript = 2,
    /// A use of `WATCH` involves a second key.
    MultiKeyWatch = 3,
    /// A transaction that must be atomic touches a second key.
    MultiKeyTransaction = 4,
    /// A request on several keys was refused, lost a race or ran in part.
    MultiKeyInterrupted = 5,
    /// The key is empty or too long.
    KeySize = 6,
    /// The value would be too large.
    ValueSize = 7,
    /// The request is too large.
    RequestSize = 8,
    /// The transaction is too large.
    TransactionSize = 9,
    /// The reply would be too large.
    ReplySize = 10,
    /// A script exceeds a limit on size, time or memory.
    ScriptLimit = 11,
    /// The command takes too much work or time.
    WorkLimit = 12,
    /// The node has too little memory.
    Memory = 13,
}

impl Reason {
    /// The reason with this discriminant, which nodes send to each other.
    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        let all = [
            Self::UnsupportedInScript,
            Self::UnsupportedCommand,
            Self::MultiKeyScript,
            Self::MultiKeyWatch,
            Self::MultiKeyTransaction,
            Self::MultiKeyInterrupted,
            Self::KeySize,
            Self::ValueSize,
            Self::RequestSize,
            Self::TransactionSize,
            Self::ReplySize,
            Self::ScriptLimit,
            Self::WorkLimit,
            Self::Memory,
        ];
        all.into_iter().find(|reason| *reason as u8 == tag)
    }
}
