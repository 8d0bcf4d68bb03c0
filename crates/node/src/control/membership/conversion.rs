//! Gossips each member's progress in a conversion.

use kvorum_gossip::Reader;

use super::Membership;
use crate::shard::Progress;
use crate::{Conversion, NodeId};

pub(super) const KEY: &str = "convert";

impl Membership {
    pub(in crate::control) fn announce_conversion(&mut self, of: &Conversion, progress: Progress) {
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

    pub(in crate::control) fn conversion_progress(
        &self,
        id: NodeId,
        of: &Conversion,
    ) -> Option<Progress> {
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
}
