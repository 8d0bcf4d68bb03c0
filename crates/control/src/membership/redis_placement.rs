//! The gossip entry that names the placement which a member gives to new Redis databases.

use kvorum_record::NodeId;
use kvorum_ring::{PartitionId, Placement};

use super::Membership;

pub(super) const KEY: &str = "redis-placement";

impl Membership {
    pub(crate) fn announce_redis_placement(&mut self, placement: Placement) {
        let value = placement.name().as_bytes().to_vec();
        self.gossip.set(KEY, value).expect("the entry is within gossip's size limits");
    }

    pub(crate) fn redis_placement(&self, id: NodeId) -> Option<Placement> {
        let member = self.gossip.member(&id)?;
        Placement::from_name(core::str::from_utf8(member.record().get(KEY)?).ok()?, PartitionId(0))
    }
}
