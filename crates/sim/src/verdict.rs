//! The verdict: which checkers judge which run, and what they found. Most checkers are in
//! `kvorum-history`.

pub(crate) mod agreement;
pub(crate) mod watch;

mod repetition;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_history::boundedness::Exceeded;
use kvorum_history::causality::{self, Anomaly};
use kvorum_history::convergence::Divergence;
use kvorum_history::durability::{LostWrite, Order, Reason, lost_writes};
use kvorum_history::linearizability::{Stuck, StuckKey, check_history};
use kvorum_history::quorum::{StaleRead, stale_reads};
use kvorum_history::repetition::Repetition;
use kvorum_history::tenure::Broken;
use kvorum_history::{History, Moment, OpId, Operation};
use kvorum_node::{ActorId, Mode, StoredKey};
use kvorum_vclock::{Dot, Timestamp};

pub(crate) use repetition::judge_repetition;

use crate::client::Clients;
use crate::config::SimConfig;
use crate::report::Stats;
use crate::verdict::watch::{Place, Watch};

/// Something that must not happen.
#[derive(Clone, Debug)]
pub enum Violation {
    /// After the faults had ended a read missed an acknowledged write, or saw what had been
    /// deleted.
    Lost(LostWrite<Arc<str>>),
    /// A read in the time of faults missed a write that was acknowledged before it began, though
    /// quorums overlap.
    Stale(StaleRead<Arc<str>>),
    /// A read of a key that keeps siblings missed an acknowledged one, or showed what had been
    /// replaced.
    Causality(Anomaly<Arc<str>>),
    /// A write that was asked for again by its name took effect more than once.
    Repetition(Box<Repetition<Arc<str>>>),
    /// One was given more than one version.
    MintedAgain {
        /// The write.
        write: OpId,
        /// Its versions.
        versions: Vec<Dot<ActorId>>,
    },
    /// A write was given a version when nobody waited for it any more: it may undo what others have
    /// written since.
    MintedLate {
        /// The write.
        write: OpId,
        /// How much too late.
        by: Duration,
    },
    /// A version was stamped by a clock that is far ahead: until then it wins over what others
    /// write.
    MintedAhead {
        /// The write.
        write: OpId,
        /// How far it lies ahead of the true time.
        by: Duration,
    },
    /// Records remembered more than the bound of contexts allows.
    OversizedContexts {
        /// The number of such records.
        records: u64,
    },
    /// A key with one replica did not behave as one register: this read or write cannot have
    /// answered as it did.
    NotLinearizable {
        /// The operation that cannot be placed.
        stuck: Operation<Arc<str>>,
        /// What was under way at the same time, and the last write before.
        around: Vec<Operation<Arc<str>>>,
    },
    /// A storage engine reported damage that nobody made, or failed although its disk did not.
    Engine {
        /// The node.
        node: usize,
        /// What it reported.
        what: String,
    },
    /// Partitions are still on their way long after the last change, as this node sees it.
    StillMoving {
        /// The node.
        node: usize,
    },
    /// A step of a move took a replica from a data centre that was to keep it.
    Thinned {
        /// The partition.
        partition: u16,
        /// The number of the cluster's state that did so.
        version: u64,
    },
    /// A node holds a key of a partition in which it has no place any more.
    Leftover {
        /// The node.
        node: usize,
        /// The key.
        key: usize,
    },
    /// After healing, replicas of a key differ.
    Divergence(Divergence<Arc<str>, usize>),
    /// A queue outgrew its limit.
    Unbounded(Exceeded<Place>),
    /// An actor was more than one tenure.
    Tenure(Broken<ActorId, StoredKey, Timestamp>),
    /// After the faults had ended, a node did not get ready in time.
    NotReady {
        /// The node.
        node: usize,
    },
    /// After the faults had ended and all nodes were ready, a key could not be read through a node
    /// in time.
    Unreadable {
        /// The node.
        node: usize,
        /// The number of the key.
        key: usize,
    },
    /// Nor could it be written.
    Unwritable {
        /// The node.
        node: usize,
        /// The number of the key.
        key: usize,
    },
    /// Nor could a partition be scanned.
    Unscannable {
        /// The node.
        node: usize,
        /// The partition.
        partition: u16,
    },
    /// A node still kept hints for others, long after all of them were there to take them.
    Undelivered {
        /// The node.
        node: usize,
        /// How many it said that it kept.
        told: u64,
        /// How many rows of hints its store held.
        rows: usize,
    },
    /// A node was still in doubt, long after all others were there to pull from.
    StillInDoubt {
        /// The node.
        node: usize,
    },
    /// After all hints had been delivered, a replica did not hold an acknowledged write, or what
    /// replaced it.
    NotHandedOver {
        /// The replica.
        node: usize,
        /// The write.
        write: Operation<Arc<str>>,
    },
    /// Nodes did not agree: what is wrong, in words.
    Agreement(String),
    /// A client did not come to an end with what it had begun.
    Restless,
    /// When all was quiet, a shard still held operations, or records that it took for not yet
    /// durable.
    Unfinished {
        /// The node.
        node: usize,
        /// Its shard.
        shard: usize,
        /// Operations in flight.
        operations: usize,
        /// Keys in its overlay.
        overlaid: usize,
    },
}

