//! Selects the checkers that apply to a run, and describes their violations. Most checkers are in
//! `kvorum-history`.

pub(crate) mod agreement;
pub(crate) mod repair;
pub(crate) mod residency;
pub(crate) mod watch;

mod repetition;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::Mode;
use kvorum_history::boundedness::Exceeded;
use kvorum_history::causality::{self, Anomaly};
use kvorum_history::convergence::Divergence;
use kvorum_history::durability::{LostWrite, Order, Reason, lost_writes};
use kvorum_history::linearizability::{Stuck, StuckKey, check_history};
use kvorum_history::quorum::{StaleRead, stale_reads};
use kvorum_history::repetition::Repetition;
use kvorum_history::tenure::Broken;
use kvorum_history::{History, Moment, OpId, Operation, Outcome};
use kvorum_node::Work;
use kvorum_record::{ActorId, StoredKey};
use kvorum_vclock::{Dot, Timestamp};

pub(crate) use repetition::check_repetition;

use crate::client::Clients;
use crate::config::SimConfig;
use crate::config::scenario::Scenario;
use crate::report::Stats;
use crate::verdict::watch::{Place, Watch};

/// A violation of a safety or liveness property.
#[derive(Clone, Debug)]
pub enum Violation {
    /// After the faults ended, a read missed an acknowledged write or returned a deleted value.
    Lost(LostWrite<Arc<str>>),
    /// During the faults, a read missed a previously acknowledged write despite intersecting
    /// quorums.
    Stale(StaleRead<Arc<str>>),
    /// A read in a causal keyspace missed an acknowledged sibling or returned a superseded value.
    Causality(Anomaly<Arc<str>>),
    /// A write that was retried by write id took effect more than once.
    Repetition(Box<Repetition<Arc<str>>>),
    /// A write with a write id was assigned more than one version.
    MintedAgain {
        /// The write.
        write: OpId,
        /// Its versions.
        versions: Vec<Dot<ActorId>>,
    },
    /// A write was assigned a version after its deadline, so it may overwrite later writes.
    MintedLate {
        /// The write.
        write: OpId,
        /// The time past the deadline.
        by: Duration,
    },
    /// A version was stamped by a clock that is far ahead, so it wins over other writes until that
    /// time.
    MintedAhead {
        /// The write.
        write: OpId,
        /// The distance from the true time.
        by: Duration,
    },
    /// Beside one sick node, a read through another failed, or took too long.
    SlowRead(Operation<Arc<str>>),
    /// Records had causal contexts above the size limit.
    OversizedContexts {
        /// The number of such records.
        records: u64,
    },
    /// A key with a single replica was not linearizable.
    NotLinearizable {
        /// The operation that cannot be linearized.
        stuck: Operation<Arc<str>>,
        /// The concurrent writes, and the last write before them.
        around: Vec<Operation<Arc<str>>>,
    },
    /// A storage engine reported corruption or an error that no injected fault explains.
    Engine {
        /// The node.
        node: usize,
        /// The error message.
        what: String,
    },
    /// A node still saw partitions moving long after the last layout change.
    StillMoving {
        /// The node.
        node: usize,
    },
    /// A rebalancing step removed a replica from a data centre that should have kept it.
    Thinned {
        /// The partition.
        partition: u16,
        /// The version of the cluster state that removed it.
        version: u64,
    },
    /// A node still stores a key of a partition that it no longer replicates.
    Leftover {
        /// The node.
        node: usize,
        /// The key.
        key: usize,
    },
    /// After healing, replicas of a key differ.
    Divergence(Divergence<Arc<str>, usize>),
    /// A queue exceeded its limit.
    Unbounded(Exceeded<Place>),
    /// An actor violated the rules for issuing dots, as happens if it spans several incarnations.
    Tenure(Broken<ActorId, StoredKey, Timestamp>),
    /// After the faults ended, a node did not become ready in time.
    NotReady {
        /// The node.
        node: usize,
    },
    /// After the faults ended and all nodes were ready, a key could not be read through a node in
    /// time.
    Unreadable {
        /// The node.
        node: usize,
        /// The index of the key.
        key: usize,
    },
    /// After the faults ended, a key could not be written through a node in time.
    Unwritable {
        /// The node.
        node: usize,
        /// The index of the key.
        key: usize,
    },
    /// After the faults ended, a partition could not be scanned through a node in time.
    Unscannable {
        /// The node.
        node: usize,
        /// The partition.
        partition: u16,
    },
    /// A node still held hints long after all their targets were up.
    Undelivered {
        /// The node.
        node: usize,
        /// The number of hints that the node reported.
        told: u64,
        /// The number of hint entries in its store.
        rows: usize,
    },
    /// A node was still recovering long after all its resync sources were up.
    StillInDoubt {
        /// The node.
        node: usize,
    },
    /// After all hints were delivered, a replica held neither an acknowledged write nor one that
    /// supersedes it.
    NotHandedOver {
        /// The replica.
        node: usize,
        /// The write.
        write: Operation<Arc<str>>,
    },
    /// A kind of background work did not finish in time while the shards were overloaded.
    Starved(Work),
    /// The flood did not keep the shards overloaded, so the run shows nothing about starvation.
    Unsaturated {
        /// The waves of the flood that shards got after the faults.
        waves: u64,
        /// Those that found their shard saturated.
        saturating: u64,
    },
    /// A stage of a scenario did not have its result.
    Stage {
        /// The name of the checker.
        checker: &'static str,
        /// The description.
        what: String,
    },
    /// A consensus violation, with its description.
    Agreement(String),
    /// A client did not finish its operation after the faults ended.
    Restless,
    /// When the cluster was idle, a shard still held operations, or records that it considered not
    /// yet durable.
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
    /// The name of the checker that reports this violation.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            // A version from the future would make later writes lose.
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
            Self::SlowRead(_) => "promptness",
            Self::NotReady { .. } | Self::Unreadable { .. } | Self::Unwritable { .. } => "liveness",
            Self::Unscannable { .. } | Self::Restless | Self::Unfinished { .. } => "liveness",
            Self::Undelivered { .. } | Self::StillInDoubt { .. } => "liveness",
            Self::StillMoving { .. } | Self::Thinned { .. } | Self::Leftover { .. } => "growth",
            Self::NotHandedOver { .. } => "handoff",
            Self::Stage { checker, .. } => checker,
            Self::Agreement(_) => "agreement",
            Self::Starved(_) => "starvation",
            Self::Unsaturated { .. } => "saturation",
        }
    }

    /// The operations that demonstrate the violation.
    #[must_use]
    pub(crate) fn witnesses(&self) -> Vec<OpId> {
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
                    "{write:?} has a write id but was assigned {} versions: {versions:?}",
                    versions.len()
                )
            }
            Self::MintedLate { write, by } => {
                write!(f, "{write:?} was started {by:?} after its client's deadline")
            }
            Self::MintedAhead { write, by } => {
                write!(f, "{write:?} was stamped {by:?} ahead of the true time")
            }
            Self::SlowRead(read) => write!(f, "one sick node has delayed or failed {read}"),
            Self::OversizedContexts { records } => {
                write!(f, "{records} appended records have contexts above the size limit")
            }
            Self::NotLinearizable { stuck, around } => {
                write!(f, "cannot linearize {stuck}")?;
                around.iter().try_for_each(|operation| write!(f, "\n  alongside   {operation}"))
            }
            Self::Engine { node, what } => {
                write!(f, "n{node} reported an error that no injected fault explains: {what}")
            }
            Self::Thinned { partition, version } => {
                write!(
                    f,
                    "version {version} leaves a data centre with too few replicas of partition \
                     {partition}"
                )
            }
            Self::Divergence(divergence) => divergence.fmt(f),
            Self::Unbounded(exceeded) => exceeded.fmt(f),
            Self::Tenure(broken) => broken.fmt(f),
            Self::NotReady { node } => {
                write!(f, "n{node} did not become ready after the faults had ended")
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
                    "n{node} still reports {told} hints and stores {rows} hint entries, long after \
                     the faults had ended"
                )
            }
            Self::StillMoving { node } => {
                write!(f, "n{node} still sees partitions moving, long after the last layout change")
            }
            Self::Leftover { node, key } => {
                write!(f, "n{node} still stores k{key}, but no longer replicates its partition")
            }
            Self::StillInDoubt { node } => {
                write!(f, "n{node} is still recovering, long after the faults had ended")
            }
            Self::NotHandedOver { node, write } => {
                write!(
                    f,
                    "n{node} is missing an acknowledged write after all hints were delivered: \
                     {write}"
                )
            }
            Self::Starved(work) => {
                write!(f, "the background work {work:?} did not finish under overload")
            }
            Self::Unsaturated { waves, saturating } => {
                write!(f, "only {saturating} of {waves} waves of the flood saturated their shard")
            }
            Self::Agreement(what) | Self::Stage { what, .. } => f.write_str(what),
            Self::Restless => {
                f.write_str("a client is still waiting, long after the faults had ended")
            }
            Self::Unfinished { node, shard, operations, overlaid } => {
                write!(
                    f,
                    "n{node}.{shard} still holds {operations} operations and {overlaid} overlaid \
                     keys while idle"
                )
            }
        }
    }
}

