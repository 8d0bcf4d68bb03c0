//! *Mutants*: deliberate bugs that a test can switch on, to prove that its checks would notice
//! them.

/// A deliberate violation of one safety rule. Each variant describes the wrong behaviour. The
/// journal implements most of them, and its caller the others.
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
    /// A batch without writes replies without having a quorum confirm the term.
    NoTermCheck,
    /// A new leader does not apply the changes in the unflushed entries.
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
    /// A flush omits the delete of a row that was written since the last flush, as if the row had
    /// never been stored.
    SkipEqualRow,
    /// The head is written before the rows.
    HeadBeforeRows,
    /// Entries are deleted before their head is committed.
    TrimBeforeHead,
    /// The end of a flush also drops from memory the later changes to the rows that it has written.
    EvictNewer,
    /// Flushed rows leave memory before the leader's own replica has them.
    EvictBeforeLocal,
    /// A scan misses the rows that are flushed, and leave memory, while it is in flight.
    EvictDuringScan,
    /// A flush writes a row into a gap, and later scans still skip that gap.
    KeepFilledGap,
    /// An entry's register is used again before a head records its delete.
    ReuseSlotEarly,
    /// A range read returns the stored rows without the unflushed changes.
    BypassJournal,
    /// The writes of an evaluation that returns a miss take effect, although it runs again.
    KeepAbortedWrites,
    /// A row's item in the expiry index is put before the sweep's position, where no sweep finds
    /// it.
    DueBehindSweep,
    /// A new leader ignores the receipts in the entries.
    ForgetReceipts,
    /// An attempt runs although the receipt of an earlier attempt may have been forgotten.
    IgnoreAnchor,
    /// A retry that changes nothing leaves no receipt.
    UnloggedRetry,
    /// A watcher gets the uncommitted changes of the batch in flight.
    FeedUncommitted,
    /// An expired cursor continues with the oldest change in memory.
    FeedSkipsGap,
    /// A transaction's cursor points to the end of its batch, so a watch from there misses the
    /// batch's later changes.
    WaitFromNow,
    /// A flush does not wait for the announcements of its commits.
    FlushUnannounced,
    /// A new leader does not announce the unflushed commits again.
    ForgetNotices,
    /// The read epoch never changes, so an evaluator reuses reads that other transactions have made
    /// stale.
    KeepTurn,
    /// A snapshot misses the commits since the last flush began.
    SnapshotLacksCommits,
    /// The pages of a replaced or deleted row are not freed.
    LeakPages,
    /// The pages of a deleted row are freed although another row now owns them, as after a rename.
    FreeOwnedPages,
    /// The caller continues its writes under a later term.
    ForwardWrite,
    /// The caller reads its own replica before that has caught up.
    ReadBeforeCatchUp,
    /// The replicas refuse all entries once their disks are almost full, even those of deletes.
    NoReserve,
    /// The caller opens a journal only for a request, so the rows of an idle one never expire.
    NoElectionUnasked,
    /// Each write of a flush is small and waits for the leader's own disk, and even reads wait
    /// while memory is full.
    StepsAwaitOwnDisk,
    /// All stamps agree, so copies from different histories are merged.
    MergeHistories,
    /// A copy agrees with a chain that lacks the link of the last leader that wrote to the copy.
    AnyLink,
    /// A copy agrees with a chain in which a later leader started below the copy's committed
    /// position.
    AnyStart,
    /// A copy agrees with a chain that has links which it lacks, with ballots below its floor.
    AnyFloor,
    /// A new leader's writes report only the flushed position to the replicas' stamps, and not the
    /// last position that it has recovered.
    StartNotReported,
    /// The next batch does not read the writes of the one in flight.
    IgnoreSentRows,
    /// A load includes rows that the entry in flight changes.
    LoadSentRows,
    /// The replies of the next batch leave with those of the one in flight.
    ReplyWithEarlierEntry,
    /// When the term ends, the open batch gets its replies although it was never sent.
    AnswerUnsentBatch,
    /// An unflushed entry is read before the leader's own replica has it.
    ReadEntriesEarly,
    /// A commit leaves memory before its notices are handed to the caller.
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
    /// A stale item of the queue evicts its key, even if the key is no longer evictable.
    EvictByOldItem,
    /// A leader with outdated settings replaces the stored eviction policy with its older one.
    RevertPolicy,
    /// A read ignores the lock of a transaction that may have committed.
    ReadPastLock,
    /// A scan or a count ignores the lock of a transaction that may have committed.
    ScanPastLock,
    /// A write ignores locks.
    WritePastLock,
    /// A locked row expires, or is evicted.
    ExpireLocked,
    /// A participant drops an old intent without asking.
    DropOverdueIntent,
    /// A coordinator reports a transaction as over while it still waits for other journals.
    OverWhileOpen,
    /// A decision is sent before it is committed.
    ResolveBeforeCommit,
    /// A resolution is applied to any intent of its coordinator, even one with another vote.
    ResolveAnyIntent,
    /// A resolution is not sent again if its participant does not confirm it.
    ForgetUnconfirmed,
    /// A new leader ignores the stored intents.
    ForgetIntents,
    /// A new leader ignores the stored decisions.
    ForgetDecisions,
    /// A transaction's version may be below those that its participants have already issued.
    CommitBelowVotes,
    /// A transaction that holds locks waits for an older one, which can deadlock.
    AlwaysWait,
    /// A request that waits for a younger transaction does not wound it, which can deadlock.
    NoWounds,
    /// A coordinator does not pass a wound on to the journals where its requests are queued.
    WoundStaysAtCoordinator,
    /// A transaction uses the keys that a participant has skipped, as if they were locked.
    UseSkippedKeys,
    /// A count without locks ignores the transactions that may have committed.
    CountPastWriters,
    /// A transaction that only reads replies without asking whether its shared locks were still
    /// held.
    ReplyWithoutConfirming,
    /// A large value that is renamed to a key of another journal arrives there without its pages.
    MoveOnlyRoot,
    /// Notices about a key do not wait for the earlier ones that another journal has yet to
    /// deliver.
    NoticesOvertake,
    /// A count of all keys, or a cut (the positions of all journals at one instant), takes no lock
    /// in the other journals.
    CutWithoutLocks,
    /// The source of a move goes on serving the range after the handover, until it gets a newer
    /// map.
    KeepGivenRange,
    /// A request runs in a journal that no longer owns its home key.
    RunAwayFromHome,
    /// An attempt runs although an earlier owner of its key may have its receipt.
    AnchorSurvivesMove,
    /// A journal keeps the rows of a range that it has given away. If the range returns, the copy
    /// is stored on top of those old rows.
    KeepLeftovers,
    /// A handover commits without the source's changes between the last read of its feed and the
    /// lock.
    SkipLastChanges,
    /// Moved pages keep their ids, under which the target may still be freeing older pages.
    KeepPageIds,
    /// A value that is renamed into a moving range comes without its pages.
    SkipRenamedPages,
    /// The target of a move expires its copy of a row before the handover.
    ExpireStaged,
    /// A handover does not transfer the range's key count and size from the source to the target.
    ForgetTotals,
    /// A handover commits while a count of all keys, or a cut, has locked its target.
    MovePastCount,
    /// The cancellation of a move is not stored, so a new leader goes on with the move.
    ForgetCancellation,
    /// A new leader ignores the stored map.
    ForgetOwnership,
    /// Watchers get events for the rows that a move copies or cleans up.
    StrayEvents,
    /// A feed goes on although some of its keys have moved.
    FeedSurvivesMove,
    /// A journal believes a newer map about its own ranges, although its log lacks those moves.
    TrustMaps,
    /// A journal does not check the statements of other journals against its tallies.
    IgnoreStatements,
    /// A move goes on although its source has lost changes that the copy has.
    CopyAcrossRollback,
    /// A statement expects the participant to have resolutions that it has not confirmed.
    ExpectUnconfirmed,
    /// A new leader ignores the stored tallies.
    ForgetTallies,
    /// A follower reads the changes of a range at its new owner before the last ones at the old.
    FollowAheadOfSource,
    /// A follower joins a journal at the move that it has just met, although it has yet to meet an
    /// earlier one to that journal.
    JoinFeedLate,
    /// A new leader does not know its journal's recent moves.
    ForgetMoves,
    /// A move carries only the last few deletes of its range.
    CopyWithoutDeletes,
    /// A move does not tell its target when the rows were last read.
    CopyWithoutUses,
    /// Eviction takes any unused key at the front of the queue, however young.
    EvictYoungKeys,
    /// A new leader does not load the uses of keys that its predecessors have saved.
    ForgetUses,
    /// A batch leaves before all changes of its large transaction are recorded.
    SendUnrecordedBatch,
    /// A journal that is closed while it applies a commit replies that its requests have not run.
    DenyUnappliedCommit,
    /// A participant appends a part of a resolution although it is a repeat, or follows a gap.
    AppendAnyPart,
    /// The response to any part of a resolution counts as the confirmation of the whole.
    PartConfirmsResolution,
    /// A transaction adopts the copy of a large value although the original has changed since.
    AdoptStaleCopy,
    /// A transaction adopts the copy of a large value without checking that it still exists.
    AdoptExpiredCopy,
    /// The copy of a large value expires although a transaction has locked its key.
    FreeLockedCopy,
    /// A journal stores a part of a copy although it lacks an earlier one.
    CopyWithGap,
    /// A late part of a copy creates its hidden row again.
    LatePartRevivesCopy,
}

