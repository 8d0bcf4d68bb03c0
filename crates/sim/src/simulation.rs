//! The kinds of runs, the command that replays one, and its result.

pub(crate) mod shrink;

use core::fmt;
use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use clap::ValueEnum;
use kvorum_cluster::{DEFAULT_KEYSPACE, GcMutant};
use kvorum_record::KeyspaceId;

use crate::config::SimConfig;
use crate::config::placement::PlacementScenario;
use crate::config::pools::PoolScenario;
use crate::config::scenario::Scenario;
use crate::coverage::Coverage;
use crate::environment::trace::TraceSink;
use crate::gc::faults::GcTrouble;
use crate::gc::violation::GcViolation;
use crate::gc::{GcConfig, GcScenario};
use crate::gray::GrayTrouble;
use crate::report::Report;
use crate::strong::StrongConfig;
use crate::strong::violation::StrongViolation;
use crate::verdict::Violation;
use crate::verdict::repair::RepairViolation;
use crate::world::World;

/// The peer protocols that simulated nodes support, as real ones do.
pub const PEER_PROTOCOLS: RangeInclusive<u32> = kvorum_wire::PEER_PROTOCOLS;

/// The result of a [`SimConfig`].
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The statistics, the history, and the violations of the general checkers.
    pub report: Report,
    /// The rare situations that the run reached.
    pub coverage: Coverage,
    /// The violations of the garbage collection checkers.
    pub(crate) gc_violations: Vec<GcViolation>,
    /// The violations of the checkers for strong keyspaces.
    pub(crate) strong_violations: Vec<StrongViolation>,
    pub(crate) repair_violations: Vec<RepairViolation>,
    pub(crate) placement_violations: Vec<String>,
    pub(crate) placement_log: Vec<String>,
    pub(crate) gray_schedule: Vec<GrayTrouble>,
    pub(crate) gc_schedule: Vec<GcTrouble>,
}

/// A violation that any of the checkers has found.
#[derive(Clone, Copy, Debug)]
pub enum AnyViolation<'a> {
    /// From the checkers of every run.
    General(&'a Violation),
    /// From those of garbage collection.
    Gc(&'a GcViolation),
    /// From those of strong keyspaces.
    Strong(&'a StrongViolation),
    /// From those of repair cursors and verification.
    Repair(&'a RepairViolation),
    /// From those of range reads and conversions, as a description.
    Placement(&'a str),
}

impl AnyViolation<'_> {
    /// The name of the checker.
    #[must_use]
    pub fn kind(self) -> &'static str {
        match self {
            Self::General(violation) => violation.kind(),
            Self::Gc(violation) => violation.kind.name(),
            Self::Strong(violation) => violation.kind.name(),
            Self::Repair(violation) => violation.kind.name(),
            Self::Placement(_) => "placement",
        }
    }
}

impl fmt::Display for AnyViolation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::General(violation) => write!(f, "{violation}"),
            Self::Gc(violation) => write!(f, "{violation}"),
            Self::Strong(violation) => write!(f, "{violation}"),
            Self::Repair(violation) => write!(f, "{violation}"),
            Self::Placement(what) => write!(f, "placement: {what}"),
        }
    }
}

impl SimConfig {
    /// Adds garbage collection and gray faults, as the command line does. A drawn configuration has
    /// neither, because checkpoints would repair the damage of many sabotages.
    ///
    /// ```
    /// use kvorum_sim::SimConfig;
    ///
    /// let config = SimConfig { ticks: 500, ..SimConfig::from_seed(42) };
    /// let outcome = config.standard().run(None);
    /// assert!(outcome.is_clean(), "{}", outcome.complaint());
    /// ```
    #[must_use]
    pub fn standard(self) -> Self {
        Self { gray_faults: true, ..self.with_gc() }
    }

    /// Switches garbage collection on.
    #[must_use]
    pub fn with_gc(self) -> Self {
        Self { gc: Some(self.gc.unwrap_or_default()), ..self }
    }

    /// Switches garbage collection on, and adapts the configuration to a scenario.
    #[must_use]
    pub fn with_gc_scenario(self, scenario: GcScenario) -> Self {
        let gc = GcConfig { scenario: Some(scenario), ..self.gc.unwrap_or_default() };
        Self { gc: Some(gc), ..scenario.configure(self) }
    }

    /// Switches garbage collection on, without one of its rules.
    #[must_use]
    pub fn with_gc_sabotage(self, sabotage: GcMutant) -> Self {
        let gc = GcConfig { sabotage: Some(sabotage), ..self.gc.unwrap_or_default() };
        Self { gc: Some(gc), ..self }
    }

    /// Switches garbage collection on, and adapts the configuration to a scenario of placements.
    #[must_use]
    pub fn with_placement_scenario(self, scenario: PlacementScenario) -> Self {
        Self { placement: Some(scenario), ..scenario.configure(self) }.with_gc()
    }

    /// Executes and checks the run. Trace lines go to `sink`.
    ///
    /// # Panics
    /// If the configuration is invalid.
    #[must_use]
    pub fn run(self, sink: Option<TraceSink>) -> Outcome {
        World::new(self, sink).execute()
    }

