//! Hints: what this node keeps for replicas that missed a write, until it can be delivered (Dynamo,
//! section 4.6). Which are taken, when and in what order they are sent, and when one is dropped is
//! decided by `kvorum-hints`; here they are stored, read back and sent.
//!
//! A hint is two rows of a keyspace that no client has. Its *content* row holds the record under
//! the target and the key: a further write of the key merges into it, so a key that is written a
//! thousand times is one hint. Its *order* row holds the key under the target and the hint's
//! number, so that a scan finds the oldest first. The order row is written before the content row
//! and erased after it: whatever a crash leaves, no content is without its order row.
//!
//! ```text
//! order row:    0 | target (8) | seq (8)                    -> kind, size, stored key
//! content row:  1 (owed) or 2 (spare) | target (8) | keyspace (4) | key  -> the record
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
use super::in_flight::Pending;
use super::repair::Outcome;
use super::repair::trees::Before;
use super::store::Newest;
use super::store::log::AfterDurable;
use super::store::overlay::{Merged, Waiter};
use super::{Common, Report};
use crate::data::record;
use crate::{FailureKind, KeyspaceId, NodeId, Record, StoredKey};

pub(super) use delivery::{Delivery, HintPage};
pub(super) use fallback::StandInRead;
use format::{content_key, growth, order_key, order_row, weight};
pub(super) use lookup::HintLookup;
pub(super) use recovery::HintRecovery;

/// Where hints are stored. No catalog gives this number away.
pub const HINTS_KEYSPACE: KeyspaceId = KeyspaceId(0);

/// How often it is told how many hints there are, while that changes.
const TELL_EVERY: Duration = Duration::from_millis(200);
/// How often it is told again while there are any: a word about it may be lost.
const TELL_AGAIN: Duration = Duration::from_secs(5);
const TOO_MANY: &str = "it keeps as many hints as it may";

/// What is kept for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HintQueue {
    /// The node that these hints are for.
    pub target: NodeId,
    /// How many hints.
    pub count: u64,
    /// The size of these hints.
    pub bytes: u64,
    /// How many stand in for the target and were counted: these are never dropped.
    pub owed: u64,
    /// Since when the oldest is kept, in milliseconds since the Unix epoch.
    pub oldest_unix_ms: u64,
}

/// The hints of a shard.
#[derive(Debug)]
pub(super) struct HintStore {
    hints: Hints<NodeId, PartitionId>,
    /// When it wants to be looked at: a turn asks for that, and the machine would look at every
    /// target.
    next: Option<Duration>,
    bytes: u64,
    /// What hints have grown by in this process, beyond the size that was counted when they were
    /// new. Negative if they have shrunk.
    grown: i64,
    /// The spare ones leave room for those that must not be refused lightly.
    spare_bytes: u64,
    /// Hints are numbered by the time; never below that of the process before.
    floor_ms: u64,
    /// The partitions whose hints of an earlier process are still to be counted; none before that
    /// has begun.
    recovering: Option<Vec<PartitionId>>,
    /// How many of them nobody has tried to read. Nothing is delivered before: hints are read in
    /// the order of their numbers, and after a leap of the clock new ones may be below those.
    untried: usize,
    /// When it is tried again to count those that could not be read.
    recover_at: Option<Duration>,
    /// What this process has taken, or counted, in partitions that are still to be counted.
    taken: BTreeSet<(PartitionId, NodeId, Seq)>,
    /// Whom the machine takes to be up.
    up: BTreeMap<NodeId, bool>,
    is_told: bool,
    told_at: Duration,
}

/// A write that somebody missed.
#[derive(Debug)]
pub(super) struct Missed {
    pub(super) target: NodeId,
    pub(super) key: StoredKey,
    pub(super) record: Record,
    pub(super) kind: Kind,
    /// Who is told that it is kept.
    pub(super) then: Merged,
}

