//! Counts rare situations, so that a test can find a run that reaches the one it was written for.
//! Observing draws no random numbers and changes no trace.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{Layout, View};
use kvorum_journal::CommitStats;
use kvorum_node::{ClientOperation, ClientRequest, Op, ShardEffect, ShardInput, Situations};
use kvorum_record::StoredKey;
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use crate::disk::Disk;
use crate::disk::store::is_hint;
use crate::environment::packet::Packet;

/// How often a run reached each of some rare situations; see [`Outcome::coverage`].
///
/// [`Outcome::coverage`]: crate::Outcome::coverage
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Processes that stored hints after starting from the same clock high-water mark as an earlier
    /// process of their node that also stored hints.
    pub hints_under_reused_ceiling: u64,
    /// Reads coordinated by a replica whose log had failed before a write of the key was durable.
    pub reads_of_failed_writes: u64,
    /// Partitions that a node lost while its repair request for them was unanswered.
    pub partitions_lost_during_repair: u64,
    /// Data losses that were not injected because a node's removal was proposed but undecided.
    pub losses_skipped_for_pending_removal: u64,
    /// Disk losses that were not injected because no other disk had the new cluster's state.
    pub losses_skipped_for_only_state: u64,
    /// Layouts in which one partition had to move in more than one data centre.
    pub moves_in_several_centres: u64,
    /// Loads of a key that started in response to the completion of another load of that key.
    pub chained_loads: u64,
    /// Expired values that the compaction filter replaced with tombstones.
    pub expired_values_compacted: u64,
    /// Tombstones and expired values that complete replicas purged.
    pub versions_purged: u64,
    /// Values that recovering or pending replicas removed because their sources did not have them.
    pub values_mirrored_away: u64,
    /// Writes, hints and read repairs that arrived at or below the replica's floor.
    pub writes_below_floor: u64,
    /// Those that arrived above the floor, but during a checkpoint that covers them.
    pub writes_in_closed_period: u64,
    /// Imports that reached a fallback below its fence, in a record with a sibling above it.
    pub late_imports_beside_siblings: u64,
    /// Crashes and disk losses that were triggered by a checkpoint message.
    pub crashes_in_checkpoints: u64,
    /// Records that kept their garbage after healing, because they had recent retry ids.
    pub garbage_kept_for_retries: u64,
    /// Records that were purged after their retry ids had expired.
    pub retry_ids_purged: u64,
    /// Range deletes of partitions that had moved away.
    pub range_deletes: u64,
    /// Acknowledged increments in a strong keyspace.
    pub increments: u64,
    /// Conditional writes that were applied.
    pub conditions_met: u64,
    /// Conditional writes that were not.
    pub conditions_unmet: u64,
    /// Reads of keys of a strong keyspace that were part of a scan.
    pub keys_scanned: u64,
    /// Truncations of a strong keyspace that were decided.
    pub truncations: u64,
    /// Raises of a strong keyspace's version floor that were reported as complete.
    pub version_floors: u64,
    /// Transactions over several keys that were acknowledged.
    pub transfers: u64,
    /// Those that a watcher has checked.
    pub transfers_watched: u64,
    /// Expiry events that were checked in a feed.
    pub expiries_watched: u64,
    /// Deliveries of broadcasts and announcements.
    pub messages: u64,
    /// Announcements from before a loss that arrived with a gap, or late.
    pub outdated_messages_out_of_order: u64,
    /// Writes that were sent through a relay, or by one.
    pub relayed: u64,
    /// Redis transactions and scripts whose writes were acknowledged.
    pub redis_writes: u64,
    /// Redis transactions that did not run, because a watched key had changed.
    pub broken_watches: u64,
    /// Records that streams have stored without the log.
    pub backfilled: u64,
    /// Those that the engine has left out, because their key was written or deleted.
    pub left_out_of_backfills: u64,
    /// Changes that were replayed into saved trees after a crash.
    pub replayed: u64,
    /// Watches whose cursor had expired.
    pub expired_feeds: u64,
    /// Snapshots that were assembled from pages and the feed.
    pub backups: u64,
    /// With placement `range`, the transactions that have crossed journals, also reads.
    pub commits_across_journals: u64,
    /// How often a request has waited for the lock of such a transaction.
    pub lock_waits: u64,
    /// How often such a transaction has aborted, and run again.
    pub transaction_restarts: u64,
    /// The ranges that have changed their journal.
    pub range_moves: u64,
    /// The journals that the split policy has left without a range.
    pub journals_merged: u64,
    /// Cuts through all journals at which the accounts were checked.
    pub cuts: u64,
    /// Keys that a cache has evicted before the faults ended.
    pub evictions: u64,
    /// Switches of a strong keyspace to another placement.
    pub strong_conversions: u64,
    /// Retries that clients sent with an anchor.
    pub anchored_retries: u64,
    /// Messages that were held back, or crossed a wide-area link.
    pub delayed_messages: u64,
    /// Reads and writes that waited for a hung or very slow disk.
    pub stalled_io: u64,
    /// WALs that lost their tail.
    pub lost_log_tails: u64,
    /// 1 if a clock was wrong by hours.
    pub wrong_clocks: u64,
    /// 1 if a rolling upgrade switched the cluster to the newest peer protocol during the faults.
    pub protocol_switches: u64,
    /// In the scenarios `hung-disk`, `slow-leader-disk` and `wide-area`, the time from the start of
    /// the fault to the deadline of the last update that failed at an intact node.
    pub outage_ms: u64,
    /// Reports of a journal's copy as disputed or set aside.
    pub(crate) history_alarms: u64,
    /// Copies that were set aside at the end of a run with rollbacks.
    pub abandoned_copies: u64,
    /// Those of them whose values were brought back.
    pub adopted_copies: u64,
    /// Rollbacks of journals with ranges after which an operator had to accept a loss.
    pub reported_losses: u64,
    /// Those after which the journals have recovered a range by themselves.
    pub recovered_losses: u64,
    /// For how long agreed truncations waited for a quorum of replicas.
    pub truncation_wait_ms: u64,
    /// Batches of which the receiver rejected some requests on arrival, but not all.
    pub batches_partly_rejected: u64,
    /// Batches of several requests whose sender and receiver disagreed on a replica set.
    pub batches_across_layouts: u64,
    /// Batches of several requests that the network dropped.
    pub batches_lost: u64,
    /// Batches of several requests that the network duplicated.
    pub batches_repeated: u64,
    /// Batches that went to several shards of their receiver.
    pub batches_split: u64,
    /// Requests to confirm a leader's term for reads.
    pub term_confirmations: u64,
    /// Writes that were appended while the record that they replace was still being read.
    pub writes_ahead_of_reads: u64,
    /// Checks of a valid repair cursor against the stores of both replicas.
    pub cursors_checked: u64,
    /// Pages that were scanned since a sequence number above 0.
    pub scans_since: u64,
    /// The bytes that those scans and verification examined.
    pub bytes_examined: u64,
    /// Processes that started with the state saved at a clean stop.
    pub saved_states_loaded: u64,
    /// Completed verifications of a partition.
    pub verifications: u64,
    /// Pages of a descending range that followed a cursor.
    pub reverse_pages_resumed: u64,
    /// Live records that a conversion put below the floor of their new replica.
    pub copies_below_floor: u64,
    /// Changes of the clients' replicas that have copied the keyspace into a pool.
    pub alters_by_conversion: u64,
    /// Changes of the clients' replicas that have moved ranges into a pool.
    pub alters_by_range_moves: u64,
    /// Changes of the clients' replicas that have moved the replicas of a pool.
    pub alters_by_replica_moves: u64,
    /// Changes of any of these kinds that have ended before the faults did.
    pub alters_ended_under_faults: u64,
    /// In a saturated run, how often a shard got a wave of the flood.
    pub waves: u64,
    /// How often it then rejected a read as overload, and had its background work at the minimum.
    pub saturating_waves: u64,
    /// Bulk writes that reached another node, which had to queue them again.
    pub forwarded_bulk_writes: u64,
    /// What only the shards themselves can tell.
    #[doc(hidden)]
    pub situations: Situations,
}

