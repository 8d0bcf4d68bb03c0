//! Message types. `codec/message.rs` encodes them, `gossip/compose.rs` builds them, and
//! `gossip/exchange.rs` handles them.
//!
//! An exchange is push-pull. A [`MessageKind::Syn`] always gets an [`MessageKind::Ack`], which gets
//! an [`MessageKind::Ack2`] if needed. All three have the same fields, most of which are usually
//! empty.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::member::Incarnation;
use crate::record::Record;

/// A gossip message.
#[derive(Clone, Debug, PartialEq)]
pub struct Message<I, A> {
    /// The message's step in the exchange.
    pub kind: MessageKind,
    /// A digest of the sender's own record. Its heartbeat is direct evidence of liveness.
    pub sender: Digest<I>,
    /// The address for the response.
    pub address: A,
    /// Number of members that the sender considers neither down nor left, including itself.
    pub members: u32,
    /// A checksum over those members' ids, incarnations and versions. Equal lists have equal
    /// checksums.
    pub list: u64,
    /// Records, or parts of records.
    pub deltas: Vec<Delta<I, A>>,
    /// Digests of other members.
    pub digests: Vec<Digest<I>>,
    /// Digests of all members in an id range, sent when the lists differ.
    pub range: Option<Range<I>>,
    /// Requests for records that are newer than these digests.
    pub wanted: Vec<Digest<I>>,
}

/// A step in an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// Opens an exchange.
    Syn,
    /// The immediate response to every `Syn`.
    Ack,
    /// Delivers requested records, or requests offered ones. Also sent unsolicited to announce a
    /// leave.
    Ack2,
}

/// A summary of a node's knowledge of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest<I> {
    /// The member.
    pub id: I,
    /// The highest known incarnation.
    pub incarnation: Incarnation,
    /// The highest known heartbeat of that incarnation.
    pub heartbeat: u64,
    /// The highest known version of the record.
    pub version: u64,
}

/// The sender's members with ids greater than `after`, up to the last digest's id or the end of the
/// id space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range<I> {
    /// The exclusive lower bound, or `None` to start at the smallest id.
    pub after: Option<I>,
    /// The members, in id order.
    pub digests: Vec<Digest<I>>,
    /// Whether the range extends to the end of the id space.
    pub to_end: bool,
}

/// The changes to a member's record in the version range `(after, upto]`.
///
/// A receiver that has at least version `after` of the same incarnation applies the delta and
/// reaches `upto`. Any other receiver must request the missing versions.
#[derive(Clone, Debug)]
pub struct Delta<I, A> {
    pub(crate) id: I,
    pub(crate) heartbeat: u64,
    pub(crate) after: u64,
    pub(crate) upto: u64,
    /// The source of the entries. Entries outside the version range are not part of the delta.
    pub(crate) record: Arc<Record<I, A>>,
    /// Whether `record` is complete up to its version, and so can be shared without copying.
    pub(crate) whole: bool,
}

impl<I, A> Delta<I, A> {
    /// The member.
    pub fn id(&self) -> &I {
        &self.id
    }

    /// The member's incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.record.incarnation
    }

    /// The member's heartbeat.
    pub fn heartbeat(&self) -> u64 {
        self.heartbeat
    }

    /// The version that the receiver must already have.
    pub fn after(&self) -> u64 {
        self.after
    }

    /// The version that the receiver has after applying the delta.
    pub fn upto(&self) -> u64 {
        self.upto
    }
}

/// Deltas are equal if their encodings are equal.
impl<I: PartialEq, A: PartialEq> PartialEq for Delta<I, A> {
    fn eq(&self, other: &Self) -> bool {
        let numbers = |it: &Self| {
            (it.heartbeat, it.after, it.upto, it.record.incarnation, it.record.address_version)
        };
        self.id == other.id
            && numbers(self) == numbers(other)
            && self.record.left == other.record.left
            && self.record.address == other.record.address
            && self
                .record
                .between(self.after, self.upto)
                .eq(other.record.between(other.after, other.upto))
    }
}
