//! Values with pages, as tools copy them. Other readers get them from [`Interpreter::flatten`].
//!
//! [`Interpreter::flatten`]: super::Interpreter::flatten

use std::sync::Arc;

use bytes::{Buf, Bytes};
use kvorum_journal::Extent;
use prost::Message;

use super::Update;
use crate::{Attempt, ClientOperation};

/// This bit of a type tag marks a *root*: an extent's id (16 bytes) and count (4), and then the
/// row's value. [`Update::SetTyped`] stores one whose pages are staged.
pub const ROOT_TAG: u8 = 0x80;

/// Pages for a value that is stored later. They are freed an hour after the last of these.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Staging {
    /// The pages before these.
    #[prost(message, required, tag = "1")]
    pub staged: Extent,
    /// At most 2 MiB.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub pages: Vec<Bytes>,
    /// A shorter time than that hour.
    #[prost(uint32, optional, tag = "3")]
    pub keep_ms: Option<u32>,
}

impl ClientOperation {
    /// Stages pages in the group of `key`. Repeating it does no harm.
    #[must_use]
    pub fn stage(key: Bytes, staging: Staging, attempt: Option<Attempt>) -> Self {
        Self::update(key, Update::Stage(Arc::new(staging)), attempt)
    }
}

pub(crate) fn join_root(extent: Extent, value: &[u8]) -> Bytes {
    [&extent.id().to_be_bytes()[..], &extent.count.to_be_bytes(), value].concat().into()
}

pub(crate) fn take_extent(root: &mut Bytes) -> Option<Extent> {
    Some(Extent::new(root.try_get_u128().ok()?, root.try_get_u32().ok()?))
}
