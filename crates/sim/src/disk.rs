//! A host's disk: the store, its WAL queue, and the state files. It determines which data survives
//! a crash. The caller decides when writes complete.

use core::mem;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kvorum_checkpoint::Marks;
use kvorum_cluster::{Cluster, StoreError};
use kvorum_control::PeerCeilings;
use kvorum_control::{ControlInput, SavedState};
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Batch, Durability};
use kvorum_node::LogSeq;
use kvorum_record::{DirectoryId, KeyRange, Record, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use crate::config::SimConfig;
use crate::config::sabotage::Sabotage;
use crate::environment::event::HostIndex;
use crate::gc::marks::{marks_key, stored_marks};
use crate::random::Random;

mod expiry;
pub(crate) mod store;

use store::{CrashKind, Store, is_hint};

/// The WAL sync interval when not every commit is synced.
const SYNC_EVERY: Duration = Duration::from_millis(500);

pub(crate) struct Disk {
    /// The boot counter. This and the next five fields are the state that a process reads at
    /// startup.
    pub(crate) boot: u64,
    pub(crate) state: SavedState,
    pub(crate) ceiling: Timestamp,
    pub(crate) peer_ceilings: PeerCeilings,
    pub(crate) in_doubt: Option<Arc<str>>,
    pub(crate) is_blank: bool,
    pub(crate) directory: DirectoryId,
    /// The data loss that the node has not yet resynced.
    data_loss: Option<DataLoss>,
    /// The store id that the node expects, and (`marker`) the one found in the store, if any.
    store_id: u64,
    marker: Option<u64>,
    pub(crate) store: Store,
    log: Log,
    files: VecDeque<File>,
    sabotage: Option<Sabotage>,
    syncs_late: bool,
    synced_at: Duration,
    stored: u64,
    /// Erased keys that [`Sabotage::RemovalLate`] will erase again.
    erased: BTreeSet<StoredKey>,
    /// The numbers of active faults that make the disk slow and full.
    slow: u32,
    full: u32,
    /// Whether saving the cluster state fails, while other writes succeed.
    pub(crate) state_saves_fail: bool,
    backups: BTreeMap<u32, Backup>,
    /// The clock high-water mark from which the latest process that stored hints started.
    pub(crate) hinted_from: Option<Timestamp>,
}

/// Why a disk is missing writes that its node acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataLoss {
    /// The disk was lost, and its node knows that.
    Lost,
    /// The disk was restored from an old backup, which its node may not detect.
    Restored,
}

/// A copy of a disk.
struct Backup {
    boot: u64,
    state: SavedState,
    ceiling: Timestamp,
    peer_ceilings: PeerCeilings,
    in_doubt: Option<Arc<str>>,
    is_blank: bool,
    directory: DirectoryId,
    store_id: u64,
    marker: Option<u64>,
    medium: SimDisk,
}

/// The WAL queue, shared by all shards of a process.
#[derive(Debug, Default)]
struct Log {
    /// The last sequence number that each shard appended.
    appended: Vec<LogSeq>,
    /// Appends in arrival order. The first `flushing` are being written.
    pending: VecDeque<Append>,
    flushing: usize,
    /// Whether a write failed, after which the WAL accepts no more.
    failed: bool,
}

#[derive(Debug)]
struct Append {
    shard: usize,
    seq: LogSeq,
    key: StoredKey,
    /// `None` erases the stored record.
    record: Option<Record>,
}

/// A pending write of a state file.
#[derive(Debug)]
pub(crate) enum File {
    State { version: u64, state: SavedState },
    Ceiling(Timestamp, PeerCeilings),
    Identity { boot: u64, in_doubt: Option<Arc<str>>, is_blank: bool, directory: DirectoryId },
}

/// The outcome of saving a state file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SaveOutcome {
    Done,
    Failed,
    /// The file was replaced, but the save is reported as failed.
    DoneButReportedFailed,
}

impl Log {
    fn new(shards: usize) -> Self {
        Self { appended: vec![LogSeq(0); shards], ..Self::default() }
    }
}

impl Disk {
    pub(crate) fn new(directory: DirectoryId, config: &SimConfig, host: HostIndex) -> Self {
        Self {
            boot: 0,
            state: SavedState::default(),
            ceiling: Timestamp::MIN,
            peer_ceilings: PeerCeilings::new(),
            in_doubt: None,
            is_blank: false,
            directory,
            data_loss: None,
            store_id: 0,
            marker: None,
            store: Store::new(config, host),
            log: Log::new(usize::from(config.shards)),
            files: VecDeque::new(),
            sabotage: config.sabotage,
            syncs_late: config.syncs_late,
            synced_at: Duration::ZERO,
            stored: 0,
            erased: BTreeSet::new(),
            slow: 0,
            full: 0,
            state_saves_fail: false,
            backups: BTreeMap::new(),
            hinted_from: None,
        }
    }

