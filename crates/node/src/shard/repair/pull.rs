//! A *pull* fetches what one peer has of one partition, and reads only what that peer has stored
//! since this node's cursor. `docs/internals/repair.md` has the rules.
//!
//! It takes a target, compares the Merkle trees, fetches the parts that differ, and moves the
//! cursor to the target. Then it looks at the differences that remain (`audit`).

mod audit;
mod chains;
mod progress;
mod reason;

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::Divergence;
use kvorum_merkle::{Part, Tree};
use kvorum_record::{KeyspaceId, NodeId, RowVersion, StoredKey};
use kvorum_ring::PartitionId;

use super::compare::{Compare, Compared};
use super::fetch::{Fetch, Fetched, Selection};
use super::session::Purpose;
use super::steps::{Permit, Shape, Subject, Turn};
use super::targets::AskTargets;
use super::{Env, Outcome};
use crate::message::history::Lack;
use crate::message::repair::{Since, Summary, Targets, TreeNeed};
use crate::shard::context::Context;
use crate::shard::context::journals::is_stamped;
use crate::shard::store::cursors::Stream;
use crate::strong::StrongMutant;
use crate::{RepairMutant, Work};
use audit::Audit;

pub(super) use chains::TakeChains;
pub(super) use reason::Reason;

/// The first and the longest delay while a pull waits for trees, a catalog or the peer's own pull.
const MIN_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(3);
/// The lasting differences that are remembered for each partition and peer.
const MAX_LASTING: usize = 2048;
/// A replica that has fetched this much of a journal, and needs more, should not lead it.
const FAR_BEHIND_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct Pull {
    pub(super) node: NodeId,
    pub(super) reason: Reason,
    partition: PartitionId,
    row: RowVersion,
    stage: Stage,
    not_before: Duration,
    delay: Duration,
    need: TreeNeed,
    since: Since,
    /// The keyspaces that the source may have written since.
    changed: Vec<KeyspaceId>,
    /// This store's sequence number at the previous pull, and at this one.
    listed_since: u64,
    own: u64,
    /// Whether the pull covers all keyspaces of a source that has been complete throughout.
    moves_cursor: bool,
    /// Only for mutants.
    retakes_target: bool,
    /// The parts to compare next.
    parts: Vec<(KeyspaceId, Part)>,
    gaps: BTreeMap<KeyspaceId, Gap>,
    /// Whether it has started again because a tree went missing.
    has_restarted: bool,
    /// The differences that the audit has had fetched from zero.
    refetched: Vec<u64>,
    unsaved_bytes: u64,
    pub(super) found: Findings,
}

#[derive(Debug)]
enum Stage {
    Target,
    /// Holds the delays before the remaining rechecks, in milliseconds.
    Compare(&'static [u64]),
    Fetch,
    Audit(Audit),
    /// Fetches what the audit has found, and compares a last time.
    Confirm,
}

/// The result of a pull. If it has left nothing unresolved, the replicas are identical.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) lacked_trees: bool,
    /// Whether the cursor has reached the target.
    pub(super) has_moved_cursor: bool,
    pub(super) differs: bool,
    /// See [`Compared::deltas`].
    pub(super) deltas: Vec<u64>,
    pub(super) divergence: Option<Divergence>,
}

/// What to fetch from one keyspace.
#[derive(Debug, Default)]
struct Gap {
    parts: Vec<Part>,
    since: u64,
    /// The last key covered so far.
    after: Option<StoredKey>,
    /// Whether the last page had records.
    is_dense: bool,
    /// The size of the records so far.
    received_bytes: u64,
    has_diverged: bool,
}

impl Gap {
    fn whole(since: u64) -> Self {
        Self { parts: vec![Part::WHOLE], since, ..Self::default() }
    }
}

impl Pull {
    pub(super) fn new(env: &Env<'_>, node: NodeId, partition: PartitionId, reason: Reason) -> Self {
        let has_cursor = env.store.cursors().cursor(partition, node).is_some();
        let mut pull = Self {
            node,
            reason,
            partition,
            row: env.cx.view().row_version(partition),
            stage: Stage::Target,
            not_before: Duration::ZERO,
            delay: MIN_DELAY,
            need: reason.tree_need(has_cursor),
            since: Since::default(),
            changed: Vec::new(),
            listed_since: 0,
            own: 0,
            moves_cursor: false,
            retakes_target: env.cx.omits_repair(RepairMutant::TargetAtEnd),
            parts: Vec::new(),
            gaps: BTreeMap::new(),
            has_restarted: false,
            refetched: Vec::new(),
            unsaved_bytes: 0,
            found: Findings::default(),
        };
        if reason.is_stream() {
            pull.resume(env);
        } else if has_cursor
            && reason.purpose() != Purpose::Routine
            && env.cx.omits_repair(RepairMutant::OldTargetConfirms)
        {
            pull.stage = Stage::Confirm;
        }
        pull
    }