impl HintStore {
    pub(super) fn new(config: hints::Config, floor: Timestamp) -> Self {
        Self {
            bytes: config.bytes,
            grown: 0,
            spare_bytes: config.bytes / 4 * 3,
            hints: Hints::new(config),
            next: None,
            floor_ms: floor.millis(),
            recovering: None,
            untried: usize::MAX,
            recover_at: None,
            taken: BTreeSet::new(),
            up: BTreeMap::new(),
            is_told: true,
            told_at: Duration::ZERO,
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Duration> {
        self.tells_at().into_iter().chain(self.recover_at).chain(self.next).min()
    }

    /// When it is told next how many hints there are.
    fn tells_at(&self) -> Option<Duration> {
        match self.is_told {
            true if self.hints.is_empty() => None,
            true => Some(self.told_at.saturating_add(TELL_AGAIN)),
            false => Some(self.told_at.saturating_add(TELL_EVERY)),
        }
    }

    pub(super) fn is_due(&mut self, common: &mut Common) {
        let now = common.now;
        self.recover_again(common);
        if self.next.is_some_and(|at| at <= now.elapsed) {
            let mut wanted = Vec::new();
            self.hints.handle_timeout(now.elapsed, common.unix_ms(), &mut wanted);
            self.next = self.hints.next_timeout();
            self.carry_out(common, wanted);
        }
        if self.tells_at().is_some_and(|at| at <= now.elapsed) {
            (self.is_told, self.told_at) = (true, now.elapsed);
            common.report(Report::Hints { shard: common.me.shard, queues: self.queues() });
        }
    }

    /// What is kept, by target.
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

    /// Tells the machine who can be reached now. What is kept for nodes that hold nothing any more
    /// can be delivered at any time, for others get it.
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

    /// Something has happened to hints that are kept.
    pub(super) fn handle(&mut self, common: &mut Common, input: HintInput<NodeId, PartitionId>) {
        let mut wanted = Vec::new();
        self.hints.handle(common.now.elapsed, common.unix_ms(), input, &mut wanted);
        self.changed();
        self.carry_out(common, wanted);
    }

    /// The bytes that hints take.
    fn size(&self) -> u64 {
        self.hints.bytes().saturating_add_signed(self.grown)
    }

    /// A hint is gone, which had grown by so much.
    pub(super) fn gone(
        &mut self,
        common: &mut Common,
        (target, partition, seq): (NodeId, PartitionId, Seq),
        grown: i64,
    ) {
        // An earlier process may have seen it grow.
        let least = if grown > 0 { self.grown.min(0) } else { i64::MIN };
        self.grown = (self.grown - grown).max(least);
        self.handle(common, HintInput::Delivered { target, partition, seq });
        if self.hints.bytes() == 0 {
            self.grown = 0;
        }
    }

    fn carry_out(&mut self, common: &mut Common, wanted: Vec<hints::Effect<NodeId, PartitionId>>) {
        for effect in wanted {
            common.begin(match effect {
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

    /// Keeps a write for a replica that missed it.
    pub(super) fn keep(&mut self, common: &mut Common, missed: Missed) {
        if let Some(error) = common.log.failure() {
            let why = error.to_string();
            return refuse(common, missed.then, &why);
        }
        if let Some(why) = common.no_room() {
            return refuse_missed(common, &missed, why);
        }
        let content = content_key(missed.target, missed.kind, &missed.key);
        let (key, record) = (missed.key.detached(), missed.record.detached());
        let missed = Missed { key, record, ..missed };
        match common.overlay.newest(&content) {
            Some((kept, seq)) => {
                let kept = (kept.cloned(), Some(seq));
                self.keep_beside(common, &content, missed, kept);
            }
            None => {
                common.newest_or_wait(&content, || Waiter::Hint(missed), true);
            }
        }
    }

    /// Keeps the hint once it is known what is kept of that key already.
    pub(super) fn keep_beside(
        &mut self,
        common: &mut Common,
        content: &StoredKey,
        missed: Missed,
        kept: Newest,
    ) {
        let Missed { target, key, record, kind, then } = &missed;
        let (target, partition, kind) = (*target, key.partition(), *kind);
        let bytes = weight(content, record);
        let more = match &kept.0 {
            Some(kept) => {
                let merged = record::merge(Some(kept.clone()), Some(record.clone()));
                merged.map_or(0, |merged| growth(content, &merged, weight(content, kept)))
            }
            None => i64::from(bytes),
        };
        let most = if kind == Kind::Spare { self.spare_bytes } else { self.bytes };
        if more > 0 && self.size().saturating_add_signed(more) > most {
            return refuse_missed(common, &missed, TOO_MANY);
        }
        if kept.0.is_some() {
            self.grown += more;
        } else {
            let unix_ms = common.now.unix_ms.max(self.floor_ms);
            let taken = self.hints.take(unix_ms, target, partition, bytes, kind);
            let Taken::New(seq) = taken else {
                self.report_dropped(common);
                return refuse(common, *then, TOO_MANY);
            };
            // What is stored now is met again where the partition is still to be counted.
            if self.recovering.as_ref().is_none_or(|left| left.contains(&partition)) {
                self.taken.insert((partition, target, seq));
            }
            let order = order_key(target, partition, seq);
            let row = order_row(kind, bytes, key);
            common.append(&order, Before::default(), &row, AfterDurable::Nothing);
        }
        self.changed();
        common.merge_into(kept, content, missed.record, missed.then);
    }

    /// A hint for a write was dropped or refused: only comparing replicas finds that one again.
    fn report_dropped(&mut self, common: &mut Common) {
        for (target, partition) in self.hints.take_dirty() {
            missed(common, target, partition);
        }
    }

    fn changed(&mut self) {
        self.next = self.hints.next_timeout();
        self.is_told = false;
    }
}

/// A write is not kept. One that is owed stands in for a replica's answer, and whoever wants that
/// asks another.
pub(super) fn refuse_missed(common: &mut Common, missed: &Missed, why: &str) {
    if missed.kind == Kind::Spare {
        self::missed(common, missed.target, missed.key.partition());
    }
    refuse(common, missed.then, why);
}

/// A node has missed a write, and will not get it from here by itself.
fn missed(common: &mut Common, target: NodeId, partition: PartitionId) {
    common.report(Report::HintDropped { target, partition });
    common.then(Next::Repair(Outcome::Wanted(target, partition)));
}

fn refuse(common: &mut Common, then: Merged, why: &str) {
    if let Merged::Answer(asker) = then {
        common.refuse(asker, FailureKind::Rejected, why);
    }
}
