//! The result of a run: statistics, the trace digest, the fault schedule and the violations.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_history::History;

use crate::config::SimConfig;
use crate::faults::Trouble;
use crate::verdict::Violation;

/// The counters of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Events processed.
    pub events: u64,
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Writes that may or may not have taken effect.
    pub indeterminate: u64,
    /// Writes that were rejected.
    pub rejected: u64,
    /// Reads that succeeded; each key of a scan counts.
    pub reads: u64,
    /// Reads that failed.
    pub failed_reads: u64,
    /// Messages sent between nodes.
    pub messages: u64,
    /// Sent messages that were lost to a lossy network, a network partition or a crash.
    pub dropped: u64,
    /// Sent messages that were duplicated.
    pub repeated: u64,
    /// Messages that could not be sent, with the sender's knowledge.
    pub unsent: u64,
    /// Requests forwarded to another node.
    pub forwarded: u64,
    /// Process crashes.
    pub crashes: u64,
    /// Crashes that were power losses.
    pub power_losses: u64,
    /// Process starts that failed on a full disk or an I/O error.
    pub failed_starts: u64,
    /// Network partitions.
    pub cuts: u64,
    /// Appended records that were not yet durable when their process died.
    pub undurable_appends: u64,
    /// Memtable flushes.
    pub flushes: u64,
    /// Compactions that wrote tables.
    pub compactions: u64,
    /// Bytes of torn writes that engines discarded at the end of a WAL.
    pub torn_bytes: u64,
    /// Failed saves of state files.
    pub failed_saves: u64,
    /// Rejected requests that were retried on another node.
    pub retried: u64,
    /// Retries of indeterminate writes, by write id.
    pub asked_again: u64,
    /// Writes that were acknowledged after such a retry.
    pub confirmed: u64,
    /// Client requests and responses that were lost with their connection.
    pub lost_clients: u64,
    /// Failed store reads.
    pub failed_loads: u64,
    /// WAL failures.
    pub failed_logs: u64,
    /// Process pauses.
    pub pauses: u64,
    /// Clock jumps.
    pub clock_jumps: u64,
    /// Lost disks.
    pub lost_disks: u64,
    /// Disks restored from an old backup.
    pub restored_disks: u64,
    /// Successful changes to the cluster state by operators.
    pub changes: u64,
    /// Layout changes.
    pub layouts: u64,
    /// In-flight replica writes that were resent after a change of the cluster view.
    pub sent_again: u64,
    /// Times that a node entered recovery from possible data loss.
    pub doubts: u64,
    /// Recoveries that ended with a completed resync.
    pub pulled: u64,
    /// Hints pending at the end of the fault phase.
    pub hints: u64,
    /// Pruned context entries.
    pub pruned: u64,
    /// The most entries in the context of any written record.
    pub context_entries: u64,
    /// Resurrected values that context pruning excuses.
    pub shown_again: u64,
    /// Histories for which the linearizability check was inconclusive.
    pub undecided: u64,
}