    pub(super) fn is_current(&self, cx: &Context) -> bool {
        cx.view().row_version(self.partition) == self.row
    }

    pub(super) fn awaits_target(&self) -> bool {
        matches!(self.stage, Stage::Target)
    }

    /// Whether it has a target that it has not reached yet.
    pub(super) fn is_catching_up(&self) -> bool {
        matches!(self.stage, Stage::Compare(_) | Stage::Fetch)
    }

    pub(super) fn is_finished(&self) -> bool {
        matches!(self.stage, Stage::Confirm) && self.gaps.is_empty() && self.parts.is_empty()
    }

    /// Starts the next step; `None` once the pull is finished. A step that has failed is repeated.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Option<Turn> {
        if env.cx.now().elapsed < self.not_before {
            return Some(Turn::Wait(self.not_before));
        }
        self.end_fetch(env);
        let Self { node, partition, .. } = *self;
        let subject = Subject::Partition(partition);
        Some(match (&self.stage, self.gaps.first_key_value()) {
            _ if self.is_finished() => return None,
            (Stage::Fetch | Stage::Confirm, Some((keyspace, gap))) => {
                let uses_window = self.reason.is_stream()
                    && env.cx.uses_windows()
                    && !env.cx.is_complete(partition, env.cx.me().node);
                if uses_window && env.state.has_exclusive() {
                    return Some(Turn::IDLE);
                }
                let source = (node, self.reason.purpose());
                let wanted = Selection::Parts(gap.parts.clone());
                let after = gap.after.as_ref();
                let fetch = Fetch::new(
                    env.cx,
                    source,
                    (*keyspace, partition),
                    &wanted,
                    after,
                    gap.is_dense,
                );
                let window_bytes = if uses_window { env.cx.config().window_bytes } else { 0 };
                let since = Since { sequence: gap.since, window_bytes, ..self.since };
                let fetch = fetch.bounded(env, since, self.listed_since);
                let shape = if uses_window { Shape::Window } else { Shape::Fetch };
                permit.start(env, subject, shape, fetch)
            }
            (Stage::Target | Stage::Fetch, _) => {
                let ask = AskTargets::new(env.cx, subject, node, vec![partition], self.need);
                permit.start(env, subject, Shape::Messages, ask)
            }
            _ => {
                let target = self
                    .since
                    .target
                    .filter(|_| !env.cx.omits_repair(RepairMutant::TargetNotChecked));
                let opening = target.map(|target| target.opening);
                let compare = Compare::exact(env.cx, node, partition, &self.parts, opening);
                permit.start(env, subject, Shape::Messages, compare)
            }
        })
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        match outcome {
            Outcome::Targets(Some(targets)) if matches!(self.stage, Stage::Fetch) => {
                self.since.target = targets.target;
                self.retakes_target = false;
            }
            Outcome::Targets(Some(targets)) => match targets.partitions.first() {
                Some(summary) => self.begin(env, &targets, summary),
                None => self.back_off(env.cx),
            },
            Outcome::Compared(Some(compared)) => self.compared(env, compared),
            Outcome::Fetched(Some(fetched)) => self.fetched(env, fetched),
            Outcome::Fetched(None) if env.cx.omits_repair(RepairMutant::SkipFailedPage) => {
                self.gaps.pop_first();
            }
            Outcome::TargetLost => {
                if self.reason.is_stream()
                    && let Some(state) = env.store.cursors_mut().get_mut(self.partition)
                {
                    state.streams.remove(&self.node);
                }
                *self = Self {
                    row: self.row,
                    ..Self::new(env, self.node, self.partition, self.reason)
                };
            }
            _ => {}
        }
    }

    /// Takes the target, unless the pull has to wait and ask again.
    pub(super) fn begin(&mut self, env: &mut Env<'_>, targets: &Targets, theirs: &Summary) {
        let Self { partition, reason, .. } = *self;
        let omits = |rule| env.cx.omits_repair(rule);
        // A mirror deletes what is not sent.
        let from_zero = reason.is_stream() && !omits(RepairMutant::StreamSinceCursor);
        let since = if from_zero { 0 } else { theirs.since };
        self.need = reason.tree_need(since > 0);
        env.store.trees_mut().want(partition, self.need);
        let catalog = &env.cx.view().catalog;
        if theirs.partition != partition
            || theirs.row != self.row && !env.cx.omits(StrongMutant::AnyRow)
            || catalog.version() < targets.schema && !omits(RepairMutant::OldCatalog)
            || self.need != TreeNeed::No
                && (theirs.awaits_trees || !env.store.has_trees(env.cx, partition))
        {
            return self.back_off(env.cx);
        }
        self.since = Since { sequence: since, target: targets.target, window_bytes: 0 };
        self.changed.clone_from(&theirs.changed);
        self.own = env.store.sequence();
        self.listed_since = env.store.cursors().cursor(partition, self.node).map_or(0, |at| at.own);
        let covers_all = reason.purpose() != Purpose::Strong;
        // The records of an incomplete source may be refused.
        let is_complete = theirs.is_complete && env.cx.is_complete(partition, self.node);
        self.moves_cursor = (covers_all || omits(RepairMutant::LeaderMovesCursor))
            && (is_complete || omits(RepairMutant::CompleteAtEnd));
        let trees = env.store.trees();
        let bits = if omits(RepairMutant::ShortHashes) { 3 } else { u64::MAX };
        if trees.sum(partition).zip(theirs.sum).is_some_and(|(a, b)| (a ^ b) & bits == 0) {
            if let Some(state) = env.store.cursors_mut().get_mut(partition) {
                state.lasting.remove(&self.node);
            }
            env.store.histories.forget_lacks(partition, self.node);
            self.stage = Stage::Fetch;
            return self.end_fetch(env);
        }
        let keyspaces = catalog.storage_ids().filter(|id| covers_all || catalog.is_strong(*id));
        self.parts = keyspaces.map(|keyspace| (keyspace, Part::WHOLE)).collect();
        if reason == Reason::FarBacklog && since > 0 {
            let whole = core::mem::take(&mut self.parts);
            self.add_gaps(&whole, since);
            self.stage = Stage::Fetch;
            // No comparison will show otherwise.
            self.found.differs = true;
            return;
        }
        let keys = trees.of(partition).flatten().map(Tree::len).sum();
        self.stage = Stage::Compare(reason.rechecks_ms(keys));
        if omits(RepairMutant::CursorBeforeRecords) {
            self.move_cursor(env);
        }
    }

    fn compared(&mut self, env: &mut Env<'_>, mut compared: Compared) {
        let cx = &*env.cx;
        let now = cx.now().elapsed;
        let needs_trees = self.need != TreeNeed::No && !matches!(self.stage, Stage::Confirm);
        if needs_trees && !compared.unknown.is_empty() && !self.has_restarted {
            self.has_restarted = true;
            self.stage = Stage::Target;
            return self.gaps.clear();
        }
        self.found.lacked_trees |= !compared.unknown.is_empty();
        let state = env.store.cursors_mut().get_mut(self.partition);
        let lasting = state.map(|state| state.lasting.entry(self.node).or_default());
        if needs_trees {
            // The disk is too full to build these trees, or they keep being discarded.
            self.gaps.extend(compared.unknown.iter().map(|keyspace| (*keyspace, Gap::whole(0))));
        } else if matches!(self.stage, Stage::Compare(_)) {
            let whole: Vec<_> = compared.unknown.iter().map(|id| (*id, Part::WHOLE)).collect();
            self.add_gaps(&whole, self.since.sequence);
        }
        match &mut self.stage {
            Stage::Compare([delay_ms, rest @ ..])
                if !compared.differing.is_empty() && !compared.is_coarse =>
            {
                self.not_before = now.saturating_add(Duration::from_millis(*delay_ms));
                self.stage = Stage::Compare(rest);
                self.parts = compared.differing;
            }
            Stage::Compare(_) => {
                self.add_gaps(&compared.differing, self.since.sequence);
                self.stage = Stage::Fetch;
                self.parts = compared.differing;
            }
            Stage::Audit(audit) => {
                if let Some(lasting) = lasting.filter(|_| self.reason.purpose() != Purpose::Routine)
                {
                    compared.differing.retain(|part| {
                        !compared.deltas.get(part).is_some_and(|delta| lasting.contains(delta))
                    });
                }
                self.parts = audit.observe(now, &compared);
                if !self.parts.is_empty() {
                    return self.back_off(cx);
                }
                let mut parts = core::mem::take(&mut audit.stuck);
                self.refetched = core::mem::take(&mut audit.stuck_deltas);
                if self.reason == Reason::Verify {
                    parts.append(&mut audit.busy);
                }
                self.found.differs = !audit.busy.is_empty();
                let trusts_cursor = cx.omits_repair(RepairMutant::VerifyFromCursor);
                self.add_gaps(&parts, if trusts_cursor { self.since.sequence } else { 0 });
                self.stage = Stage::Confirm;
                self.parts = parts;
            }
            Stage::Confirm | Stage::Target | Stage::Fetch => {
                self.parts.clear();
                self.found.differs |= !compared.differing.is_empty();
                let deltas = compared.differing.iter().filter_map(|part| compared.deltas.get(part));
                self.found.deltas.extend(deltas);
                if let Some(lasting) = lasting {
                    self.refetched.retain(|delta| self.found.deltas.contains(delta));
                    lasting.splice(..0, self.refetched.drain(..));
                    lasting.truncate(MAX_LASTING);
                }
            }
        }
    }

    fn add_gaps(&mut self, parts: &[(KeyspaceId, Part)], since: u64) {
        for (keyspace, part) in parts {
            if since == 0 || self.changed.contains(keyspace) {
                let gap = self.gaps.entry(*keyspace).or_insert(Gap { since, ..Gap::default() });
                gap.parts.push(*part);
            }
        }
        self.gaps.values_mut().for_each(|gap| gap.parts.sort_unstable());
    }

    /// Notes what a page says about this replica's copy of a journal.
    fn observe_journal(&mut self, env: &mut Env<'_>, fetched: &Fetched) {
        let Some((keyspace, gap)) = self.gaps.iter_mut().next() else { return };
        let name = (self.partition, *keyspace);
        if !is_stamped(env.cx, name) {
            return;
        }
        if let Some(divergence) = &fetched.divergence
            && !core::mem::replace(&mut gap.has_diverged, true)
        {
            let lack = Lack { peer: self.node.0, register: divergence.first.key() };
            env.store.histories.add_lack(name, lack);
        }
        gap.received_bytes += fetched.received_bytes;
        if gap.received_bytes >= FAR_BEHIND_BYTES
            && let Some(state) = env.store.cursors_mut().get_mut(self.partition)
        {
            state.lag = fetched.next.as_ref().map(|_| (self.node, env.cx.now().elapsed));
        }
    }

    fn fetched(&mut self, env: &mut Env<'_>, fetched: Fetched) {
        // The skipped records would stay behind the cursor.
        self.moves_cursor &= !fetched.is_skipped;
        self.observe_journal(env, &fetched);
        if let Some(more) = fetched.divergence {
            let keys = more.keys;
            self.found.divergence.get_or_insert(Divergence { keys: 0, ..more }).keys += keys;
        }
        if self.reason == Reason::Verify {
            self.not_before = env.cx.charge(Work::Verification, fetched.bytes);
        }
        self.unsaved_bytes += fetched.bytes;
        let Some((keyspace, gap)) = self.gaps.pop_first() else { return };
        let Some(last) = fetched.next.map(|key| key.detached()) else { return };
        self.gaps
            .insert(keyspace, Gap { after: Some(last.clone()), is_dense: fetched.rows > 0, ..gap });
        if self.reason.is_stream()
            && self.unsaved_bytes >= env.cx.config().resume_bytes
            && let Some(target) = self.since.target
        {
            self.save_stream(env, Stream::At { last, target, moves_cursor: self.moves_cursor });
        }
    }

    /// Moves on if the target has been reached.
    fn end_fetch(&mut self, env: &mut Env<'_>) {
        if !matches!(self.stage, Stage::Fetch) || !self.gaps.is_empty() || self.retakes_target {
            return;
        }
        self.move_cursor(env);
        self.stage = Stage::Confirm;
        if self.reason.is_stream() {
            self.parts.clear();
            self.save_stream(env, Stream::Finished);
        } else if self.reason.is_thorough() && self.since.sequence > 0 && !self.parts.is_empty() {
            self.stage = Stage::Audit(Audit::default());
            self.delay = MIN_DELAY;
        }
    }

    fn back_off(&mut self, cx: &Context) {
        self.not_before = cx.now().elapsed.saturating_add(self.delay);
        self.delay = MAX_DELAY.min(self.delay * 2);
    }
}
