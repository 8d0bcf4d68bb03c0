//! The bytes of everything that sites send each other or log, for callers that do not use prost.

use prost::Message;

use crate::{CorruptRecord, Resolution, Statement, Tally, TransactionId, Vote};

macro_rules! encodings {
    ($($message:ty),*) => {$(
        impl $message {
            /// The encoding as protobuf. It has no checksum, and does not contain its length.
            #[must_use]
            pub fn to_bytes(&self) -> Vec<u8> {
                self.encode_to_vec()
            }

            /// Decodes the result of [`to_bytes`](Self::to_bytes).
            ///
            /// # Errors
            /// The bytes are no valid protobuf message of this type.
            pub fn from_bytes(bytes: &[u8]) -> Result<Self, CorruptRecord> {
                Self::decode(bytes).map_err(CorruptRecord)
            }
        }
    )*};
}

encodings!(TransactionId, Vote, Resolution, Tally, Statement);