/// The state that one process needs to recognise those situations.
#[derive(Default)]
pub(crate) struct Observer {
    /// The clock high-water mark at the start of the process, until it stores its first hint.
    ceiling: Option<Timestamp>,
    /// The latest repair request for each partition, by shard, until it is answered.
    repairs: BTreeMap<PartitionId, (usize, Op)>,
    /// The keys being loaded, by shard and operation.
    loads: BTreeMap<(usize, Op), StoredKey>,
    /// The key whose load is the current input.
    loaded: Option<StoredKey>,
    /// The key whose snapshot read the current input announces.
    loading: Option<StoredKey>,
    /// The verifications that each shard has reported.
    verified: BTreeMap<usize, u64>,
    /// What each shard has last reported of its transactions across journals.
    commits: BTreeMap<usize, CommitStats>,
    /// The number of requests rejected since the last packet arrived.
    pub(crate) rejections: usize,
}

impl Observer {
    pub(crate) fn new(ceiling: Timestamp) -> Self {
        Self { ceiling: Some(ceiling), ..Self::default() }
    }

    /// Observes an input before a shard with this view handles it.
    pub(crate) fn input(
        &mut self,
        shard: usize,
        input: &ShardInput,
        view: &View,
        disk: &Disk,
        coverage: &mut Coverage,
    ) {
        self.loaded = None;
        self.loading = None;
        match input {
            ShardInput::Client { request, .. } => {
                coverage.reads_of_failed_writes += u64::from(reads_failed(request, view, disk));
            }
            ShardInput::Peer { message, .. } if !message.is_request() => {
                self.repairs.retain(|_, request| *request != (shard, message.op()));
            }
            ShardInput::View(new) => self.repairs.retain(|partition, (owner, _)| {
                let is_lost = *owner == shard && !is_replica(new, *partition);
                coverage.partitions_lost_during_repair += u64::from(is_lost);
                !is_lost
            }),
            ShardInput::LoadingSnapshot { op } => {
                self.loading = self.loads.get(&(shard, *op)).cloned();
            }
            ShardInput::Loaded { op, .. } => self.loaded = self.loads.remove(&(shard, *op)),
            _ => {}
        }
    }