impl Violation {
    /// What kind it is, in a word.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            // What others write meanwhile would be lost to what was stamped ahead.
            Self::Lost(_) | Self::MintedAhead { .. } => "durability",
            Self::Stale(_) => "quorum",
            Self::Causality(_) => "causality",
            Self::Repetition(_) | Self::MintedAgain { .. } => "repetition",
            Self::MintedLate { .. } => "deadline",
            Self::NotLinearizable { .. } => "linearizability",
            Self::Engine { .. } => "engine",
            Self::Divergence(_) => "convergence",
            Self::Unbounded(_) | Self::OversizedContexts { .. } => "boundedness",
            Self::Tenure(_) => "tenure",
            Self::NotReady { .. } | Self::Unreadable { .. } | Self::Unwritable { .. } => "liveness",
            Self::Unscannable { .. } | Self::Restless | Self::Unfinished { .. } => "liveness",
            Self::Undelivered { .. } | Self::StillInDoubt { .. } => "liveness",
            Self::StillMoving { .. } | Self::Thinned { .. } | Self::Leftover { .. } => "growth",
            Self::NotHandedOver { .. } => "handoff",
            Self::Agreement(_) => "agreement",
        }
    }

    /// The operations that show it.
    #[must_use]
    pub fn witnesses(&self) -> Vec<OpId> {
        match self {
            Self::Lost(lost) => lost.witnesses(),
            Self::Stale(stale) => stale.witnesses(),
            Self::Causality(anomaly) => anomaly.witnesses(),
            Self::Repetition(repetition) => repetition.witnesses(),
            Self::MintedAgain { write, .. }
            | Self::MintedLate { write, .. }
            | Self::MintedAhead { write, .. } => {
                vec![*write]
            }
            Self::NotLinearizable { stuck, around } => {
                around.iter().chain([stuck]).map(|operation| operation.id).collect()
            }
            Self::NotHandedOver { write, .. } => vec![write.id],
            _ => Vec::new(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.kind())?;
        match self {
            Self::Lost(lost) => lost.fmt(f),
            Self::Stale(stale) => stale.fmt(f),
            Self::Causality(anomaly) => anomaly.fmt(f),
            Self::Repetition(repetition) => repetition.fmt(f),
            Self::MintedAgain { write, versions } => {
                write!(
                    f,
                    "{write:?} has a name and was minted as {} versions: {versions:?}",
                    versions.len()
                )
            }
            Self::MintedLate { write, by } => {
                write!(f, "{write:?} was begun {by:?} after its client had given up")
            }
            Self::MintedAhead { write, by } => {
                write!(f, "{write:?} was stamped {by:?} ahead of the true time")
            }
            Self::OversizedContexts { records } => {
                write!(
                    f,
                    "{records} records were appended whose contexts are larger than they may be"
                )
            }
            Self::NotLinearizable { stuck, around } => {
                write!(f, "no order explains {stuck}")?;
                around.iter().try_for_each(|operation| write!(f, "\n  beside      {operation}"))
            }
            Self::Engine { node, what } => {
                write!(f, "that of n{node} reported what nobody had given it cause for: {what}")
            }
            Self::Thinned { partition, version } => {
                write!(f, "version {version} leaves a data centre too few replicas of {partition}")
            }
            Self::Divergence(divergence) => divergence.fmt(f),
            Self::Unbounded(exceeded) => exceeded.fmt(f),
            Self::Tenure(broken) => broken.fmt(f),
            Self::NotReady { node } => {
                write!(f, "n{node} did not get ready after the faults had ended")
            }
            Self::Unreadable { node, key } => {
                write!(f, "key {key} could not be read through n{node} after the faults had ended")
            }
            Self::Unwritable { node, key } => {
                write!(
                    f,
                    "key {key} could not be written through n{node} after the faults had ended"
                )
            }
            Self::Unscannable { node, partition } => {
                write!(
                    f,
                    "partition {partition} could not be scanned through n{node} after the faults \
                     had ended"
                )
            }
            Self::Undelivered { node, told, rows } => {
                write!(
                    f,
                    "n{node} still keeps {told} hints, {rows} rows of them, long after the faults \
                     had ended"
                )
            }
            Self::StillMoving { node } => {
                write!(f, "n{node} sees partitions on their way, long after the last change")
            }
            Self::Leftover { node, key } => {
                write!(f, "n{node} still holds k{key}, and has no place in its partition any more")
            }
            Self::StillInDoubt { node } => {
                write!(f, "n{node} is still in doubt, long after the faults had ended")
            }
            Self::NotHandedOver { node, write } => {
                write!(
                    f,
                    "n{node} lacks what was acknowledged, when all hints are delivered: {write}"
                )
            }
            Self::Agreement(what) => f.write_str(what),
            Self::Restless => {
                f.write_str("a client still asks on, long after the faults had ended")
            }
            Self::Unfinished { node, shard, operations, overlaid } => {
                write!(
                    f,
                    "n{node}.{shard} still holds {operations} operations and {overlaid} overlaid \
                     keys when all is quiet"
                )
            }
        }
    }
}

