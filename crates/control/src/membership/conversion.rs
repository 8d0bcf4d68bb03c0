//! Gossips each member's progress in a conversion or a relocation, and its highest version after a
//! truncation.

use kvorum_cluster::{ClearedPools, Conversion, HighestVersion, Progress};
use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::Membership;

pub(super) const KEY: &str = "convert";
pub(super) const VERSION_KEY: &str = "highest";
pub(super) const CLEARED_KEY: &str = "cleared";

impl Membership {
    pub(crate) fn announce_conversion(&mut self, of: &Conversion, progress: Progress) {
        self.announce_numbers(
            KEY,
            [
                of.since,
                of.phase as u64,
                progress.is_done.into(),
                progress.keys,
                progress.bytes,
                progress.version,
                progress.expired_ms,
                progress.has_failed.into(),
            ],
        );
    }

    pub(crate) fn conversion_progress(&self, id: NodeId, of: &Conversion) -> Option<Progress> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(KEY)?);
        let mut next = || reader.number().ok();
        next().filter(|since| *since == of.since)?;
        let is_done = (next()?, next()?) == (of.phase as u64, 1);
        Some(Progress {
            is_done,
            keys: next()?,
            bytes: next()?,
            version: next()?,
            expired_ms: next()?,
            has_failed: next()? == 1,
        })
    }

    pub(crate) fn announce_cleared_pools(&mut self, cleared: ClearedPools) {
        self.announce_numbers(CLEARED_KEY, [cleared.since, cleared.pools]);
    }

    pub(crate) fn cleared_pools(&self, id: NodeId) -> Option<ClearedPools> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(CLEARED_KEY)?);
        Some(ClearedPools { since: reader.number().ok()?, pools: reader.number().ok()? })
    }

    /// Returns whether it is the first announcement for its truncation.
    pub(crate) fn announce_highest_version(&mut self, highest: HighestVersion) -> bool {
        let HighestVersion { truncation, replica_sets, version } = highest;
        let earlier = self.highest_version(self.me());
        self.announce_numbers(VERSION_KEY, [truncation, replica_sets, version]);
        earlier.is_none_or(|earlier| earlier.truncation != truncation)
    }

    pub(crate) fn highest_version(&self, id: NodeId) -> Option<HighestVersion> {
        let member = self.gossip.member(&id)?;
        let mut reader = Reader::new(member.record().get(VERSION_KEY)?);
        let mut next = || reader.number().ok();
        Some(HighestVersion { truncation: next()?, replica_sets: next()?, version: next()? })
    }
}
