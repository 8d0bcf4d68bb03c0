//! The names of transactions and of intents. Both are protobuf messages, to be sent within others.

use prost::Message;

/// Names one run of a transaction. After an abort, the next run has another id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct TransactionId {
    #[prost(uint32, tag = "1")]
    pub(crate) coordinator: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) epoch: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) number: u64,
}

impl TransactionId {
    /// The site that knows its outcome.
    #[must_use]
    pub fn coordinator(self) -> u32 {
        self.coordinator
    }
}

/// Names one intent of a participant. A late request can create a second intent for the same
/// transaction, and only its vote tells that from the first.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Vote {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) number: u64,
}
