//! Hinted handoff: this node stores the writes that replicas missed until it can deliver them
//! (Dynamo, section 4.6). `kvorum-hints` decides which hints to accept, when and in which order to
//! send them, and when to drop them. This module stores, loads and sends them.
//!
//! A hint consists of two rows in an internal keyspace. The *content* row is keyed by target and
//! key, and holds the record. Later writes merge into it, so a key written a thousand times is
//! still one hint. The *order* row is keyed by target and sequence number, and holds the key, so
//! that a scan finds the oldest hints first. The order row is written first and erased last, so a
//! crash never leaves a content row without it.
//!
//! ```text
//! order row:    0 | target (8) | seq (8)                    -> kind, size, stored key
//! content row:  1 (counted) or 2 (best-effort) | target (8) | keyspace (4) | key  -> record
//! ```

mod delivery;
mod fallback;
mod format;
mod lookup;
mod recovery;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_hints::{self as hints, Hints, Input as HintInput, Kind, Seq, Taken};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::common::Next;
use super::gc::rules::Change;
use super::in_flight::Pending;
use super::repair::Outcome;
use super::replica::TOO_OLD;
use super::store::log::AfterDurable;
use super::store::overlay::{Merged, Waiter};
use super::store::{Before, Newest};
use super::{Common, Report};
use crate::data::record;
use crate::{FailureKind, GcMutant, KeyspaceId, NodeId, Record, StoredKey};

pub(super) use delivery::{Delivery, HintPage};
pub(super) use fallback::FallbackRead;
use format::{content_key, growth, order_key, order_row, weight};
pub(super) use lookup::HintLookup;
pub(super) use recovery::HintRecovery;

/// The internal keyspace that stores hints. The catalog never assigns this id.
pub const HINTS_KEYSPACE: KeyspaceId = KeyspaceId(0);

/// Interval between reports of the hint queues while they change.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between repeated reports while hints exist, in case a report is lost.
const REPEAT_REPORT_INTERVAL: Duration = Duration::from_secs(5);
const TOO_MANY: &str = "its hint storage is full";

/// A summary of the hints stored for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HintQueue {
    /// The node that these hints are for.
    pub target: NodeId,
    /// Number of hints.
    pub count: u64,
    /// Total size of the hints.
    pub bytes: u64,
    /// Number of hints that counted towards a write quorum. These are never dropped.
    pub owed: u64,
    /// When the oldest hint was stored, in milliseconds since the Unix epoch.
    pub oldest_unix_ms: u64,
}

/// The hints of a shard.
#[derive(Debug)]
pub(super) struct HintStore {
    hints: Hints<NodeId, PartitionId>,
    /// Cached `hints.next_timeout()`, which is needed on every turn and would scan all targets.
    next: Option<Duration>,
    bytes: u64,
    /// Net growth of hints in this process, beyond their initially counted size. Negative if they
    /// have shrunk.
    grown: i64,
    /// Limit for best-effort hints, which leaves capacity for counted ones.
    best_effort_bytes: u64,
    /// Lower bound for the time-based sequence numbers, so that they exceed those of the previous
    /// process.
    floor_ms: u64,
    /// Partitions whose hints from an earlier process have yet to be counted; `None` until recovery
    /// starts.
    recovering: Option<Vec<PartitionId>>,
    /// Number of those partitions with no read attempt yet. Delivery waits for zero: hints are read
    /// in sequence order, and after a clock jump new ones may sort before old ones.
    untried: usize,
    /// When to retry the partitions that could not be read.
    recover_at: Option<Duration>,
    /// Hints already accepted or counted in partitions that are still being recovered.
    taken: BTreeSet<(PartitionId, NodeId, Seq)>,
    /// The liveness of each target, as last passed to `hints`.
    up: BTreeMap<NodeId, bool>,
    is_reported: bool,
    reported_at: Duration,
}

/// A write that a replica missed.
#[derive(Debug)]
pub(super) struct Missed {
    pub(super) target: NodeId,
    pub(super) key: StoredKey,
    pub(super) record: Record,
    /// The timestamp of the new version, if the write is a client's.
    pub(super) minted: Option<Timestamp>,
    pub(super) kind: Kind,
    /// The party to notify once the hint is durable.
    pub(super) then: Merged,
}

