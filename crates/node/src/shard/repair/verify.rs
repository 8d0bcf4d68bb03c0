//! Background verification, because neither cursors nor trees in memory see what happens to data on
//! the disk. A *pass* reads one partition from its files and rebuilds its trees beside the old
//! ones. Thorough pulls from all other replicas follow. After a crash, the same passes bring back
//! the trees that were not saved.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{StoreError, VerifyReport, millis};
use kvorum_merkle::Tree;
use kvorum_record::{HINTS_KEYSPACE, KeyRange, KeyspaceId, StoredKey};
use kvorum_ring::PartitionId;

use super::pull::Reason;
use super::refresh::Refresh;
use super::steps::{Permit, Shape, Subject, Turn, finish};
use super::sweep::Sweep;
use super::{Env, Outcome, RETRY_DELAY, Steps};
use crate::shard::operation::InFlight;
use crate::{Op, RepairMutant, ScanPage, ScanSince, ShardEffect};

/// The longest delay before a pass that was given up is tried again.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3600);
const MAX_DIVERGENCES: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Verification {
    pass: Option<Pass>,
    /// When to look for a partition that is due, after none was.
    not_before: Duration,
    /// The partitions that are being streamed, and so are not verified.
    streamed: BTreeSet<PartitionId>,
    /// When a partition may be read again, although it does not count as verified.
    retry_at: BTreeMap<PartitionId, Duration>,
    /// The partitions that have been read, and wait for their pulls.
    comparing: BTreeSet<PartitionId>,
    verified: u64,
    bytes: u64,
    report_at: Duration,
    reported: Option<VerifyReport>,
}

#[derive(Debug)]
struct Pass {
    partition: PartitionId,
    is_shared: bool,
    /// Whether it follows a crash, so that an empty tree is known to be recent.
    is_rebuild: bool,
    /// The remaining keyspaces. The last one is being read.
    left: Vec<KeyspaceId>,
    has_begun: bool,
    /// The last key read, in a keyspace that has no tree.
    after: Option<StoredKey>,
}

fn is_shared(env: &Env<'_>, partition: PartitionId) -> bool {
    env.store.trees().partitions().binary_search(&partition).is_ok()
}

/// A time far in the future counts too, since a wrong clock has set it.
fn is_due(env: &Env<'_>, partition: PartitionId, verified_ms: u64) -> bool {
    env.store.trees().deferred().contains(&partition)
        || env.cx.unix_ms().abs_diff(verified_ms) >= millis(env.cx.config().verify_interval)
}

/// The partitions of this shard, each with the time of its verification.
fn schedule(env: &Env<'_>) -> Vec<(PartitionId, u64)> {
    env.cx.held().filter_map(|id| Some((id, env.store.cursors().get(id)?.verified_ms))).collect()
}

impl Verification {
    /// Lets go of the partitions that have moved, are being streamed, or whose garbage has to be
    /// found now because the disk is almost full.
    pub(super) fn adopt(&mut self, env: &mut Env<'_>) {
        let to_fill =
            env.cx.view().layout.iter().flat_map(|layout| layout.to_fill(env.cx.me().node));
        self.streamed = to_fill.map(|(partition, _)| partition).collect();
        for partition in env.store.trees().deferred().clone() {
            let pass = self.pass.as_ref().filter(|pass| pass.partition == partition);
            if !env.cx.holds(partition)
                || self.streamed.contains(&partition)
                || is_shared(env, partition) != pass.is_none_or(|pass| pass.is_shared)
                || env.store.space().is_low()
            {
                env.store.trees_mut().release(partition);
            }
        }
        self.end_if_released(env);
    }

    fn end_if_released(&mut self, env: &mut Env<'_>) {
        let deferred = env.store.trees().deferred();
        if self.pass.as_ref().is_some_and(|pass| !deferred.contains(&pass.partition)) {
            self.end_pass(env, false);
        }
    }

    fn end_pass(&mut self, env: &mut Env<'_>, is_complete: bool) {
        let Some(Pass { partition, .. }) = self.pass.take() else { return };
        env.store.trees_mut().release(partition);
        if let Some((index, _)) = env.store.index_mut(partition) {
            index.end_refill(is_complete);
        }
        let interval = env.cx.config().verify_interval;
        let delay = if is_complete { interval } else { interval.min(MAX_RETRY_DELAY) };
        self.retry_at.insert(partition, env.cx.now().elapsed.saturating_add(delay));
    }