/// Checks a run's history and monitored invariants. `calm` is the start of the final reads.
pub(crate) fn check_run(
    config: &SimConfig,
    clients: &Clients,
    watch: &Watch,
    calm: Moment,
    stats: &mut Stats,
    violations: &mut Vec<Violation>,
) {
    // With intersecting strict quorums, every read must see each acknowledged version. Otherwise
    // only the final reads must, since they query all replicas. If write quorums need not
    // intersect, a coordinator cannot know the acknowledged versions, and clocks order blind
    // writes.
    let history = clients.history();
    if config.scenario == Some(Scenario::SickNode) && !config.saturates {
        violations.extend(slow_reads(history, calm).map(Violation::SlowRead));
    }
    let strict = config.is_strict();
    let is_checked = |read: &Operation<Arc<str>>| {
        read.invoked >= calm || strict && !watch.removed_nodes.may_have_served(read)
    };
    if config.mode == Mode::Causal {
        let mut anomalies = causality::anomalies(history, is_checked, 0);
        let excused = anomalies.extract_if(.., |anomaly| {
            anomaly.replaced_value().is_some_and(|value| watch.was_pruned(value))
        });
        stats.shown_again += excused.count() as u64;
        stats.context_entries = watch.most_context_entries;
        violations.extend(anomalies.into_iter().map(Violation::Causality));
        check_invariants(watch, violations);
        return;
    }
    let mut contradictions =
        lost_writes(history, if strict { Moment(0) } else { calm }, Order::Versions);
    if strict {
        contradictions.extend(stale_reads(history, |_| true));
        contradictions.retain(|contradiction| is_checked(&contradiction.read));
    }
    contradictions.retain(|contradiction| match &contradiction.reason {
        Reason::Lost(missed) | Reason::Resurrected(missed) => {
            missed.invoked >= watch.may_be_lost_before
        }
        _ => true,
    });
    let mut reported = BTreeSet::new();
    contradictions.retain(|contradiction| reported.insert(contradiction.read.id));
    violations.extend(contradictions.into_iter().map(|contradiction| {
        match contradiction.read.invoked >= calm {
            true => Violation::Lost(contradiction),
            false => Violation::Stale(contradiction),
        }
    }));
    if config.checks_linearizability()
        && let Err(StuckKey { reason, .. }) = check_history(history)
    {
        match reason.stuck() {
            Some(stuck) => violations.push(not_linearizable(history, stuck)),
            // An inconclusive search is counted, so that tests notice if it becomes common.
            None => stats.undecided += 1,
        }
    }
    check_invariants(watch, violations);
}

/// The reads before `calm` that have not succeeded within the bound.
fn slow_reads(
    history: &History<Arc<str>>,
    calm: Moment,
) -> impl Iterator<Item = Operation<Arc<str>>> {
    let is_prompt = |read: &Operation<Arc<str>>| {
        let took = read.completed.map(|at| Duration::from_nanos(at.0 - read.invoked.0));
        matches!(read.outcome, Outcome::Read(_))
            && took.is_some_and(|took| took <= Scenario::READ_BOUND)
    };
    let reads = history.operations().iter().filter(move |it| !it.is_write() && it.invoked < calm);
    reads.filter(move |read| !is_prompt(read)).cloned()
}

fn check_invariants(watch: &Watch, violations: &mut Vec<Violation>) {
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

/// Builds the violation from the operation that cannot be linearized and the writes around it.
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
