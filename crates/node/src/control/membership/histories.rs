//! Gossips a summary of this node's copies of journals, so that any node can report them.

use kvorum_gossip::Reader;

use super::Membership;
use crate::NodeId;
use crate::strong::history::{CopyState, JournalCopy};

/// The key of the gossip entry, which is absent while there is nothing to report.
const KEY: &str = "history";

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(in crate::control) struct HistorySummary {
    pub(in crate::control) set_aside: u64,
    /// The number of journals that are split or torn. The other fields describe the first.
    pub(in crate::control) blocked: u64,
    pub(in crate::control) is_torn: bool,
    pub(in crate::control) storage_id: u64,
    pub(in crate::control) partition: u64,
    pub(in crate::control) position: u64,
    pub(in crate::control) keys: u64,
}

impl Membership {
    pub(in crate::control) fn announce_histories(&mut self, copies: &[JournalCopy]) {
        if copies.is_empty() {
            self.gossip.remove(KEY);
            return;
        }
        let mut blocked =
            copies.iter().filter(|copy| matches!(copy.state, CopyState::Split | CopyState::Torn));
        let set_aside = copies.iter().filter(|copy| copy.id != 0).count();
        let mut numbers = vec![set_aside as u64, blocked.clone().count() as u64];
        if let Some(first) = blocked.next() {
            let progress = first.stamp.progress();
            numbers.extend([
                u64::from(first.state == CopyState::Torn),
                first.storage_id.0.into(),
                first.partition.0.into(),
                progress.position,
                progress.keys,
            ]);
        }
        self.announce_numbers(KEY, numbers);
    }

    pub(in crate::control) fn histories(&self, id: NodeId) -> Option<HistorySummary> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(KEY)?);
        let mut next = || reader.number().unwrap_or(0);
        Some(HistorySummary {
            set_aside: next(),
            blocked: next(),
            is_torn: next() != 0,
            storage_id: next(),
            partition: next(),
            position: next(),
            keys: next(),
        })
    }
}