impl Mutant {
    /// The mutants that show only if commits exceed [a slice](crate::Config::slice_rows).
    pub const OF_SLICES: &[Self] = &[Self::SendUnrecordedBatch, Self::DenyUnappliedCommit];

    /// The mutants of three optimisations: evaluating a batch while the previous one is in flight,
    /// lazy flushes, and splices.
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

    /// The mutants that show only with a size limit.
    pub const OF_CAPACITY: &[Self] = &[
        Self::CountAheadOfCensus,
        Self::ForgetCensusKey,
        Self::CensusQueuesNothing,
        Self::UncountedExpiry,
        Self::EvictByOldItem,
        Self::RevertPolicy,
    ];

    /// The mutants that show only with transactions across journals.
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

    /// The mutants that show only with
    /// [`Conditions::peers_are_current`](crate::Conditions::peers_are_current).
    pub const OF_QUEUES: &[Self] =
        &[Self::NoWounds, Self::WoundStaysAtCoordinator, Self::UseSkippedKeys];

    /// The mutants that show only with transactions across journals that exceed an entry.
    pub const OF_PARTS: &[Self] = &[
        Self::AppendAnyPart,
        Self::PartConfirmsResolution,
        Self::AdoptStaleCopy,
        Self::AdoptExpiredCopy,
        Self::FreeLockedCopy,
        Self::CopyWithGap,
        Self::LatePartRevivesCopy,
    ];

    /// The mutants that show only with moves of ranges.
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
        Self::FollowAheadOfSource,
        Self::JoinFeedLate,
        Self::ForgetMoves,
    ];

    /// The mutants that miss a loss after a rollback of some of the journals that share their keys.
    pub const OF_MISSED_LOSSES: &[Self] =
        &[Self::TrustMaps, Self::IgnoreStatements, Self::CopyAcrossRollback];

    /// The mutants that report such a loss without any rollback.
    pub const OF_FALSE_LOSSES: &[Self] = &[Self::ExpectUnconfirmed, Self::ForgetTallies];

    /// The mutants that show only after a rollback.
    pub const OF_HISTORIES: &[Self] = &[
        Self::MergeHistories,
        Self::AnyLink,
        Self::AnyStart,
        Self::AnyFloor,
        Self::StartNotReported,
    ];

    /// The basic mutants, which show without a rollback, a slow disk or any optional feature.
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
        Self::KeepFilledGap,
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
