//! Rules that a test can switch off, to prove that it notices.

/// A rule that is switched off. Some are for the caller to break.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mutant {
    /// Replies do not wait for their commit.
    ReplyEarly,
    /// A new leader overwrites the last entry that it finds.
    OverwriteEntry,
    /// The next entry does not wait for the one in flight.
    SkipPosition,
    /// A batch without an entry does not confirm its term.
    NoTermCheck,
    /// A new leader ignores the rows in the entries.
    NoReplay,
    /// A new leader does not commit the last entry that it finds.
    ReplayUncommitted,
    /// A new leader serves reads before it has committed an entry.
    NoOpeningEntry,
    /// The parts of an unfinished commit are joined to the next one.
    KeepOrphanParts,
    /// A flush includes the batch in flight.
    FlushUncommitted,
    /// A new leader flushes before it has read all entries.
    FlushDuringReplay,
    /// A flush omits the delete of a row that was written since the last one.
    SkipEqualRow,
    /// The head is written before the rows.
    HeadBeforeRows,
    /// Entries are deleted before their head is committed.
    TrimBeforeHead,
    /// The end of a flush also drops later changes to its rows.
    EvictNewer,
    /// Rows leave memory before they can be read back.
    EvictBeforeLocal,
    /// A scan misses the rows that are flushed meanwhile.
    EvictDuringScan,
    /// An entry's register is used again before a head records its delete.
    ReuseSlotEarly,
    /// A range reads only the registers.
    BypassJournal,
    /// The writes before a miss take effect.
    KeepAbortedWrites,
    /// A row enters the expiry index behind the sweep.
    DueBehindSweep,
    /// A new leader ignores the receipts in the entries.
    ForgetReceipts,
    /// An attempt runs although its receipt may be forgotten.
    IgnoreAnchor,
    /// A retry that changes nothing leaves no receipt.
    UnloggedRetry,
    /// A watch sees the batch in flight.
    FeedUncommitted,
    /// An expired cursor continues with the oldest change in memory.
    FeedSkipsGap,
    /// A transaction's cursor is behind the rest of its batch.
    WaitFromNow,
    /// A flush does not wait for the announcements of its commits.
    FlushUnannounced,
    /// A new leader does not announce the unflushed commits again.
    ForgetNotices,
    /// An evaluator is not told that another transaction has run since its last evaluation.
    KeepTurn,
    /// A snapshot misses the commits since the last flush began.
    SnapshotLacksCommits,
    /// The pages of a replaced or deleted row are not freed.
    LeakPages,
    /// Pages are freed although another row has taken them over.
    FreeOwnedPages,
    /// The caller continues its writes under a later term.
    ForwardWrite,
    /// The caller reads its own replica before that has caught up.
    ReadBeforeCatchUp,
    /// The replicas refuse all entries once their disks are almost full.
    NoReserve,
    /// The caller opens a journal only for a request.
    NoElectionUnasked,
    /// Each step of a flush is small and waits for the leader's disk, and reads wait for room.
    StepsAwaitOwnDisk,
    /// All copies agree.
    MergeHistories,
    /// A copy fits a chain that lacks its written link.
    AnyLink,
    /// A copy fits a chain whose later links start below its position.
    AnyStart,
    /// A copy fits a chain with unknown links below its floor.
    AnyFloor,
    /// Writes report only the flushed position, and not the one that their leader started from.
    StartNotReported,
    /// The next batch does not read the writes of the one in flight.
    IgnoreSentRows,
    /// A load includes rows that the entry in flight changes.
    LoadSentRows,
    /// The replies of the next batch leave with those of the one in flight.
    ReplyWithEarlierEntry,
    /// The next batch counts as done when the term ends.
    AnswerUnsentBatch,
    /// An unflushed entry is read before the leader's own replica has it.
    ReadEntriesEarly,
    /// A commit leaves memory before its notices are handed over.
    DropUnannounced,
    /// The deletes of a commit are forgotten when it leaves memory.
    ForgetDeletions,
    /// A splice refers to an image from before the last flush began.
    SpliceFlushedPage,
    /// A splice refers to an image that an earlier leader has logged.
    SpliceReplayedPage,
    /// A flush begins while an entry with splices is in flight.
    FlushDuringSplices,
    /// A feed has the changed part of a page in place of its image.
    FeedShowsSplices,
    /// A write adjusts the journal's size although the census has yet to count its row.
    CountAheadOfCensus,
    /// A new leader begins the census again, and keeps what is counted.
    ForgetCensusKey,
    /// The rows from before a limit never join the eviction queue.
    CensusQueuesNothing,
    /// An expiry does not lower the journal's size.
    UncountedExpiry,
    /// A key is evicted although its item is from before it lost its expiry.
    EvictByOldItem,
    /// A leader with outdated settings brings back their policy.
    RevertPolicy,
    /// A read ignores the lock of a transaction that may have committed.
    ReadPastLock,
    /// So does a scan, or a count.
    ScanPastLock,
    /// A write ignores locks.
    WritePastLock,
    /// A locked row expires, or is evicted.
    ExpireLocked,
    /// A participant drops an old intent without asking.
    DropOverdueIntent,
    /// A coordinator calls a transaction over that still waits for other journals.
    OverWhileOpen,
    /// A decision is sent before it is committed.
    ResolveBeforeCommit,
    /// A resolution applies to an intent with another vote.
    ResolveAnyIntent,
    /// A decision is sent only once.
    ForgetUnconfirmed,
    /// A new leader ignores the stored intents.
    ForgetIntents,
    /// A new leader ignores the stored decisions.
    ForgetDecisions,
    /// A transaction's version ignores those of the other journals.
    CommitBelowVotes,
    /// A transaction with locks waits for an older one.
    AlwaysWait,
    /// A transaction that only reads replies without asking whether its locks have stood.
    ReplyWithoutConfirming,
    /// A value that changes its journal leaves its pages behind.
    MoveOnlyRoot,
    /// The notices of a transaction do not keep their order with those of the other journals.
    NoticesOvertake,
    /// A count or a cut takes no lock in the other journals.
    CutWithoutLocks,
    /// The source of a move goes on serving the range, until it gets a hint.
    KeepGivenRange,
    /// An attempt runs in a journal that has given its key away.
    RunAwayFromHome,
    /// An attempt runs although an earlier owner of its key may have its receipt.
    AnchorSurvivesMove,
    /// A journal keeps the rows of a range that it has given away, and copies onto them.
    KeepLeftovers,
    /// A move commits without the changes since its last look at the feed.
    SkipLastChanges,
    /// Pages move under their old ids.
    KeepPageIds,
    /// A value that is renamed into a moving range comes without its pages.
    SkipRenamedPages,
    /// The copy of a row expires before its move has committed.
    ExpireStaged,
    /// The number of keys does not move with its range.
    ForgetTotals,
    /// A move commits while its target is locked for a count or a cut.
    MovePastCount,
    /// A new leader ignores the stored map.
    ForgetOwnership,
    /// Watchers see the copying and the removal of a range.
    StrayEvents,
    /// A feed goes on although some of its keys have moved.
    FeedSurvivesMove,
}