impl Stats {
    /// Adds another run's counters.
    pub fn add(&mut self, other: &Self) {
        let Self {
            events,
            acknowledged,
            indeterminate,
            rejected,
            reads,
            failed_reads,
            messages,
            dropped,
            repeated,
            unsent,
            forwarded,
            crashes,
            power_losses,
            failed_starts,
            cuts,
            undurable_appends,
            flushes,
            compactions,
            torn_bytes,
            failed_saves,
            retried,
            asked_again,
            confirmed,
            lost_clients,
            failed_loads,
            failed_logs,
            pauses,
            clock_jumps,
            lost_disks,
            restored_disks,
            changes,
            layouts,
            sent_again,
            doubts,
            pulled,
            hints,
            pruned,
            context_entries,
            shown_again,
            undecided,
        } = other;
        self.events += events;
        self.acknowledged += acknowledged;
        self.indeterminate += indeterminate;
        self.rejected += rejected;
        self.reads += reads;
        self.failed_reads += failed_reads;
        self.messages += messages;
        self.dropped += dropped;
        self.repeated += repeated;
        self.unsent += unsent;
        self.forwarded += forwarded;
        self.crashes += crashes;
        self.power_losses += power_losses;
        self.failed_starts += failed_starts;
        self.cuts += cuts;
        self.undurable_appends += undurable_appends;
        self.flushes += flushes;
        self.compactions += compactions;
        self.torn_bytes += torn_bytes;
        self.failed_saves += failed_saves;
        self.retried += retried;
        self.asked_again += asked_again;
        self.confirmed += confirmed;
        self.lost_clients += lost_clients;
        self.failed_loads += failed_loads;
        self.failed_logs += failed_logs;
        self.pauses += pauses;
        self.clock_jumps += clock_jumps;
        self.lost_disks += lost_disks;
        self.restored_disks += restored_disks;
        self.changes += changes;
        self.layouts += layouts;
        self.sent_again += sent_again;
        self.doubts += doubts;
        self.pulled += pulled;
        self.hints += hints;
        self.pruned += pruned;
        self.context_entries = self.context_entries.max(*context_entries);
        self.shown_again += shown_again;
        self.undecided += undecided;
    }
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "writes    {} acknowledged, {} indeterminate, {} rejected",
            self.acknowledged, self.indeterminate, self.rejected
        )?;
        writeln!(f, "reads     {} succeeded, {} failed", self.reads, self.failed_reads)?;
        writeln!(
            f,
            "clients   {} requests retried on another node, {} requests or responses lost",
            self.retried, self.lost_clients
        )?;
        writeln!(
            f,
            "messages  {} sent, {} dropped, {} duplicated, {} unsent, {} requests forwarded",
            self.messages, self.dropped, self.repeated, self.unsent, self.forwarded
        )?;
        writeln!(
            f,
            "faults    {} crashes ({} power losses, {} appends not yet durable), {} network \
             partitions, {} pauses, {} clock jumps",
            self.crashes,
            self.power_losses,
            self.undurable_appends,
            self.cuts,
            self.pauses,
            self.clock_jumps
        )?;
        writeln!(
            f,
            "engines   {} flushes, {} compactions, {} bytes of torn writes dropped, {} failed \
             starts",
            self.flushes, self.compactions, self.torn_bytes, self.failed_starts
        )?;
        write!(
            f,
            "disks     {} saves, {} loads and {} WALs failed; {} disks lost, {} restored; {} \
             recoveries, {} ended by resync; {} hints",
            self.failed_saves,
            self.failed_loads,
            self.failed_logs,
            self.lost_disks,
            self.restored_disks,
            self.doubts,
            self.pulled,
            self.hints
        )?;
        if self.changes > 0 {
            write!(f, "\ncluster   {} changes made, {} layouts", self.changes, self.layouts)?;
        }
        if self.sent_again > 0 {
            write!(f, "\nreplicas  {} writes resent after a view change", self.sent_again)?;
        }
        if self.context_entries > 0 {
            write!(
                f,
                "\nsiblings  contexts of up to {} entries, {} pruned, {} values resurrected",
                self.context_entries, self.pruned, self.shown_again
            )?;
        }
        if self.asked_again > 0 {
            write!(
                f,
                "\nretries   {} by write id, {} writes acknowledged on retry",
                self.asked_again, self.confirmed
            )?;
        }
        if self.undecided > 0 {
            write!(f, "\nundecided {} linearizability checks", self.undecided)
        } else {
            Ok(())
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The run's configuration.
    pub config: SimConfig,
    /// The run's counters.
    pub stats: Stats,
    /// The run's duration in virtual time.
    pub virtual_time: Duration,
    /// A hash of all inputs and effects, equal for identical runs. Meaningless if the run was not
    /// traced.
    pub digest: u64,
    /// The number of trace lines, or 0 if the run was not traced.
    pub trace_lines: u64,
    /// The fault schedule.
    pub schedule: Vec<Trouble>,
    /// The client history. Times are in nanoseconds of virtual time.
    pub history: History<Arc<str>>,
    /// The node that each operation in the history was first sent to.
    pub asked: Vec<usize>,
    /// The replicas of each key in the final layout.
    pub replicas: BTreeMap<Arc<str>, Vec<usize>>,
    /// The violations found.
    pub violations: Vec<Violation>,
}

