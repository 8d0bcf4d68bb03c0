//! The gossip entry in which a member announces how far garbage may be collected.

use kvorum_gossip::{Codec, Reader};

use super::Membership;
use crate::NodeId;

/// The key of the announcement: a time in Unix milliseconds.
pub(super) const ANNOUNCEMENT: &str = "gc";

impl Membership {
    /// Announces that this node holds no counted hint up to `time_ms`, and will accept none.
    pub(in crate::control) fn announce_gc(&mut self, time_ms: u64) {
        let mut value = Vec::new();
        time_ms.encode(&mut value);
        self.gossip.set(ANNOUNCEMENT, value).expect("the entry is within gossip's size limits");
    }

    /// The time that a member's current process has announced, if any.
    pub(in crate::control) fn gc_announcement(&self, id: NodeId) -> Option<u64> {
        let member = self.gossip.member(&id)?;
        Reader::new(member.record().get(ANNOUNCEMENT)?).number().ok()
    }
}