impl Mutant {
    /// The mutants of the lookahead, of lazy flushes and of splices.
    pub const OF_SHORTCUTS: &[Self] = &[
        Self::IgnoreSentRows,
        Self::LoadSentRows,
        Self::ReplyWithEarlierEntry,
        Self::AnswerUnsentBatch,
        Self::ReadEntriesEarly,
        Self::DropUnannounced,
        Self::ForgetDeletions,
        Self::SpliceFlushedPage,
        Self::SpliceReplayedPage,
        Self::FlushDuringSplices,
        Self::FeedShowsSplices,
    ];

    /// Those that need a size limit.
    pub const OF_CAPACITY: &[Self] = &[
        Self::CountAheadOfCensus,
        Self::ForgetCensusKey,
        Self::CensusQueuesNothing,
        Self::UncountedExpiry,
        Self::EvictByOldItem,
        Self::RevertPolicy,
    ];

    /// Those that need transactions across journals.
    pub const OF_RANGES: &[Self] = &[
        Self::ReadPastLock,
        Self::ScanPastLock,
        Self::WritePastLock,
        Self::ExpireLocked,
        Self::DropOverdueIntent,
        Self::OverWhileOpen,
        Self::ResolveBeforeCommit,
        Self::ResolveAnyIntent,
        Self::ForgetUnconfirmed,
        Self::ForgetIntents,
        Self::ForgetDecisions,
        Self::CommitBelowVotes,
        Self::AlwaysWait,
        Self::ReplyWithoutConfirming,
        Self::MoveOnlyRoot,
        Self::NoticesOvertake,
        Self::CutWithoutLocks,
    ];

    /// Those that need moves of ranges.
    pub const OF_MOVES: &[Self] = &[
        Self::KeepGivenRange,
        Self::RunAwayFromHome,
        Self::AnchorSurvivesMove,
        Self::KeepLeftovers,
        Self::SkipLastChanges,
        Self::KeepPageIds,
        Self::SkipRenamedPages,
        Self::ExpireStaged,
        Self::ForgetTotals,
        Self::MovePastCount,
        Self::ForgetOwnership,
        Self::StrayEvents,
        Self::FeedSurvivesMove,
    ];

    /// The mutants that show only after a rollback.
    pub const OF_HISTORIES: &[Self] = &[
        Self::MergeHistories,
        Self::AnyLink,
        Self::AnyStart,
        Self::AnyFloor,
        Self::StartNotReported,
    ];

    /// The mutants that show without a rollback or a slow disk.
    pub const ALL: &[Self] = &[
        Self::ReplyEarly,
        Self::OverwriteEntry,
        Self::SkipPosition,
        Self::NoTermCheck,
        Self::NoReplay,
        Self::ReplayUncommitted,
        Self::NoOpeningEntry,
        Self::KeepOrphanParts,
        Self::FlushUncommitted,
        Self::FlushDuringReplay,
        Self::SkipEqualRow,
        Self::HeadBeforeRows,
        Self::TrimBeforeHead,
        Self::EvictNewer,
        Self::EvictBeforeLocal,
        Self::EvictDuringScan,
        Self::ReuseSlotEarly,
        Self::BypassJournal,
        Self::KeepAbortedWrites,
        Self::DueBehindSweep,
        Self::ForgetReceipts,
        Self::IgnoreAnchor,
        Self::UnloggedRetry,
        Self::FeedUncommitted,
        Self::FeedSkipsGap,
        Self::WaitFromNow,
        Self::FlushUnannounced,
        Self::ForgetNotices,
        Self::KeepTurn,
        Self::LeakPages,
        Self::FreeOwnedPages,
        Self::ForwardWrite,
        Self::ReadBeforeCatchUp,
        Self::NoReserve,
        Self::NoElectionUnasked,
    ];
}
