//! The gossip entry with a member's number of shards.

use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::Membership;

pub(super) const KEY: &str = "shards";

impl Membership {
    pub(crate) fn announce_shards(&mut self, shards: usize) {
        self.announce_numbers(KEY, [shards as u64]);
    }

    pub(crate) fn shards(&self, id: NodeId) -> Option<u16> {
        let member = self.gossip.member(&id)?;
        Reader::new(member.record().get(KEY)?).number().ok()?.try_into().ok()
    }

    /// The same, with this node's number for a member that has not announced one.
    pub(crate) fn presumed_shards(&self, id: NodeId) -> u16 {
        self.shards(id).or_else(|| self.shards(self.me())).unwrap_or(1)
    }
}
