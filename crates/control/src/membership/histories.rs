//! Gossips a summary of this node's copies of journals, so that any node can report them.

use kvorum_cluster::{CopyState, JournalCopy};
use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::Membership;

/// The key of the gossip entry, which is absent while there is nothing to report.
const KEY: &str = "history";

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct HistorySummary {
    pub(crate) set_aside: u64,
    /// The number of journals that are split or torn. The other fields describe the first.
    pub(crate) blocked: u64,
    pub(crate) is_torn: bool,
    pub(crate) storage_id: u64,
    pub(crate) partition: u64,
    pub(crate) position: u64,
    pub(crate) keys: u64,
}

impl Membership {
    pub(crate) fn announce_histories(&mut self, copies: &[JournalCopy]) {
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

    pub(crate) fn histories(&self, id: NodeId) -> Option<HistorySummary> {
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