impl HintStore {
    pub(super) fn new(config: hints::Config, floor: Timestamp) -> Self {
        Self {
            bytes: config.bytes,
            grown: 0,
            best_effort_bytes: config.bytes / 4 * 3,
            hints: Hints::new(config),
            next: None,
            floor_ms: floor.millis(),
            recovering: None,
            untried: usize::MAX,
            recover_at: None,
            taken: BTreeSet::new(),
            up: BTreeMap::new(),
            is_reported: true,
            reported_at: Duration::ZERO,
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Duration> {
        self.next_report_at().into_iter().chain(self.recover_at).chain(self.next).min()
    }

    /// When the next report of the hint queues is due.
    fn next_report_at(&self) -> Option<Duration> {
        match self.is_reported {
            true if self.hints.is_empty() => None,
            true => Some(self.reported_at.saturating_add(REPEAT_REPORT_INTERVAL)),
            false => Some(self.reported_at.saturating_add(REPORT_INTERVAL)),
        }
    }

    pub(super) fn on_timeout(&mut self, common: &mut Common) {
        let now = common.now;
        self.recover_again(common);
        if self.next.is_some_and(|at| at <= now.elapsed) {
            let mut wanted = Vec::new();
            self.hints.handle_timeout(now.elapsed, common.unix_ms(), &mut wanted);
            self.next = self.hints.next_timeout();
            self.execute(common, wanted);
        }
        if self.next_report_at().is_some_and(|at| at <= now.elapsed) {
            (self.is_reported, self.reported_at) = (true, now.elapsed);
            common.report(Report::Hints { shard: common.me.shard, queues: self.queues() });
        }
    }

    /// Whether this shard holds a counted hint, or has not finished looking for them.
    pub(super) fn may_owe(&self) -> bool {
        self.recovering.as_ref().is_none_or(|left| !left.is_empty())
            || self.hints.summaries().any(|summary| summary.owed > 0)
    }

    /// The hint queue of each target.
    fn queues(&self) -> Vec<HintQueue> {
        let queue = |summary: hints::Summary<NodeId>| HintQueue {
            target: summary.target,
            count: summary.count,
            bytes: summary.bytes,
            owed: summary.owed,
            oldest_unix_ms: summary.oldest.map_or(0, Seq::unix_ms),
        };
        self.hints.summaries().map(queue).collect()
    }

    /// Updates the liveness of the targets. A node that has left the layout counts as up, because
    /// its hints go to the current replicas.
    pub(super) fn adopt_view(&mut self, common: &mut Common) {
        let Some(layout) = common.view.layout.clone() else { return };
        let is_gone = |id: &NodeId| layout.index_of(*id).is_none() || layout.is_removed(*id);
        let targets: BTreeSet<NodeId> = self.hints.summaries().map(|it| it.target).collect();
        let members = common.view.members.keys().copied().filter(|id| *id != common.me.node);
        let targets = targets.into_iter().chain(members).collect::<BTreeSet<_>>();
        let is_up = |id: &NodeId| self.untried == 0 && (common.view.is_up(*id) || is_gone(id));
        let known: Vec<_> = targets.iter().map(|id| (*id, is_up(id))).collect();
        for (id, is_up) in known {
            if self.up.insert(id, is_up) != Some(is_up) {
                let input = if is_up { HintInput::Up(id) } else { HintInput::Down(id) };
                self.handle(common, input);
            }
        }
    }

    /// Passes an event to the hint state machine and executes its effects.
    pub(super) fn handle(&mut self, common: &mut Common, input: HintInput<NodeId, PartitionId>) {
        let mut wanted = Vec::new();
        self.hints.handle(common.now.elapsed, common.unix_ms(), input, &mut wanted);
        self.changed();
        self.execute(common, wanted);
    }

    /// Total size of the hints, in bytes.
    fn size(&self) -> u64 {
        self.hints.bytes().saturating_add_signed(self.grown)
    }

    /// Accounts for an erased hint that had grown by `grown` bytes.
    pub(super) fn on_erased(
        &mut self,
        common: &mut Common,
        (target, partition, seq): (NodeId, PartitionId, Seq),
        grown: i64,
    ) {
        // The growth may have happened in an earlier process.
        let lower_bound = if grown > 0 { self.grown.min(0) } else { i64::MIN };
        self.grown = (self.grown - grown).max(lower_bound);
        self.handle(common, HintInput::Delivered { target, partition, seq });
        if self.hints.bytes() == 0 {
            self.grown = 0;
        }
    }

    fn execute(&mut self, common: &mut Common, wanted: Vec<hints::Effect<NodeId, PartitionId>>) {
        for effect in wanted {
            common.spawn(match effect {
                hints::Effect::Read { target, partition, after, limit } => {
                    Pending::HintPage(HintPage::new(target, partition, after, limit))
                }
                hints::Effect::Send { target, partition, seq } => {
                    Pending::Delivery(Delivery::new(common, (target, partition, seq), false))
                }
                hints::Effect::Drop { target, partition, seq } => {
                    Pending::Delivery(Delivery::new(common, (target, partition, seq), true))
                }
            });
        }
        self.report_dropped(common);
    }

    /// Stores a hint for a replica that missed a write.
    pub(super) fn keep(&mut self, common: &mut Common, missed: Missed) {
        if let Some(error) = common.log.failure() {
            let why = error.to_string();
            return reject_request(common, missed.then, &why);
        }
        if let Some(why) = common.write_backpressure(&missed.record) {
            return reject_missed(common, &missed, why);
        }
        let content = content_key(missed.target, missed.kind, &missed.key);
        let (key, record) = (missed.key.detached(), missed.record.detached());
        let missed = Missed { key, record, ..missed };
        match common.overlay.newest(&content) {
            Some((kept, seq)) => {
                let kept = (kept.cloned(), Some(seq));
                self.keep_merged(common, &content, missed, kept);
            }
            None => {
                common.newest_or_wait(&content, || Waiter::Hint(missed), true);
            }
        }
    }

    /// Stores the hint, once the key's existing hint (`kept`) has been loaded.
    pub(super) fn keep_merged(
        &mut self,
        common: &mut Common,
        content: &StoredKey,
        missed: Missed,
        kept: Newest,
    ) {
        let Missed { target, key, record, minted, kind, then } = &missed;
        let (target, partition, kind) = (*target, key.partition(), *kind);
        // A checkpoint could close the write's time before this hint is delivered.
        if matches!(then, Merged::Reply(_))
            && common.is_fenced(record, *minted)
            && !common.gc.omits(GcMutant::FallbackNotFenced)
        {
            return reject_request(common, *then, TOO_OLD);
        }
        let bytes = weight(content, record);
        let more = match &kept.0 {
            Some(kept) => {
                let merged = record::merge(Some(kept.clone()), Some(record.clone()));
                merged.map_or(0, |merged| growth(content, &merged, weight(content, kept)))
            }
            None => i64::from(bytes),
        };
        let max_bytes = if kind == Kind::Spare { self.best_effort_bytes } else { self.bytes };
        if more > 0 && self.size().saturating_add_signed(more) > max_bytes {
            return reject_missed(common, &missed, TOO_MANY);
        }
        if kept.0.is_some() {
            self.grown += more;
        } else {
            let unix_ms = common.now.unix_ms.max(self.floor_ms);
            let taken = self.hints.take(unix_ms, target, partition, bytes, kind);
            let Taken::New(seq) = taken else {
                self.report_dropped(common);
                return reject_request(common, *then, TOO_MANY);
            };
            // Recovery of this partition will find the new hint and must not count it twice.
            if self.recovering.as_ref().is_none_or(|left| left.contains(&partition)) {
                self.taken.insert((partition, target, seq));
            }
            let order = order_key(target, partition, seq);
            let row = order_row(kind, bytes, key);
            common.append(&order, Before::default(), &row, AfterDurable::Nothing);
        }
        self.changed();
        common.apply(kept, content, Change::Write(missed.record), missed.then);
    }

    /// Reports dropped and rejected hints, whose writes only anti-entropy can now restore.
    fn report_dropped(&mut self, common: &mut Common) {
        for (target, partition) in self.hints.take_dirty() {
            missed(common, target, partition);
        }
    }

    fn changed(&mut self) {
        self.next = self.hints.next_timeout();
        self.is_reported = false;
    }
}

/// Rejects a hint. For a counted hint, the coordinator then tries another fallback.
pub(super) fn reject_missed(common: &mut Common, missed: &Missed, why: &str) {
    if missed.kind == Kind::Spare {
        self::missed(common, missed.target, missed.key.partition());
    }
    reject_request(common, missed.then, why);
}

/// Reports a write that no hint will deliver, and schedules repair of its partition.
fn missed(common: &mut Common, target: NodeId, partition: PartitionId) {
    common.report(Report::HintDropped { target, partition });
    common.then(Next::Repair(Outcome::Wanted(target, partition)));
}

fn reject_request(common: &mut Common, then: Merged, why: &str) {
    if let Merged::Reply(requester) = then {
        common.reject_request(requester, FailureKind::Rejected, why);
    }
}
