//! Sabotages: bugs injected one at a time, to prove that the checkers detect them. They live in the
//! simulated I/O layer, which falsifies the inputs of unmodified state machines, so they cannot
//! affect a real node.

use clap::ValueEnum;

/// A bug injected into the simulated I/O layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Sabotage {
    /// WAL appends are reported durable, and become readable, before they are synced. A power loss
    /// discards them.
    DurableTooEarly,
    /// A restarted process reuses its predecessor's actor id, so one actor spans several
    /// incarnations.
    SameActor,
    /// A replica sees no stored record when merging another coordinator's write, and overwrites it.
    Overwrite,
    /// Writes are downgraded to consistency level `one`.
    AckAfterOne,
    /// Each write acknowledgement is delivered twice, once under another node's id to defeat
    /// deduplication.
    CountTwice,
    /// The network duplicates forwarded requests, which real streams never do. A request is then
    /// coordinated twice, and an old value returns under a new dot.
    RepeatForwards,
    /// Every restart wipes the node's data, undetected and more often than the quorums tolerate.
    WipedAtRestart,
    /// WAL failures are hidden, and the failed writes are reported durable.
    FailureHidden,
    /// The store drops every tenth record, but reports it durable.
    ForgottenRecords,
    /// The disk acknowledges WAL syncs without performing them.
    UnsyncedLog,
    /// A node that is recovering from data loss still serves reads.
    DoubtIgnored,
    /// Peers' clock readings are replaced with the receiver's own, so no node detects that its
    /// clock is wrong.
    ClockUnchecked,
    /// Nodes do not learn that their peers are recovering from data loss.
    DoubtHidden,
    /// Consensus votes are reported saved before they are.
    VotesUnsaved,
    /// A restarted node forgets its consensus votes, and keeps voting.
    VotesForgotten,
    /// The store drops hints, but reports them durable.
    HintsForgotten,
    /// Anti-entropy comparisons always report that the replicas are in sync.
    ComparisonFaked,
    /// Read repair writes are dropped, but acknowledged to the coordinator.
    RepairSkipped,
    /// A resync is reported complete as soon as it starts.
    PullSkipped,
    /// Requests are downgraded to sloppy quorums.
    StrictIgnored,
    /// Write ids are stripped, so each retry becomes a new write.
    AttemptsForgotten,
    /// Every retry claims that the receiving process got the first attempt, so each node may start
    /// the write again.
    RetriesBegun,
    /// Each process takes the ids of others for its own, so each node may start a write again.
    IssuersFaked,
    /// Nodes use the default limits instead of the tight ones that are checked.
    Unlimited,
    /// A pending replica is hidden from all nodes but itself.
    NewcomersHidden,
    /// Timeouts restart when a message arrives, ignoring its time in transit.
    DeadlinesStretched,
    /// Replicas treat every request as if it used their own version of the replica set.
    RowsIgnored,
    /// Reads use a majority of the intact replicas instead of a majority of all replicas.
    SurvivorsCounted,
    /// Resyncs receive no data from the first three nodes.
    SourcesSkipped,
    /// The cleanup of a partition that moved away is repeated after it moves back, erasing new
    /// data.
    RemovalLate,
    /// Requests are downgraded to consistency level `local_quorum`.
    LevelsLocal,
    /// A node that has lost its whole store reports only that it may have lost some writes.
    BlankHidden,
    /// A restarted process does not read the clock high-water marks of its peers from its disk.
    PeerMarksForgotten,
    /// A batch's response also acknowledges the requests that it lists as exceptions.
    ExceptionsAcknowledged,
    /// A read that is announced as a snapshot shows later appends.
    SnapshotsFaked,
    /// A scan since a sequence number returns no records.
    ChangesHidden,
    /// A relay acknowledges a proposal for its whole data centre, and then loses it.
    RelayVouches,
    /// Replica sets keep their first version when their order changes.
    OrderUnversioned,
    /// A backfill also replaces the records that were written since the stream listed its keys.
    BackfillOverwrites,
    /// After a crash, the changes since the savepoint are not found.
    ReplaySkipped,
    /// Coordinators never find a response overdue, and so never leave a late node.
    LateNodesAwaited,
    /// Reads need all replicas.
    AllReplicasAwaited,
    /// Shards get no view while a member is down, so they neither stream nor purge.
    ViewsWithheld,
    /// `health` leaves out the members that have missed writes.
    BehindIgnored,
    /// A write is acknowledged with the wall clock's time, even below the stored version.
    StampedByWallClock,
    /// Replicas that are behind answer reads at low levels alone.
    ReadsIgnoreBacklog,
    /// Each replica fetches its missed writes from another data centre itself.
    EachReplicaCrosses,
    /// A truncation waits for the quorums of all pools, not only for its keyspace's.
    AllPoolsAwaited,
    /// A reused pool takes its new keyspace's writes on the replicas that it had while it was free.
    PoolKeepsReplicas,
}

impl Sabotage {
    /// Whether it forges or edits the frames of single requests, so that nodes must not batch them.
    pub(crate) fn needs_single_frames(self) -> bool {
        matches!(self, Self::CountTwice | Self::RepairSkipped | Self::RowsIgnored)
    }

    /// Whether the check of saved Merkle trees is meant to detect it. Other sabotages break the
    /// store on purpose and have their own checkers, so their runs take no savepoints.
    pub(crate) fn needs_savepoints(self) -> bool {
        matches!(self, Self::BackfillOverwrites | Self::ReplaySkipped)
    }

    /// The name on the command line.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }
}