    /// Counts a process start and checks that the store belongs to this node, as the real server
    /// does. A new store gets `new_id`. Returns whether this puts the node into recovery.
    pub(crate) fn begin_boot(&mut self, new_id: u64) -> bool {
        self.boot += 1;
        if self.sabotage == Some(Sabotage::VotesForgotten) {
            self.state.votes = None;
        }
        if self.sabotage == Some(Sabotage::PeerMarksForgotten) {
            self.peer_ceilings.clear();
        }
        if self.marker == Some(self.store_id) {
            return false;
        }
        (self.store_id, self.marker) = (new_id, Some(new_id));
        let starts_recovery = self.has_layout() && self.in_doubt.is_none();
        if starts_recovery {
            self.in_doubt = Some("its store is gone".into());
        }
        starts_recovery
    }

    fn has_layout(&self) -> bool {
        self.state.cluster.as_ref().is_some_and(|cluster| cluster.layout.is_some())
    }

    /// The last cluster state for which the node saved a vote.
    pub(crate) fn accepted(&self) -> Option<&Arc<Cluster>> {
        self.state.votes.as_ref()?.acceptor().accepted().map(|(_, state)| state)
    }

    /// The data loss that the node has not yet resynced.
    pub(crate) fn data_loss(&self) -> Option<DataLoss> {
        self.data_loss
    }

    /// Queues a record for the WAL, or an erasure if `record` is `None`.
    pub(crate) fn append(
        &mut self,
        shard: usize,
        seq: LogSeq,
        key: StoredKey,
        record: Option<Record>,
    ) {
        let log = &mut self.log;
        assert!(!log.failed, "a shard must not append to a WAL that it knows has failed");
        assert_eq!(
            seq.0,
            log.appended[shard].0 + 1,
            "a shard's sequence numbers must be consecutive"
        );
        log.appended[shard] = seq;
        log.pending.push_back(Append { shard, seq, key, record });
    }

    pub(crate) fn has_queued_appends(&self) -> bool {
        !self.log.pending.is_empty()
    }

    /// Starts a group commit of all queued appends. Returns whether one was started.
    pub(crate) fn begin_flush(&mut self) -> bool {
        let log = &mut self.log;
        let starts_flush = log.flushing == 0 && !log.pending.is_empty() && !log.failed;
        if starts_flush {
            log.flushing = log.pending.len();
        }
        starts_flush
    }

    /// Completes the group commit, making it durable and visible to reads. Returns the durable
    /// sequence number of each shard in the group.
    ///
    /// # Errors
    /// If the WAL write failed. The group's fate is then unknown until the next process recovers
    /// the WAL.
    pub(crate) fn end_flush(
        &mut self,
        now: Duration,
    ) -> Result<BTreeMap<usize, LogSeq>, StoreError> {
        if self.log.failed {
            return Ok(BTreeMap::new()); // The process already knows of the failure.
        }
        let group = mem::take(&mut self.log.flushing);
        assert!(group > 0, "a group commit must be in progress");
        let batches = self.batches(group);
        let syncs_late = self.syncs_late || self.sabotage == Some(Sabotage::DurableTooEarly);
        let is_synced = !syncs_late || now - self.synced_at >= SYNC_EVERY;
        let written = self
            .store
            .write(batches, if is_synced { Durability::Always } else { Durability::Never });
        self.note_failure(written)?;
        if is_synced {
            self.synced_at = now;
        }
        Ok(self.log.pending.drain(..group).map(|Append { shard, seq, .. }| (shard, seq)).collect())
    }

    /// Runs one step of the engine's background work. Returns whether there was any.
    ///
    /// # Errors
    /// If the step failed, which also fails the WAL.
    pub(crate) fn work(&mut self) -> Result<bool, StoreError> {
        if self.log.failed {
            return Ok(false);
        }
        let worked = self.store.work();
        self.note_failure(worked)
    }

    fn note_failure<T: Default>(&mut self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        if result.is_err() && self.sabotage == Some(Sabotage::FailureHidden) {
            return Ok(T::default());
        }
        self.log.failed |= result.is_err();
        result
    }

