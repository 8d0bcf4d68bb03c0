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

use core::convert::Infallible;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvorum_background::Wait;
use kvorum_cluster::{GcMutant, HintQueue, Report, StoreError};
use kvorum_hints::{self as hints, Hints, Input as HintInput, Kind, Seq, Taken};
use kvorum_record::{NodeId, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use crate::shard::context::Context;
use crate::shard::context::background::Step;
use crate::shard::operation::{Layer, LayerEnv};
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Missed, Waiter};
use crate::shard::store::rules::Change;
use crate::shard::store::write::{Before, TOO_OLD};
use crate::shard::store::{Newest, StoreEvent, backlog};
use crate::{FailureKind, Page, RequestError, Work};
use delivery::{Delivery, HintPage};
use format::{content_key, growth, order_key, order_row, weight};

pub(crate) use fallback::FallbackRead;
pub(crate) use lookup::HintLookup;

/// Interval between reports of the hint queues while they change.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between repeated reports while hints exist, in case a report is lost.
const REPEAT_REPORT_INTERVAL: Duration = Duration::from_secs(5);
const TOO_MANY: &str = "its hint storage is full";

pub(crate) type Env<'a> = LayerEnv<'a, Handoff>;

/// The layer of the operations that read and deliver hints.
#[derive(Debug, Default)]
pub(crate) struct Handoff;

impl Layer for Handoff {
    type Child = Infallible;
    type Event = HintEvent;
}

#[derive(Debug)]
pub(crate) enum HintEvent {
    Input(HintInput<NodeId, PartitionId>),
    /// A page of an earlier process's hints has been read.
    Recovered(Result<Page, StoreError>),
}