    /// Missing trees come first, above all where garbage waits for them. Then the oldest does.
    fn next_pass(&self, env: &mut Env<'_>) -> Option<Pass> {
        let trees = env.store.trees();
        let due = schedule(env).into_iter().filter(|(id, verified_ms)| {
            is_due(env, *id, *verified_ms)
                && !self.streamed.contains(id)
                && !trees.is_behind(*id)
                && !env.store.needs_marks(env.cx, *id)
                && self.retry_at.get(id).is_none_or(|at| *at <= env.cx.now().elapsed)
        });
        let (partition, _) = due.min_by_key(|(id, verified_ms)| {
            let is_flagged =
                env.store.partitions().get(*id).is_some_and(|state| state.index().is_unknown());
            (!trees.deferred().contains(id), !trees.is_wanted(*id), !is_flagged, *verified_ms)
        })?;
        let is_rebuild = trees.deferred().contains(&partition);
        let is_shared = is_shared(env, partition);
        env.store.trees_mut().defer(partition);
        if is_shared && let Some((index, _)) = env.store.index_mut(partition) {
            index.start_refill();
        }
        let left = env.cx.view().catalog.storage_ids().chain([HINTS_KEYSPACE]).collect();
        Some(Pass { partition, is_shared, is_rebuild, left, has_begun: false, after: None })
    }

    /// Starts the next step.
    pub(super) fn advance(
        &mut self,
        env: &mut Env<'_>,
        refresh: &mut Refresh,
        permit: Permit,
    ) -> Turn {
        let now = env.cx.now().elapsed;
        if env.cx.config().verify_rate == 0 || env.cx.omits_repair(RepairMutant::NeverRebuild) {
            return Turn::IDLE;
        }
        self.end_if_released(env);
        while self.not_before <= now || env.store.trees().is_urgent() {
            self.pass = self.pass.take().or_else(|| self.next_pass(env));
            let Some(pass) = &mut self.pass else {
                self.not_before = now.saturating_add(RETRY_DELAY);
                break;
            };
            let partition = pass.partition;
            let Some(keyspace) = pass.left.last().copied() else {
                self.end_pass(env, true);
                self.comparing.insert(partition);
                refresh.request(env, partition, Reason::Verify);
                continue;
            };
            if !env.state.allows_exclusive(partition) {
                return Turn::IDLE;
            }
            if keyspace == HINTS_KEYSPACE || !pass.is_shared {
                let after = pass.after.as_ref().map(StoredKey::key);
                let range = KeyRange::of_partition(keyspace, partition, &[], after.as_deref());
                let scrub = Scrub { partition, range };
                return permit.start(env, Subject::Partition(partition), Shape::Local, scrub);
            }
            let name = (keyspace, partition);
            let trees = env.store.trees_mut();
            let is_read = |tree: &Tree| pass.has_begun || pass.is_rebuild && tree.is_empty();
            if trees.tree(name).is_some_and(is_read) && !trees.is_reread(name)
                || env.cx.view().catalog.by_storage_id(keyspace).is_none()
            {
                pass.left.pop();
                pass.has_begun = false;
            } else if trees.is_unreadable(name) {
                self.end_pass(env, false);
            } else {
                if !core::mem::replace(&mut pass.has_begun, true) {
                    trees.reread(name);
                }
                return Sweep::verifying(name).start(env, permit);
            }
        }
        Turn::Wait(self.not_before)
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        let Some(bytes) = outcome.bytes() else { return self.end_pass(env, false) };
        self.bytes += bytes;
        if let (Outcome::Scrubbed(Some(page)), Some(pass)) = (outcome, &mut self.pass) {
            pass.after = page.resume_after;
            if pass.after.is_none() {
                pass.left.pop();
            }
        }
    }

    /// Records the verifications that have ended, and reports the state if it has changed.
    pub(super) fn report(&mut self, env: &mut Env<'_>, refresh: &Refresh) {
        if env.cx.now().elapsed < self.report_at {
            return;
        }
        self.report_at = env.cx.now().elapsed.saturating_add(RETRY_DELAY);
        for partition in self.comparing.extract_if(.., |id| refresh.is_verified(*id)) {
            if let Some(state) = env.store.cursors_mut().get_mut(partition) {
                state.verified_ms = env.cx.unix_ms();
                env.store.save_cursors(env.cx, partition);
                self.verified += 1;
            }
        }
        let schedule = schedule(env);
        let due = schedule.iter().filter(|(id, at)| {
            is_due(env, *id, *at) || self.comparing.contains(id) || env.store.trees().is_behind(*id)
        });
        let report = VerifyReport {
            shard: env.cx.me().shard,
            partitions: schedule.len() as u32,
            due: due.count() as u32,
            verified: self.verified,
            bytes: self.bytes,
            oldest: schedule.iter().copied().min_by_key(|(_, verified_ms)| *verified_ms),
            divergences: refresh.divergences().take(MAX_DIVERGENCES).cloned().collect(),
        };
        if self.reported.as_ref() != Some(&report) {
            self.reported = Some(report.clone());
            env.cx.emit(ShardEffect::VerifyReport(Box::new(report)));
        }
    }
}

/// Reads a page of a range that has no tree. The store reports any corruption itself.
#[derive(Debug)]
struct Scrub {
    partition: PartitionId,
    range: KeyRange,
}

impl InFlight<Steps> for Scrub {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let limit_bytes = env.state.bytes(self.partition);
        let scan = ScanSince { verify: true, ..ScanSince::new(self.range.clone(), 0, limit_bytes) };
        env.cx.emit(scan.effect(op, Duration::MAX));
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        finish(env, Subject::Partition(self.partition), Outcome::Scrubbed(page.ok()));
    }
}
