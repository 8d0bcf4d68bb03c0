//! Rare situations that once hid a bug. A simulation test asserts that it reaches one.

/// A situation that cannot be seen from outside a shard.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    /// A first attempt that has waited finds its keyspace truncated.
    FirstAttemptMeetsTruncation,
    /// A leader that is up to date must ask a quorum for the versions from before a truncation.
    LeaderLacksOldVersions,
    /// An expired value is due on a replica that takes another for the leader.
    ExpiryWithoutLeading,
    /// A record was due when its purge began, and is not any more.
    PurgeNoLongerDue,
    /// A value would be due, by a clock that no quorum confirms.
    ExpiryByUnconfirmedClock,
    /// A page of a scan needs more reads through leaders than there is room for.
    ScanLacksRoom,
    /// A peer sends a settled causal record, whose local copy may have had a sibling purged.
    PeerMayHavePurgedSibling,
    /// A conversion's copy has garbage from below the floor.
    CopyWithPurgedGarbage,
    /// A write that was in flight when a conversion began gets its result.
    ReceiptInFrozenJournal,
    /// A rival has outbid a replica whose operations wait for its campaign.
    CandidateOutbid,
    /// A bulk write has waited for slots until it was rejected.
    BulkWriteGaveUp,
}

/// A set of situations.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Situations(u32);

impl Situations {
    #[must_use]
    pub fn contains(self, situation: Situation) -> bool {
        self.0 & 1 << situation as u32 != 0
    }

    pub fn extend(&mut self, other: Self) {
        self.0 |= other.0;
    }

    pub(crate) fn insert(&mut self, situation: Situation) {
        self.0 |= 1 << situation as u32;
    }
}