impl Report {
    /// Formats a failure message for a test: the replay command, the first violation of each kind,
    /// and the fault schedule.
    #[must_use]
    pub fn complaint(&self) -> String {
        self.describe(self.violations.iter().map(Violation::kind), &self.config.replay())
    }

    /// Like `complaint`, given the kinds of all violations and the replay command.
    pub(crate) fn describe(
        &self,
        kinds: impl Iterator<Item = &'static str>,
        replay: &str,
    ) -> String {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for kind in kinds {
            *counts.entry(kind).or_default() += 1;
        }
        let counts: Vec<String> =
            counts.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        let mut text = format!("violations: {}; replay with: {replay}", counts.join(", "));
        let first: BTreeMap<_, _> =
            self.violations.iter().rev().map(|it| (it.kind(), it)).collect();
        for violation in first.values() {
            text.push_str(&format!("\n{violation}"));
            for id in violation.witnesses() {
                text.push_str(&format!("\n  #{} was sent to n{}", id.0, self.asked[id.0]));
            }
        }
        for trouble in &self.schedule {
            text.push_str(&format!("\n{trouble}"));
        }
        text
    }
}

impl SimConfig {
    /// The command that replays a run without a scenario of its own, given the `flags` of garbage
    /// collection and gray faults. If flags cannot express the configuration, it is appended.
    pub(crate) fn replay_with(&self, flags: &str) -> String {
        let drawn = Self::from_seed(self.seed);
        let mut command = format!("cargo run -p kvorum-sim -- --seed {}", self.seed);
        let mut expressed = drawn.clone();
        if self.nodes != drawn.nodes {
            expressed = expressed.with_nodes(self.nodes);
            command.push_str(&format!(" --nodes {}", self.nodes));
        }
        if self.replication != expressed.replication {
            expressed = expressed.with_replication(self.replication, self.nodes);
            command.push_str(&format!(" --replication {}", self.replication));
        }
        if self.mode != expressed.mode && self.scenario.is_none() {
            expressed = expressed.with_mode(self.mode);
            command.push_str(&format!(" --mode {}", self.mode));
        }
        if self.consistency != expressed.consistency {
            expressed = expressed.with_consistency(self.consistency);
            command.push_str(&format!(" --consistency {}", self.consistency));
        }
        if let Some(scenario) = self.scenario {
            expressed = expressed.with_scenario(scenario);
            command.push_str(&format!(" --scenario {}", scenario.name()));
        }
        if self.ticks != expressed.ticks {
            command.push_str(&format!(" --ticks {}", self.ticks));
        }
        if let Some(only) = &self.only_faults {
            let ids: Vec<String> = only.iter().map(u32::to_string).collect();
            command.push_str(&format!(" --only-faults={}", ids.join(",")));
        }
        if let Some(sabotage) = self.sabotage {
            command.push_str(&format!(" --sabotage {}", sabotage.name()));
        }
        if self.saturates {
            expressed = expressed.with_saturation();
        }
        command.push_str(flags);
        command.push_str(" --trace");
        let own = self.clone();
        let expressed = Self {
            ticks: own.ticks,
            only_faults: own.only_faults,
            sabotage: own.sabotage,
            traced: own.traced,
            gc: own.gc,
            gray_faults: own.gray_faults,
            protocol: own.protocol,
            upgrades: own.upgrades,
            mistakes: own.mistakes,
            truncations: own.truncations,
            ignores_lost_log_tails: own.ignores_lost_log_tails,
            placement_sabotage: own.placement_sabotage,
            has_sequence_numbers: own.has_sequence_numbers,
            starved: own.starved,
            ..expressed
        };
        if format!("{expressed:?}") != format!("{self:?}") {
            command.push_str(&format!(" (approximate; the exact configuration was {self:?})"));
        }
        command
    }
}
