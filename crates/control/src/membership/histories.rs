//! Gossips a summary of this node's copies of journals, so that any node can report them.

use kvorum_cluster::{CopyState, JournalCopy};
use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::Membership;

/// The key of the gossip entry, which is absent while there is nothing to report.
const KEY: &str = "history";
/// The same for [`IncompleteJournals`].
const INCOMPLETE_KEY: &str = "incomplete";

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

/// A member's journals that have one side of a move or of a transaction, and the first of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncompleteJournals {
    pub(crate) count: u64,
    pub(crate) storage_id: u64,
    pub(crate) partition: u64,
}

impl Membership {
    pub(crate) fn announce_histories(&mut self, copies: &[JournalCopy]) {
        let mut incomplete = copies.iter().filter(|copy| copy.state == CopyState::Incomplete);
        if let Some(first) = incomplete.next() {
            let count = 1 + incomplete.count() as u64;
            let numbers = [count, first.storage_id.0.into(), first.partition.0.into()];
            self.announce_numbers(INCOMPLETE_KEY, numbers);
        } else {
            self.gossip.remove(INCOMPLETE_KEY);
        }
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

    pub(crate) fn incomplete_journals(&self, id: NodeId) -> Option<IncompleteJournals> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(INCOMPLETE_KEY)?);
        let mut next = || reader.number().unwrap_or(0);
        Some(IncompleteJournals { count: next(), storage_id: next(), partition: next() })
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