/// The hints of a shard.
#[derive(Debug)]
pub(crate) struct HintStore {
    hints: Hints<NodeId, PartitionId>,
    /// Cached `hints.next_timeout()`, which is needed on every turn and would scan all targets.
    next: Option<Duration>,
    /// The deliveries that wait for a slot, each with whether it drops its hint. `hints` bounds
    /// their number.
    waiting: VecDeque<((NodeId, PartitionId, Seq), bool)>,
    /// One slot for each delivery in flight.
    steps: VecDeque<Step>,
    /// When the rate allows the next delivery.
    resume_at: Option<Duration>,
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

impl HintStore {
    pub(crate) fn new(config: hints::Config, floor: Timestamp) -> Self {
        Self {
            bytes: config.bytes,
            grown: 0,
            best_effort_bytes: config.bytes / 4 * 3,
            // The scheduler of background work applies the rate.
            hints: Hints::new(hints::Config { bytes_per_second: u64::MAX, ..config }),
            next: None,
            waiting: VecDeque::new(),
            steps: VecDeque::new(),
            resume_at: None,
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

    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        [self.next_report_at(), self.recover_at, self.next, self.resume_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// When the next report of the hint queues is due.
    fn next_report_at(&self) -> Option<Duration> {
        match self.is_reported {
            true if self.hints.is_empty() => None,
            true => Some(self.reported_at.saturating_add(REPEAT_REPORT_INTERVAL)),
            false => Some(self.reported_at.saturating_add(REPORT_INTERVAL)),
        }
    }

    pub(crate) fn on_timeout(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now();
        self.recover_again(env);
        if self.resume_at.take_if(|at| *at <= now.elapsed).is_some() {
            self.start_deliveries(env);
        }
        if self.next.is_some_and(|at| at <= now.elapsed) {
            let mut wanted = Vec::new();
            self.hints.handle_timeout(now.elapsed, env.cx.unix_ms(), &mut wanted);
            self.next = self.hints.next_timeout();
            self.execute(env, wanted);
        }
        if self.next_report_at().is_some_and(|at| at <= now.elapsed) {
            (self.is_reported, self.reported_at) = (true, now.elapsed);
            env.cx.report(Report::Hints { shard: env.cx.me().shard, queues: self.queues() });
        }
    }

    /// Whether this shard holds a counted hint, or has not finished looking for them.
    pub(crate) fn may_owe(&self) -> bool {
        self.recovering.as_ref().is_none_or(|left| !left.is_empty())
            || self.hints.summaries().any(|summary| summary.owed > 0)
    }

    /// The partitions in which this shard may have hints; `None` while it is looking for them.
    pub(crate) fn partitions(&self) -> Option<impl Iterator<Item = PartitionId>> {
        self.recovering.as_ref().filter(|left| left.is_empty())?;
        Some(self.hints.partitions().copied())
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
    pub(crate) fn adopt_view(&mut self, env: &mut Env<'_>) {
        let Some(layout) = env.cx.view().layout.clone() else { return };
        let is_gone = |id: &NodeId| layout.index_of(*id).is_none() || layout.is_removed(*id);
        let targets: BTreeSet<NodeId> = self.hints.summaries().map(|it| it.target).collect();
        let members = env.cx.view().members.keys().copied().filter(|id| *id != env.cx.me().node);
        let targets = targets.into_iter().chain(members).collect::<BTreeSet<_>>();
        let is_up = |id: &NodeId| self.untried == 0 && (env.cx.view().is_up(*id) || is_gone(id));
        let known: Vec<_> = targets.iter().map(|id| (*id, is_up(id))).collect();
        for (id, is_up) in known {
            if self.up.insert(id, is_up) != Some(is_up) {
                let input = if is_up { HintInput::Up(id) } else { HintInput::Down(id) };
                self.handle(env, input);
            }
        }
    }

    /// Passes an event to the hint state machine and executes its effects.
    pub(crate) fn handle(&mut self, env: &mut Env<'_>, input: HintInput<NodeId, PartitionId>) {
        // Each delivery ends with one of these.
        if let HintInput::Delivered { .. } | HintInput::Changed { .. } | HintInput::Failed { .. } =
            input
            && let Some(step) = self.steps.pop_front()
        {
            env.cx.finish_step(step, 0);
        }
        let mut wanted = Vec::new();
        self.hints.handle(env.cx.now().elapsed, env.cx.unix_ms(), input, &mut wanted);
        self.changed();
        self.execute(env, wanted);
    }

    /// Total size of the hints, in bytes.
    fn size(&self) -> u64 {
        self.hints.bytes().saturating_add_signed(self.grown)
    }

    /// Accounts for an erased hint that had grown by `grown` bytes.
    pub(crate) fn on_erased(
        &mut self,
        env: &mut Env<'_>,
        (target, partition, seq): (NodeId, PartitionId, Seq),
        grown: i64,
    ) {
        // The growth may have happened in an earlier process.
        let lower_bound = if grown > 0 { self.grown.min(0) } else { i64::MIN };
        self.grown = (self.grown - grown).max(lower_bound);
        self.handle(env, HintInput::Delivered { target, partition, seq });
        if self.hints.bytes() == 0 {
            self.grown = 0;
        }
    }

    fn execute(&mut self, env: &mut Env<'_>, wanted: Vec<hints::Effect<NodeId, PartitionId>>) {
        for effect in wanted {
            match effect {
                hints::Effect::Read { target, partition, after, limit } => {
                    env.spawn(HintPage::new(target, partition, after, limit));
                }
                hints::Effect::Send { target, partition, seq } => {
                    self.waiting.push_back(((target, partition, seq), false));
                }
                hints::Effect::Drop { target, partition, seq } => {
                    self.waiting.push_back(((target, partition, seq), true));
                }
            }
        }
        self.start_deliveries(env);
        self.report_dropped(env);
    }

    /// Starts the waiting deliveries that there are slots for.
    fn start_deliveries(&mut self, env: &mut Env<'_>) {
        while let Some(&(hint, drops)) = self.waiting.front() {
            if let Err(wait) = env.cx.room(Work::Hints) {
                self.resume_at = if let Wait::Until(time) = wait { Some(time) } else { None };
                return;
            }
            self.waiting.pop_front();
            self.steps.push_back(env.cx.start_step(Work::Hints, 1));
            env.spawn(Delivery::new(env.cx, hint, drops));
        }
    }

    /// Stores a hint for a replica that missed a write.
    pub(crate) fn keep(&mut self, env: &mut Env<'_>, missed: Missed) {
        if let Some(error) = env.store.log().failure() {
            let why = error.to_string();
            return reject_request(env.cx, missed.then, &why);
        }
        // A write may outlast the change that has excluded this node's data centre. Repair then
        // brings it to the replica.
        if !env.cx.may_store(missed.key.partition()) {
            let why = "this node is outside the keyspace's data centres";
            return reject_missed(env, &missed, RequestError::new(FailureKind::Rejected, why));
        }
        if let Some(why) = env.store.write_backpressure(env.cx, &missed.record) {
            return reject_missed(env, &missed, why);
        }
        let content = content_key(missed.target, missed.kind, &missed.key);
        let (key, record) = (missed.key.detached(), missed.record.detached());
        let missed = Missed { key, record, ..missed };
        match env.store.overlay().newest(&content) {
            Some((kept, seq)) => {
                let kept = (kept.cloned(), Some(seq));
                self.keep_merged(env, &content, missed, kept);
            }
            None => {
                env.store.newest_or_wait(env.cx, &content, || Waiter::Hint(missed), true);
            }
        }
    }

    /// Stores the hint, once the key's existing hint (`kept`) has been loaded.
    pub(crate) fn keep_merged(
        &mut self,
        env: &mut Env<'_>,
        content: &StoredKey,
        missed: Missed,
        kept: Newest,
    ) {
        let Missed { target, key, record, minted, kind, then } = &missed;
        let (target, partition, kind) = (*target, key.partition(), *kind);
        // A checkpoint could close the write's time before this hint is delivered.
        if matches!(then, Merged::Reply(_))
            && env.store.is_fenced(env.cx, record, *minted)
            && !env.cx.omits_gc(GcMutant::FallbackNotFenced)
        {
            return reject_request(env.cx, *then, TOO_OLD);
        }
        let bytes = weight(content, record);
        let more = match &kept.0 {
            Some(kept) => {
                let merged = kvorum_record::merge(Some(kept.clone()), Some(record.clone()));
                merged.map_or(0, |merged| growth(content, &merged, weight(content, kept)))
            }
            None => i64::from(bytes),
        };
        let max_bytes = if kind == Kind::Spare { self.best_effort_bytes } else { self.bytes };
        if more > 0 && self.size().saturating_add_signed(more) > max_bytes {
            return reject_missed(env, &missed, RequestError::new(FailureKind::Rejected, TOO_MANY));
        }
        if kept.0.is_some() {
            self.grown += more;
        } else {
            let unix_ms = env.cx.now().unix_ms.max(self.floor_ms);
            let taken = self.hints.take(unix_ms, target, partition, bytes, kind);
            let Taken::New(seq) = taken else {
                self.report_dropped(env);
                return reject_request(env.cx, *then, TOO_MANY);
            };
            // Recovery of this partition will find the new hint and must not count it twice.
            if self.recovering.as_ref().is_none_or(|left| left.contains(&partition)) {
                self.taken.insert((partition, target, seq));
            }
            let order = order_key(target, partition, seq);
            let row = order_row(kind, bytes, key);
            env.store.append(env.cx, &order, Before::default(), &row, AfterDurable::Nothing);
        }
        self.changed();
        env.store.apply(env.cx, kept, content, Change::Write(missed.record), missed.then);
    }

    /// Reports dropped and rejected hints, whose writes only anti-entropy can now restore.
    fn report_dropped(&mut self, env: &mut Env<'_>) {
        for (target, partition) in self.hints.take_dirty() {
            missed(env, target, partition);
        }
    }

    fn changed(&mut self) {
        self.next = self.hints.next_timeout();
        self.is_reported = false;
    }
}

/// Rejects a hint. For a counted hint, the coordinator then tries another fallback.
pub(crate) fn reject_missed(env: &mut Env<'_>, missed: &Missed, error: RequestError) {
    if missed.kind == Kind::Spare {
        self::missed(env, missed.target, missed.key.partition());
    }
    if let Merged::Reply(requester) = missed.then {
        env.cx.refuse(requester, error);
    }
}

/// Reports a write that no hint will deliver, and schedules repair of its partition.
fn missed(env: &mut Env<'_>, target: NodeId, partition: PartitionId) {
    env.cx.report(Report::HintDropped { target, partition });
    backlog::add(env.store, env.cx, partition, target);
    env.store.raise(env.cx, StoreEvent::Differs(target, partition));
}

fn reject_request(cx: &mut Context, then: Merged, why: &str) {
    if let Merged::Reply(requester) = then {
        cx.reject_request(requester, FailureKind::Rejected, why);
    }
}