    /// The command that replays this run.
    #[must_use]
    pub fn replay(&self) -> String {
        if let Some(pools) = self.pools {
            return self.replay_pools(pools.scenario);
        }
        if let Some(strong) = self.strong {
            return self.replay_strong(strong);
        }
        let GcConfig { scenario, sabotage } = self.gc.unwrap_or_default();
        let SimConfig { seed, mode, ticks, ref only_faults, .. } = *self;
        let mut flags = self.common_flags();
        flags.extend(scenario.map(|scenario| format!(" --gc-scenario {}", name(scenario))));
        flags.extend(sabotage.map(|it| format!(" --gc-sabotage {it:?}")));
        flags
            .extend(self.placement.map(|placed| format!(" --placement-scenario {}", name(placed))));
        flags.extend(self.placement_sabotage.map(|bug| format!(" --placement-sabotage {bug:?}")));
        if scenario.is_none() && self.placement.is_none() {
            return self.replay_with(&flags);
        }
        flags.extend(self.sabotage.map(|it| format!(" --sabotage {}", name(it))));
        if let Some(only) = only_faults {
            let ids: Vec<String> = only.iter().map(u32::to_string).collect();
            flags.push_str(&format!(" --only-faults={}", ids.join(",")));
        }
        format!(
            "cargo run -p kvorum-sim -- --seed {seed} --mode {mode} --ticks {ticks}{flags} --trace"
        )
    }

    /// Whether nodes repair with cursors at some point, for which they need Merkle trees.
    pub(crate) fn has_cursors(&self) -> bool {
        let has_trees = self.repairs || self.gc.is_some();
        has_trees && self.has_sequence_numbers
    }

    /// The keyspace that clients use. A strong one is known here only in a run with pools.
    pub(crate) fn workload_keyspace(&self) -> KeyspaceId {
        if self.placement.is_some() || self.pools.is_some() {
            return KeyspaceId(DEFAULT_KEYSPACE.0 + 1);
        }
        self.keyspace()
    }

    /// Whether the run follows conversions, and waits for the last one.
    pub(crate) fn may_convert(&self) -> bool {
        self.placement.is_some()
            || self.pools.is_some()
            || self.strong.is_some_and(StrongConfig::converts)
    }

    pub(crate) fn converts_at_random(&self) -> bool {
        self.placement == Some(PlacementScenario::Conversions)
    }

    /// Whether the run lasts for several grace periods, with the workload of `client::churn`.
    pub(crate) fn has_churn(&self) -> bool {
        self.gc.is_some_and(|gc| gc.scenario.is_some()) || self.converts_at_random()
    }

    pub(crate) fn has_mistakes(&self) -> bool {
        self.scenario == Some(Scenario::Growth) && self.mistakes.unwrap_or(self.seed % 4 == 2)
    }

    /// Whether the keyspace is truncated, as it is by default on one seed in `one_in`.
    pub(crate) fn has_truncations(&self, one_in: u64) -> bool {
        self.truncations.unwrap_or(self.seed.is_multiple_of(one_in))
    }