    /// Observes a request of anti-entropy or streaming.
    pub(crate) fn pull(&mut self, shard: usize, partition: PartitionId, op: Op) {
        self.repairs.insert(partition, (shard, op));
    }

    /// Observes a packet after this number of shards have handled it.
    pub(crate) fn received(
        &self,
        packet: &Packet,
        shards: usize,
        view: &View,
        coverage: &mut Coverage,
    ) {
        if packet.has_several_requests() {
            let parts = &packet.parts;
            coverage.batches_partly_rejected +=
                u64::from((1..parts.len()).contains(&self.rejections));
            coverage.batches_across_layouts +=
                u64::from(parts.iter().any(|part| part.crosses_layouts(view)));
            coverage.batches_split += u64::from(shards > 1);
        }
    }

    /// Observes a shard's totals, which start again with each process.
    pub(crate) fn commits(&mut self, shard: usize, totals: CommitStats, coverage: &mut Coverage) {
        let before = self.commits.insert(shard, totals).unwrap_or_default();
        coverage.commits_across_journals += totals.committed - before.committed;
        coverage.range_moves += totals.moves - before.moves;
        coverage.lock_waits += totals.waits - before.waits;
        coverage.transaction_restarts += totals.restarts - before.restarts;
    }

    /// Ends the effects of the current input.
    pub(crate) fn end_turn(&mut self) {
        self.loaded = None;
    }

    /// Observes an effect of a shard.
    pub(crate) fn effect(
        &mut self,
        shard: usize,
        effect: &ShardEffect,
        disk: &mut Disk,
        coverage: &mut Coverage,
    ) {
        match effect {
            ShardEffect::Append { key, .. } if is_hint(key) => {
                if let Some(ceiling) = self.ceiling.take() {
                    let is_reused = disk.hinted_from.replace(ceiling) == Some(ceiling);
                    coverage.hints_under_reused_ceiling += u64::from(is_reused);
                }
            }
            ShardEffect::Append { key, .. } => {
                coverage.writes_ahead_of_reads += u64::from(self.loading.as_ref() == Some(key));
            }
            ShardEffect::VerifyReport(report) => {
                let before = self.verified.insert(shard, report.verified).unwrap_or(0);
                coverage.verifications += report.verified - before;
            }
            ShardEffect::Load { op, key, .. } => {
                coverage.chained_loads += u64::from(self.loaded.as_ref() == Some(key));
                self.loads.insert((shard, *op), key.clone());
            }
            _ => {}
        }
    }
}

/// Whether some partition has to gain or lose replicas in more than one data centre.
pub(crate) fn moves_in_several_centres(layout: &Layout) -> bool {
    layout.all_partitions().any(|partition| {
        let holders: BTreeSet<u16> = layout.holders(partition).into_iter().collect();
        let wanted: BTreeSet<u16> = layout.wanted(partition).iter().copied().collect();
        let moving = holders.symmetric_difference(&wanted);
        let centres: BTreeSet<&str> =
            moving.map(|node| &*layout.members()[usize::from(*node)].dc).collect();
        centres.len() > 1
    })
}

pub(crate) fn is_replica(view: &View, partition: PartitionId) -> bool {
    view.layout.is_some() && view.replicas(partition).any(|replica| replica.id == view.me)
}

/// Whether a request reads a key whose write has failed on this replica.
pub(crate) fn reads_failed(request: &ClientRequest, view: &View, disk: &Disk) -> bool {
    let ClientOperation::Get { key, .. } = &request.operation else { return false };
    disk.failed_writes().any(|failed| {
        let partition = failed.partition();
        *failed == StoredKey::new(request.keyspace, partition, key)
            && is_replica(view, partition)
            && !view.is_silent(partition)
    })
}