    /// Groups the oldest `count` appends into batches, one per run of appends from the same shard.
    fn batches(&mut self, count: usize) -> Vec<Batch> {
        let (mut batches, mut last) = (Vec::new(), None);
        for Append { shard, key, record, .. } in self.log.pending.iter().take(count) {
            self.stored += 1;
            let is_forgotten = match self.sabotage {
                Some(Sabotage::ForgottenRecords) => self.stored.is_multiple_of(10),
                Some(Sabotage::HintsForgotten) => is_hint(key),
                Some(Sabotage::RemovalLate) if record.is_some() => self.erased.remove(key),
                _ => false,
            };
            if is_forgotten {
                continue;
            }
            if last.replace(*shard) != Some(*shard) {
                batches.push(Batch::new());
            }
            let batch = batches.last_mut().expect("each shard starts a batch");
            let put = match record {
                Some(record) => batch.put(key.as_bytes(), record.as_bytes()),
                None => batch.delete(key.as_bytes()),
            };
            put.expect("simulated entries are within the engine's size limits");
        }
        batches
    }

    /// Deletes the records of a range, bypassing the WAL's queue.
    pub(crate) fn drop_range(&mut self, range: &KeyRange) -> Result<(), StoreError> {
        if self.sabotage == Some(Sabotage::RemovalLate) {
            let stored = self.store.scan(range, u32::MAX)?;
            self.erased.extend(stored.rows.into_iter().map(|(key, _)| key));
        }
        self.store.drop_range(range)
    }

    /// The newest appended record of a key, durable or not.
    pub(crate) fn newest(&mut self, key: &StoredKey) -> Option<Record> {
        let pending = self.log.pending.iter().rev().find(|append| append.key == *key);
        pending.map_or_else(|| self.store.load(key).ok().flatten(), |append| append.record.clone())
    }

    /// A partition's durable checkpoint marks. The store must be open.
    pub(crate) fn marks(&mut self, partition: PartitionId) -> Marks {
        stored_marks(self.store.load(&marks_key(partition)).ok().flatten())
    }

    /// The keys of records that will never be durable, because the log has failed.
    pub(crate) fn failed_writes(&self) -> impl Iterator<Item = &StoredKey> {
        let failed = self.log.pending.iter().take_while(|_| self.log.failed);
        failed.filter(|append| append.record.is_some()).map(|append| &append.key)
    }

    /// Queues a state file. Returns whether the queue was empty, so that the write starts now.
    pub(crate) fn begin_file(&mut self, file: File) -> bool {
        self.files.push_back(file);
        self.files.len() == 1
    }

    /// Completes the oldest pending state file. Returns the resulting input, and whether another
    /// file is queued.
    pub(crate) fn end_file(&mut self, outcome: SaveOutcome) -> (ControlInput, bool) {
        let file = self.files.pop_front().expect("a state file must be pending");
        let version = if let File::State { version, .. } = &file { Some(*version) } else { None };
        let error = "disk I/O failed".to_owned();
        let failed = match &file {
            File::Identity { .. } => ControlInput::IdentitySaved(Err(error)),
            File::State { .. } | File::Ceiling(..) => ControlInput::SaveFailed { version, error },
        };
        let input = match outcome {
            _ if self.state_saves_fail && version.is_some() => failed,
            SaveOutcome::Done => self.replace(file),
            SaveOutcome::Failed => failed,
            SaveOutcome::DoneButReportedFailed => {
                self.replace(file);
                failed
            }
        };
        (input, !self.files.is_empty())
    }

    fn replace(&mut self, file: File) -> ControlInput {
        match file {
            File::State { version, state } => {
                self.state = state;
                ControlInput::Saved { version }
            }
            File::Ceiling(ceiling, peers) => {
                (self.ceiling, self.peer_ceilings) = (ceiling, peers);
                ControlInput::CeilingSaved(ceiling)
            }
            File::Identity { boot, in_doubt, is_blank, directory } => {
                self.is_blank = is_blank;
                (self.boot, self.in_doubt) = (self.boot.max(boot), in_doubt);
                self.directory = directory;
                ControlInput::IdentitySaved(Ok(()))
            }
        }
    }

    /// Records that the node has finished its resync.
    pub(crate) fn mark_resynced(&mut self) {
        self.data_loss = None;
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.slow > 0
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full > 0
    }

    pub(crate) fn set_slow(&mut self, slow: bool) {
        self.slow = if slow { self.slow + 1 } else { self.slow.saturating_sub(1) };
    }

    pub(crate) fn set_full(&mut self, full: bool) {
        self.full = if full { self.full + 1 } else { self.full.saturating_sub(1) };
        self.store.set_full(self.is_full());
    }