    /// The flags that any kind of run can have, each after a space.
    fn common_flags(&self) -> String {
        let protocol = format!(" --protocol {}", self.protocol);
        let flags = [
            (self.gc.is_none(), " --no-gc"),
            (!self.has_sequence_numbers, " --no-sequence-numbers"),
            (!self.gray_faults, " --no-gray-faults"),
            (self.upgrades || self.protocol != *PEER_PROTOCOLS.end(), &protocol),
            (self.upgrades, " --upgrade"),
            (self.mistakes == Some(true), " --mistakes true"),
            (self.mistakes == Some(false), " --mistakes false"),
            (self.truncations == Some(true), " --truncations true"),
            (self.truncations == Some(false), " --truncations false"),
            (self.ignores_lost_log_tails, " --ignore-lost-log-tails"),
            (self.saturates, " --saturate"),
        ];
        let flags = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag));
        let mut flags: String = flags.collect();
        flags.extend(self.starved.map(|work| format!(" --starve {work:?}")));
        flags
    }

    fn replay_pools(&self, scenario: PoolScenario) -> String {
        let SimConfig { seed, ticks, .. } = *self;
        let scenario = name(scenario);
        let mut flags = vec![format!("--seed {seed} --ticks {ticks} --pool-scenario {scenario}")];
        flags.extend(self.placement_sabotage.map(|bug| format!("--placement-sabotage {bug:?}")));
        flags.extend(self.sabotage.map(|bug| format!("--sabotage {}", name(bug))));
        if let Some(only) = &self.only_faults {
            let ids: Vec<String> = only.iter().map(u32::to_string).collect();
            flags.push(format!("--only-faults={}", ids.join(",")));
        }
        format!("cargo run -p kvorum-sim -- {}{} --trace", flags.join(" "), self.common_flags())
    }

    fn replay_strong(&self, strong: StrongConfig) -> String {
        let SimConfig { seed, nodes, replication, ticks, scenario, .. } = *self;
        let gc = self.gc.unwrap_or_default();
        let mut flags = vec![format!("--seed {seed} --ticks {ticks} --strong")];
        if let Some(script) = strong.script {
            flags.push(format!("--strong-script {}", name(script)));
        } else if strong.is_drawn {
            flags.push("--strong-scenario any".to_owned());
        } else {
            flags.extend(strong.scenario.map(|it| format!("--strong-scenario {}", name(it))));
            flags.extend(gc.scenario.map(|it| format!("--gc-scenario {}", name(it))));
            if gc.scenario.is_none() {
                flags.extend(scenario.map(|it| format!("--scenario {}", name(it))));
            }
        }
        let drawn = SimConfig::from_seed(seed);
        if flags.len() == 1 && (nodes, replication) != (drawn.nodes, drawn.replication) {
            flags.push(format!("--nodes {nodes} --replication {replication}"));
        }
        flags.extend(gc.sabotage.map(|it| format!("--gc-sabotage {it:?}")));
        flags.extend(strong.has_journals.then(|| "--journal".to_owned()));
        if strong.split_sabotage.is_some() {
            flags.push("--split-sabotage".to_owned());
        } else if strong.has_splits {
            flags.push("--splits".to_owned());
        } else if strong.has_moves {
            flags.push("--moves".to_owned());
        } else if strong.has_ranges {
            flags.push("--ranges".to_owned());
        }
        flags.extend(strong.journal_sabotage.map(|bug| format!("--journal-sabotage {bug:?}")));
        flags.extend(strong.redis_sabotage.map(|bug| format!("--redis-sabotage {bug:?}")));
        flags.extend(strong.broadcast_sabotage.map(|bug| format!("--broadcast-sabotage {bug:?}")));
        flags.extend(self.placement_sabotage.map(|bug| format!("--placement-sabotage {bug:?}")));
        flags.extend(strong.sabotage.map(|it| format!("--strong-sabotage {it:?}")));
        flags.extend(self.sabotage.map(|it| format!("--sabotage {}", name(it))));
        if let Some(only) = &self.only_faults {
            let ids: Vec<String> = only.iter().map(u32::to_string).collect();
            flags.push(format!("--only-faults={}", ids.join(",")));
        }
        format!("cargo run -p kvorum-sim -- {}{} --trace", flags.join(" "), self.common_flags())
    }
}

impl Outcome {
    /// The violations of all checkers.
    pub fn violations(&self) -> impl Iterator<Item = AnyViolation<'_>> {
        let strong = self.strong_violations.iter().map(AnyViolation::Strong);
        let gc = self.gc_violations.iter().map(AnyViolation::Gc);
        let general = self.report.violations.iter().map(AnyViolation::General);
        let repair = self.repair_violations.iter().map(AnyViolation::Repair);
        let placement = self.placement_violations.iter().map(|what| AnyViolation::Placement(what));
        strong.chain(gc).chain(general).chain(repair).chain(placement)
    }

    /// Whether no checker found a violation.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.violation_kinds().next().is_none()
    }

    /// For each violation, the name of the checker that reported it.
    pub fn violation_kinds(&self) -> impl Iterator<Item = &'static str> {
        self.violations().map(AnyViolation::kind)
    }

    /// Formats a failure message: the replay command, the first violation of each kind, and the
    /// fault schedule.
    #[must_use]
    pub fn complaint(&self) -> String {
        let mut text = self.report.describe(self.violation_kinds(), &self.report.config.replay());
        text.extend(self.gray_schedule.iter().map(|trouble| format!("\n{trouble}")));
        text.extend(self.gc_schedule.iter().map(|trouble| format!("\n{trouble}")));
        let mut gc = BTreeMap::new();
        let mut strong = BTreeMap::new();
        for violation in self.violations() {
            match violation {
                AnyViolation::General(_) | AnyViolation::Repair(_) | AnyViolation::Placement(_) => {
                    continue;
                }
                AnyViolation::Gc(found) => gc.entry(found.kind).or_insert(violation),
                AnyViolation::Strong(found) => strong.entry(found.kind).or_insert(violation),
            };
        }
        text.extend(gc.values().chain(strong.values()).map(|violation| format!("\n{violation}")));
        text.extend(self.repair_violations.iter().map(|violation| format!("\n{violation}")));
        text.extend(self.placement_log.iter().map(|line| format!("\n{line}")));
        let placement = self.placement_violations.iter().take(3);
        text.extend(placement.map(|what| format!("\n{}", AnyViolation::Placement(what))));
        text
    }

    /// The ids of all scheduled faults.
    pub(crate) fn fault_ids(&self) -> Vec<u32> {
        let general = self.report.schedule.iter().map(|trouble| trouble.id);
        let gray = self.gray_schedule.iter().map(|trouble| trouble.id);
        general.chain(gray).chain(self.gc_schedule.iter().map(|trouble| trouble.id)).collect()
    }
}

/// The name of a value on the command line.
fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}
