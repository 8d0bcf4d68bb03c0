//! Tracks the fallback nodes that one operation has contacted. Each is used at most once, for one
//! replica.

use crate::NodeId;

#[derive(Debug, Default)]
pub(in crate::shard) struct Fallbacks {
    asked: Vec<(NodeId, usize)>,
    /// The nodes in `asked` that have not responded.
    open: Vec<NodeId>,
}

impl Fallbacks {
    pub(in crate::shard) fn ask(&mut self, node: NodeId, replica: usize) {
        self.asked.push((node, replica));
        self.open.push(node);
    }

    pub(in crate::shard) fn was_asked(&self, node: NodeId) -> bool {
        self.asked.iter().any(|(asked, _)| *asked == node)
    }

    pub(in crate::shard) fn is_open(&self, node: NodeId) -> bool {
        self.open.contains(&node)
    }

    pub(in crate::shard) fn any_is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Marks `node` as having responded and returns the replica that it substitutes for. Returns
    /// `None` for a duplicate response.
    pub(in crate::shard) fn close(&mut self, node: NodeId) -> Option<usize> {
        let at = self.open.iter().position(|open| *open == node)?;
        self.open.swap_remove(at);
        self.asked.iter().find(|(asked, _)| *asked == node).map(|(_, replica)| *replica)
    }

    /// Resets the state for a new attempt.
    pub(in crate::shard) fn clear(&mut self) {
        self.asked.clear();
        self.open.clear();
    }
}