    /// Clears all disk faults.
    pub(crate) fn clear_faults(&mut self) {
        (self.slow, self.full, self.state_saves_fail) = (0, 0, false);
        self.store.set_full(false);
        self.store.cancel_failures();
    }

    /// Erases all data while no process runs. Identity and layout are stored elsewhere and survive.
    pub(crate) fn lose(&mut self) {
        self.ceiling = Timestamp::MIN;
        self.peer_ceilings.clear();
        self.marker = None;
        self.store.lose();
        if self.has_layout() {
            // A node without a layout held no replicas.
            self.data_loss = Some(DataLoss::Lost);
            self.is_blank = self.sabotage != Some(Sabotage::BlankHidden);
        }
    }

    /// Cuts synced writes off the WAL while no process runs. Returns whether it had any.
    pub(crate) fn lose_log_tail(&mut self) -> bool {
        let is_cut = self.has_layout() && self.store.cut_log().is_some();
        if is_cut {
            self.data_loss.get_or_insert(DataLoss::Lost);
        }
        is_cut
    }

    /// Makes the next process recover, as if the store were another node's.
    pub(crate) fn distrust_store(&mut self) {
        self.marker = None;
    }

    /// Erases the whole data directory, including the cluster state. The new directory gets the id
    /// `name`.
    pub(crate) fn lose_directory(&mut self, name: DirectoryId) {
        self.lose();
        self.state = SavedState::default();
        // The node starts as the replacement of a lost one.
        self.in_doubt = Some("its directory is gone".into());
        self.directory = name;
    }

    /// Takes a crash-consistent backup: all durable data, and the unsynced data that a power loss
    /// would leave.
    pub(crate) fn back_up(&mut self, id: u32) {
        let Self { boot, ceiling, is_blank, directory, store_id, marker, .. } = *self;
        let (state, in_doubt) = (self.state.clone(), self.in_doubt.clone());
        let medium = self.store.copy();
        let backup = Backup {
            boot,
            state,
            ceiling,
            peer_ceilings: self.peer_ceilings.clone(),
            in_doubt,
            is_blank,
            directory,
            store_id,
            marker,
            medium,
        };
        self.backups.insert(id, backup);
    }

    /// Whether the clock's high-water mark has risen since a backup, which reveals its restore.
    pub(crate) fn has_outlived(&self, id: u32) -> bool {
        self.backups.get(&id).is_some_and(|backup| backup.ceiling < self.ceiling)
    }

    /// Restores a backup while no process runs.
    pub(crate) fn restore(&mut self, id: u32) {
        let Backup {
            boot,
            state,
            ceiling,
            peer_ceilings,
            in_doubt,
            is_blank,
            directory,
            store_id,
            marker,
            medium,
        } = self.backups.remove(&id).expect("the backup must exist");
        (self.boot, self.state, self.ceiling) = (boot, state, ceiling);
        (self.in_doubt, self.directory) = (in_doubt, directory);
        (self.peer_ceilings, self.is_blank) = (peer_ceilings, is_blank);
        (self.store_id, self.marker) = (store_id, marker);
        self.store.restore(medium);
        self.data_loss = Some(DataLoss::Restored);
    }

    /// Stores all queued appends and the states of the shards, unless the disk fails.
    /// [`crash`](Self::crash) must follow.
    pub(crate) fn close(&mut self, states: &[Vec<u8>]) {
        let batches = self.batches(self.log.pending.len());
        self.log.flushing = 0;
        if self.store.close(batches, states).is_ok() {
            self.log.pending.clear();
        }
    }

    /// Simulates a crash. The group commit in progress may reach the disk fully or partly, and so
    /// may the state file being written. Returns the number of appends that were not yet durable.
    pub(crate) fn crash(&mut self, death: CrashKind, random: &mut Random) -> u64 {
        let in_flight = self.batches(self.log.flushing);
        self.store.die(death, in_flight);
        if self.sabotage == Some(Sabotage::WipedAtRestart) {
            self.store.lose();
        }
        if self.syncs_late && death == CrashKind::PowerLost && self.has_layout() {
            self.in_doubt.get_or_insert_with(|| "its machine went down".into());
            self.data_loss.get_or_insert(DataLoss::Lost);
        }
        if let Some(file) = mem::take(&mut self.files).pop_front()
            && random.permille(500)
        {
            self.replace(file);
        }
        let shards = self.log.appended.len();
        mem::replace(&mut self.log, Log::new(shards)).pending.len() as u64
    }
}

#[cfg(test)]
mod tests;
