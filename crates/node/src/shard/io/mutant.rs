//! Deliberate bugs in repair, for simulations.

/// A rule of repair that a simulation switches off, to prove that it notices.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairMutant {
    /// A source serves a fetch before its earlier appends are durable.
    FetchWithoutWait,
    /// A checkpoint or a leader reuses an earlier pull.
    OldTargetConfirms,
    /// A source forgets that its keyspaces were written before it started.
    IdleAfterStart,
    /// A cursor moves to a target that was taken after the pull.
    TargetAtEnd,
    /// A pull does not wait for the source's catalog.
    OldCatalog,
    /// A pull of the strong keyspaces moves the cursor.
    LeaderMovesCursor,
    /// Only two bits of a partition's sums are compared.
    ShortHashes,
    /// A pulled record is appended although it changes nothing.
    AppendUnchanged,
    /// A cursor moves when its pull begins.
    CursorBeforeRecords,
    /// A fetch that fails is not repeated.
    SkipFailedPage,
    /// A source need only be complete when the pull ends.
    CompleteAtEnd,
    /// A cursor holds beyond the end of its opening.
    NoCap,
    /// A cursor holds although the source does not know its opening.
    TrustUnknownOpening,
    /// A pull continues although its source has lost the target.
    TargetNotChecked,
    /// A cursor holds under a later replica set version.
    CursorOutlivesVersion,
    /// A stream resumes under a later replica set version.
    PositionOutlivesVersion,
    /// A stream starts from the cursor.
    StreamSinceCursor,
    /// A resumed stream moves its cursor to a new target.
    ResumeWithNewTarget,
    /// A replica that streams forgets its floor when it restarts.
    ResumeWithoutFloor,
    /// The cursor of a partition without writes does not move.
    IdleCursorsStale,
    /// Trees are neither rebuilt after a crash nor verified.
    NeverRebuild,
    /// A difference that persists is fetched only since the cursor.
    VerifyFromCursor,
    /// A pulled value below the floor is merged.
    MergeBelowFloor,
    /// Scans for garbage skip entries that have some.
    GarbageBoundRaised,
    /// Replicas that are behind answer reads at low levels alone.
    ReadsIgnoreBacklog,
    /// Each replica takes itself for its data centre's gateway.
    EachReplicaCrosses,
}

/// A rule of conversions, range reads or pools to switch off.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementMutant {
    /// Coordinators go on writing during a conversion.
    WritesWhileFrozen,
    /// The copy does not wait for counted hints.
    HintsNotDrained,
    /// The copy reads only its own replica.
    ReadOneReplica,
    /// Replicas accept copies below their floor after the switch.
    LateCopies,
    /// A copy goes to one replica, and leaves the others to repair.
    CopyToOneReplica,
    /// Writes resume before all members have switched.
    ThawEarly,
    /// A read in flight takes the new storage id, but stays in its partition.
    KeepPartition,
    /// The placement of a scan's cursor is not checked.
    OldCursor,
    /// Pages are merged beyond the end of the shortest.
    RangeIgnoresReach,
    /// A value counts although another replica may have skipped its tombstone.
    SkippedTombstonesIgnored,
    /// A gap stays whole when a value is written into it.
    WritesLeaveGaps,
    /// The copy of a strong keyspace does not wait for checkpoints.
    ProposalsNotSettled,
    /// A strong keyspace's versions and time do not continue from those before the switch.
    NoHandover,
    /// A node outside a keyspace's data centres coordinates its sloppy writes, and stores hints.
    AnyCentreStores,
    /// A relocation ends before the old copies and hints are deleted.
    OldCopiesIgnored,
    /// The replica set version of a message is not checked if its partition is unknown.
    UnknownPartitionUnchecked,
}