/// Judges a run by its history and by what was watched. `calm` is when the last reads began.
pub(crate) fn judge(
    config: &SimConfig,
    clients: &Clients,
    watch: &Watch,
    calm: Moment,
    stats: &mut Stats,
    violations: &mut Vec<Violation>,
) {
    // Where reads and writes overlap, every read knows each acknowledged version; where they need
    // not, or stand-ins count, only the last reads do, which ask all replicas. Where two writes
    // need not overlap, no coordinator can know what was acknowledged, and clocks order blind
    // writes.
    let history = clients.history();
    let strict = config.is_strict();
    let is_promised = |read: &Operation<Arc<str>>| {
        read.invoked >= calm || strict && !watch.given_up.may_have_answered(read)
    };
    if config.mode == Mode::Causal {
        let mut anomalies = causality::anomalies(history, is_promised, 0);
        let excused = anomalies.extract_if(.., |anomaly| {
            anomaly.replaced_value().is_some_and(|value| watch.has_forgotten(value))
        });
        stats.shown_again += excused.count() as u64;
        stats.context_entries = watch.most_context_entries;
        violations.extend(anomalies.into_iter().map(Violation::Causality));
        judge_watch(watch, violations);
        return;
    }
    let mut contradictions =
        lost_writes(history, if strict { Moment(0) } else { calm }, Order::Versions);
    if strict {
        contradictions.extend(stale_reads(history, |_| true));
        contradictions.retain(|contradiction| is_promised(&contradiction.read));
    }
    contradictions.retain(|contradiction| match &contradiction.reason {
        Reason::Lost(missed) | Reason::Resurrected(missed) => {
            missed.invoked >= watch.may_be_lost_before
        }
        _ => true,
    });
    let mut told = BTreeSet::new();
    contradictions.retain(|contradiction| told.insert(contradiction.read.id));
    violations.extend(contradictions.into_iter().map(|contradiction| {
        match contradiction.read.invoked >= calm {
            true => Violation::Lost(contradiction),
            false => Violation::Stale(contradiction),
        }
    }));
    if config.judges_linearizability()
        && let Err(StuckKey { reason, .. }) = check_history(history)
    {
        match reason.stuck() {
            Some(stuck) => violations.push(not_linearizable(history, stuck)),
            // A search that gave up says nothing; that is counted, so that it does not become the
            // rule.
            None => stats.undecided += 1,
        }
    }
    judge_watch(watch, violations);
}

fn judge_watch(watch: &Watch, violations: &mut Vec<Violation>) {
    violations.extend(watch.meter.exceeded().iter().cloned().map(Violation::Unbounded));
    violations.extend(watch.tenures.broken().iter().cloned().map(Violation::Tenure));
    let late =
        watch.late.iter().map(|(write, by)| Violation::MintedLate { write: OpId(*write), by: *by });
    violations.extend(late);
    let ahead = watch
        .ahead
        .iter()
        .map(|(write, by)| Violation::MintedAhead { write: OpId(*write), by: *by });
    violations.extend(ahead);
    if watch.oversized_contexts > 0 {
        violations.push(Violation::OversizedContexts { records: watch.oversized_contexts });
    }
}

/// The operation that has no place in any order, and what may have to do with it.
fn not_linearizable(history: &History<Arc<str>>, found: &Stuck<OpId>) -> Violation {
    let operation = |id: &OpId| &history.operations()[id.0];
    let stuck = operation(&found.call);
    let beside = |other: &&Operation<Arc<str>>| {
        other.id != stuck.id
            && other.is_write()
            && other.completed.is_none_or(|completed| completed >= stuck.invoked)
    };
    let last =
        found.linearized.iter().map(operation).rfind(|before| before.is_write() && !beside(before));
    let around = last
        .into_iter()
        .chain(found.prefix.iter().map(operation).filter(beside))
        .cloned()
        .collect();
    Violation::NotLinearizable { stuck: stuck.clone(), around }
}
