//! Tracks the fallback nodes that one operation has contacted. Each is used at most once, for one
//! replica.

use kvorum_record::NodeId;

#[derive(Debug, Default)]
pub(crate) struct Fallbacks {
    asked: Vec<(NodeId, usize)>,
    /// The nodes in `asked` that have not responded.
    open: Vec<NodeId>,
}

impl Fallbacks {
    pub(crate) fn ask(&mut self, node: NodeId, replica: usize) {
        self.asked.push((node, replica));
        self.open.push(node);
    }

    pub(crate) fn was_asked(&self, node: NodeId) -> bool {
        self.asked.iter().any(|(asked, _)| *asked == node)
    }

    pub(crate) fn is_open(&self, node: NodeId) -> bool {
        self.open.contains(&node)
    }

    pub(crate) fn any_is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Marks `node` as having responded and returns the replica that it substitutes for. Returns
    /// `None` for a duplicate response.
    pub(crate) fn close(&mut self, node: NodeId) -> Option<usize> {
        let at = self.open.iter().position(|open| *open == node)?;
        self.open.swap_remove(at);
        self.asked.iter().find(|(asked, _)| *asked == node).map(|(_, replica)| *replica)
    }

    /// Resets the state for a new attempt.
    pub(crate) fn clear(&mut self) {
        self.asked.clear();
        self.open.clear();
    }
}
