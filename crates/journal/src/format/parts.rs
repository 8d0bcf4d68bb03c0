//! The messages that carry something large from one journal to another, a part at a time.

use bytes::Bytes;
use kvorum_commit::Resolution;
use prost::Message;

use super::peer::{Body, PeerRequest};
use crate::{Extent, PageRow};

/// A part of a resolution. Without bytes, it only asks how many the participant has received.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResolutionPart {
    /// Its `writes` are those of the whole resolution from `offset` on, or the first of them.
    #[prost(message, required, tag = "1")]
    pub(crate) resolution: Resolution,
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) total_bytes: u64,
}

/// Pages for the copy of a large value that is renamed to a key of the receiver. Without pages, it
/// only begins the copy, or asks how far that has come.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CopyPart {
    /// The key that will own the copy.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    /// The copy's id, and the number of the first page that this part covers. To begin a copy, it
    /// is the extent of the original.
    #[prost(message, required, tag = "2")]
    pub(crate) extent: Extent,
    #[prost(bool, tag = "3")]
    pub(crate) begins_copy: bool,
    /// The number after that of the last page that this part covers.
    #[prost(uint32, tag = "4")]
    pub(crate) end: u32,
    /// The pages as a scan of the original has found them.
    #[prost(message, repeated, tag = "5")]
    pub(crate) pages: Vec<PageRow>,
}

impl PeerRequest {
    /// What to send again while this request has no response, in case it was lost. The response to
    /// either one completes the request.
    ///
    /// For a part of something large, this only asks for the progress. The part may still be on a
    /// slow link, where a second copy would delay the next part.
    #[must_use]
    pub fn into_repetition(mut self) -> Self {
        match &mut self.body {
            Some(Body::ResolveInParts(part)) => part.resolution.writes = Bytes::new(),
            Some(Body::StoreCopy(part)) => {
                part.pages = Vec::new();
                part.end = part.extent.count;
            }
            _ => {}
        }
        self
    }
}
