//! The gossip entries of garbage collection: how far a member allows it, and what is in its way.

use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::Membership;

/// The key of the announcement: a time in Unix milliseconds, and a cluster version.
const ANNOUNCEMENT: &str = "gc";
/// The key of the [`Obstacles`], which is absent in a healthy cluster.
const OBSTACLES: &str = "gc-wait";
pub(super) const KEYS: [&str; 2] = [ANNOUNCEMENT, OBSTACLES];
/// The most replicas that the entry names.
const MAX_REPLICAS: usize = 16;

impl Membership {
    /// Announces that this node holds no counted hint up to `time_ms`, and will accept none. It
    /// has held none at all at some time under the cluster `version` or a later one.
    pub(crate) fn announce_gc(&mut self, time_ms: u64, version: u64) {
        self.announce_numbers(ANNOUNCEMENT, [time_ms, version]);
    }

    /// The cluster version in a member's announcement. Older releases name none.
    pub(crate) fn gc_version(&self, id: NodeId) -> Option<u64> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(ANNOUNCEMENT)?);
        reader.number().ok()?;
        reader.number().ok()
    }

    /// The time that a member's current process has announced, if any.
    pub(crate) fn gc_announcement(&self, id: NodeId) -> Option<u64> {
        let member = self.gossip.member(&id)?;
        Reader::new(member.record().get(ANNOUNCEMENT)?).number().ok()
    }
}

/// What keeps a member from collecting garbage, so that any node can report it.
#[derive(Debug, Default)]
pub(crate) struct Obstacles {
    pub(crate) holds_counted_hints: bool,
    /// Replicas that have prevented the member's checkpoints for a while.
    pub(crate) replicas: Vec<NodeId>,
}

impl Membership {
    /// Sets this node's entry, or removes it if there are no obstacles.
    pub(crate) fn announce_gc_obstacles(&mut self, obstacles: &Obstacles) {
        if !obstacles.holds_counted_hints && obstacles.replicas.is_empty() {
            self.gossip.remove(OBSTACLES);
            return;
        }
        let replicas = &obstacles.replicas[..obstacles.replicas.len().min(MAX_REPLICAS)];
        let head = [u64::from(obstacles.holds_counted_hints), replicas.len() as u64];
        self.announce_numbers(OBSTACLES, head.into_iter().chain(replicas.iter().map(|id| id.0)));
    }

    pub(crate) fn gc_obstacles(&self, id: NodeId) -> Obstacles {
        let decode = || {
            let member = self.gossip.member(&id)?;
            let mut reader = Reader::new(member.record().get(OBSTACLES)?);
            let holds_counted_hints = reader.number().ok()? > 0;
            let count = reader.number().ok()?.min(MAX_REPLICAS as u64);
            let replicas = (0..count).map_while(|_| reader.number().ok().map(NodeId)).collect();
            Some(Obstacles { holds_counted_hints, replicas })
        };
        decode().unwrap_or_default()
    }
}
