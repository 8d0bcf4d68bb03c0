//! The command line: replays one seed, or searches a range of seeds.
#![forbid(unsafe_code)]

use std::fmt::{Arguments, Debug};
use std::io::{BufWriter, Write as _};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use kvorum_cluster::{Consistency, GcMutant, Mode};
use kvorum_node::broadcast::BroadcastMutant::{
    self, GapIgnored, NoDedupe, NoResend, RangesOvertake, StaleFilterIgnored, SubscribeAtOnce,
};
use kvorum_node::strong::StrongMutant;
use kvorum_node::{PlacementMutant, Work};
use kvorum_redis_leader::Mutant::{
    KeepProgress, KeepStoppedWrites, SkipStoppedCommand, SkipWatchCheck,
};
use kvorum_sim::{
    Coverage, GcScenario, MOST_NODES, Outcome, PEER_PROTOCOLS, PlacementScenario, PoolScenario,
    Sabotage, Scenario, SimConfig, Stats, StrongScenario, StrongScript, TraceSink,
};

/// Simulates a Kvorum cluster under faults, and checks its guarantees.
#[derive(Debug, Parser)]
#[command(
    name = "kvorum-sim",
    version,
    after_help = "Examples:
  kvorum-sim --seed 42                    run one seed, and print its statistics
  kvorum-sim --seed 42 --trace            also print every input and effect
  kvorum-sim --seeds 0..1000              search a range, and report the smallest failing run
                                          of each failing seed
  kvorum-sim --seeds 0..10000000 --minutes 60
  kvorum-sim --seed 7 --nodes 100         simulate 100 nodes
  kvorum-sim --seeds 0..500 --sabotage overwrite
  kvorum-sim --seeds 0..100 --gc-scenario mixed
  kvorum-sim --seeds 0..100 --strong-scenario any
  kvorum-sim --seeds 0..100 --placement-scenario conversions
  kvorum-sim --seeds 0..100 --pool-scenario alters
  kvorum-sim --seeds 0..100 --saturate
  kvorum-sim --seeds 0..100 --protocol 15 --upgrade

Exit codes: 0 no violations, 1 a violation or a panic, 2 usage error."
)]
struct Options {
    /// Replay this seed
    #[arg(long, value_name = "SEED", conflicts_with = "seeds", required_unless_present = "seeds")]
    seed: Option<u64>,
    /// Search this range of seeds (TO is exclusive)
    #[arg(long, value_name = "FROM..TO", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// Stop the search after this many minutes of real time
    #[arg(
        long,
        value_name = "MINUTES",
        requires = "seeds",
        value_parser = clap::value_parser!(u64).range(1..=100_000)
    )]
    minutes: Option<u64>,
    /// Number of nodes [default: derived from the seed]
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u8).range(1..=MOST_NODES as i64)
    )]
    nodes: Option<u8>,
    /// Replication factor [default: derived from the seed]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=64))]
    replication: Option<u8>,
    /// Conflict resolution mode: lww or causal [default: derived from the seed]
    #[arg(long, value_name = "MODE", value_parser = parse_mode)]
    mode: Option<Mode>,
    /// Quorum type: strict or sloppy [default: derived from the seed]
    #[arg(long, value_name = "KIND", value_parser = parse_consistency)]
    consistency: Option<Consistency>,
    /// Duration of the fault phase, in virtual milliseconds
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u64).range(..=3_600_000))]
    ticks: Option<u64>,
    /// Inject only the scheduled faults with these ids; an empty list injects none
    #[arg(
        long,
        value_name = "ID,...",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "",
        value_parser = parse_ids
    )]
    only_faults: Option<Ids>,
    /// Inject a bug into the simulated I/O layer, to test the checkers
    #[arg(long, value_name = "BUG", value_enum)]
    sabotage: Option<Sabotage>,
    /// Add a scripted scenario to the run
    #[arg(long, value_name = "NAME", value_enum)]
    scenario: Option<Scenario>,
    /// Switch garbage collection off
    #[arg(
        long,
        conflicts_with_all = [
            "gc_scenario", "gc_sabotage",
            "strong", "strong_scenario", "strong_script", "strong_sabotage", "journal",
            "journal_sabotage", "ranges", "moves", "splits", "split_sabotage",
        ]
    )]
    no_gc: bool,
    /// Draw no long delays, wide-area latency, hung or very slow disks, lost log tails, or clocks
    /// that are wrong by hours
    #[arg(long)]
    no_gray_faults: bool,
    /// Use this peer protocol [default: the newest]
    #[arg(long, value_name = "VERSION", value_parser = parse_protocol)]
    protocol: Option<u32>,
    /// Upgrade the nodes one by one during the faults, from --protocol to the newest
    #[arg(long, requires = "protocol", conflicts_with = "strong_script")]
    upgrade: bool,
    /// Let operators make mistakes in --scenario growth [default: derived from the seed]
    #[arg(long, value_name = "BOOL")]
    mistakes: Option<bool>,
    /// Truncate a strong keyspace, or that of a --gc-scenario [default: derived from the seed]
    #[arg(long, value_name = "BOOL")]
    truncations: Option<bool>,
    /// Let nodes whose log has lost its tail start without recovery, to test the checkers
    #[arg(long, conflicts_with = "no_gray_faults")]
    ignore_lost_log_tails: bool,
    /// Use stores without sequence numbers, so that repair has no cursors
    #[arg(long)]
    no_sequence_numbers: bool,
    /// Run a garbage collection scenario
    #[arg(
        long,
        value_name = "NAME",
        value_enum,
        conflicts_with_all = ["scenario", "nodes", "replication", "consistency"]
    )]
    gc_scenario: Option<GcScenario>,
    /// Switch off a rule of garbage collection, to test the checkers
    #[arg(long, value_name = "BUG", value_parser = |text: &str| parse_mutant(text, GcMutant::ALL))]
    gc_sabotage: Option<GcMutant>,
    /// Use a strong keyspace, and check it for linearizability
    #[arg(long, conflicts_with_all = ["mode", "consistency"])]
    strong: bool,
    /// Run a scenario for strong keyspaces (implies --strong)
    #[arg(
        long,
        value_name = "NAME",
        value_enum,
        conflicts_with_all = ["mode", "consistency", "scenario", "gc_scenario"]
    )]
    strong_scenario: Option<StrongScenario>,
    /// Run a script on one key of a strong keyspace, instead of random faults
    #[arg(
        long,
        value_name = "NAME",
        value_enum,
        conflicts_with_all = ["mode", "consistency", "scenario", "gc_scenario", "strong_scenario"]
    )]
    strong_script: Option<StrongScript>,
    /// Switch off a rule of strong keyspaces, such as no-promise (implies --strong)
    #[arg(
        long,
        value_name = "BUG",
        value_parser = |text: &str| parse_mutant(text, StrongMutant::ALL),
        conflicts_with_all = ["mode", "consistency"]
    )]
    strong_sabotage: Option<StrongMutant>,
    /// Give the strong keyspace journals, and check transactions and feeds (implies --strong)
    #[arg(long, conflicts_with_all = ["mode", "consistency"])]
    journal: bool,
    /// Give the strong keyspace placement `range`, in several journals (implies --journal)
    #[arg(long, conflicts_with_all = ["mode", "consistency", "strong_script"])]
    ranges: bool,
    /// Move random ranges between those journals (implies --ranges)
    #[arg(long, conflicts_with_all = ["mode", "consistency", "strong_script"])]
    moves: bool,
    /// Let the split policy choose those moves (implies --moves)
    #[arg(long, conflicts_with_all = ["mode", "consistency", "strong_script"])]
    splits: bool,
    /// Let that policy never plan a second move for a journal (implies --splits)
    #[arg(long, conflicts_with_all = ["mode", "consistency", "strong_script"])]
    split_sabotage: bool,
    /// Switch off a rule of journals, such as no-replay (implies --journal)
    #[arg(
        long,
        value_name = "BUG",
        value_parser = |text: &str| parse_mutant(text, &journal_mutants()),
        conflicts_with_all = ["mode", "consistency"]
    )]
    journal_sabotage: Option<kvorum_journal::Mutant>,
    /// Switch off a rule of broadcasts, such as no-resend
    #[arg(
        long,
        value_name = "BUG",
        value_parser = |text: &str| {
            let all = [
                NoResend, NoDedupe, GapIgnored, SubscribeAtOnce, StaleFilterIgnored, RangesOvertake,
            ];
            parse_mutant(text, &all)
        },
        requires = "journal"
    )]
    broadcast_sabotage: Option<BroadcastMutant>,
    /// Omit a rule of the Redis leader, in the strong scenarios `redis` and `cache`
    #[arg(
        long,
        value_name = "BUG",
        value_parser = |text: &str| parse_mutant(
            text,
            &[SkipWatchCheck, KeepProgress, SkipStoppedCommand, KeepStoppedWrites],
        ),
        requires = "strong_scenario"
    )]
    redis_sabotage: Option<kvorum_redis_leader::Mutant>,
    /// Run a scenario of range reads or conversions
    #[arg(
        long,
        value_name = "NAME",
        value_enum,
        conflicts_with_all = [
            "scenario", "nodes", "replication", "consistency", "protocol", "no_gc", "gc_scenario",
            "strong", "strong_scenario", "strong_script", "strong_sabotage", "journal",
            "journal_sabotage", "ranges", "moves", "splits", "split_sabotage",
        ]
    )]
    placement_scenario: Option<PlacementScenario>,
    /// Run a scenario of keyspaces with their own replicas
    #[arg(
        long,
        value_name = "NAME",
        value_enum,
        conflicts_with_all = [
            "scenario", "nodes", "replication", "mode", "consistency", "protocol", "no_gc",
            "gc_scenario", "strong", "strong_scenario", "strong_script", "strong_sabotage",
            "journal", "journal_sabotage", "ranges", "moves", "splits", "split_sabotage",
            "placement_scenario", "saturate",
        ]
    )]
    pool_scenario: Option<PoolScenario>,
    /// Switch off a rule of range reads, conversions or pools, such as thaw-early
    #[arg(
        long,
        value_name = "BUG",
        value_parser = |text: &str| parse_mutant(text, PLACEMENT_MUTANTS)
    )]
    placement_sabotage: Option<PlacementMutant>,
    /// Overload every shard with reads, and check that all background work finishes meanwhile
    #[arg(long)]
    saturate: bool,
    /// Give one kind of background work, such as hints, no slots while requests are late
    #[arg(
        long,
        value_name = "WORK",
        value_parser = |text: &str| parse_mutant(text, STARVABLE),
        requires = "saturate"
    )]
    starve: Option<Work>,
    /// The maximum number of runs spent on shrinking each failure
    #[arg(long, value_name = "RUNS", default_value_t = 200)]
    shrink_runs: u32,
    /// Print every input and effect of the nodes
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Print the trace digest, for comparing runs (implied by --trace)
    #[arg(long, requires = "seed")]
    digest: bool,
}

const PLACEMENT_MUTANTS: &[PlacementMutant] = &[
    PlacementMutant::WritesWhileFrozen,
    PlacementMutant::HintsNotDrained,
    PlacementMutant::ReadOneReplica,
    PlacementMutant::CopyToOneReplica,
    PlacementMutant::LateCopies,
    PlacementMutant::ThawEarly,
    PlacementMutant::KeepPartition,
    PlacementMutant::OldCursor,
    PlacementMutant::RangeIgnoresReach,
    PlacementMutant::SkippedTombstonesIgnored,
    PlacementMutant::WritesLeaveGaps,
    PlacementMutant::ProposalsNotSettled,
    PlacementMutant::NoHandover,
    PlacementMutant::AnyCentreStores,
    PlacementMutant::OldCopiesIgnored,
    PlacementMutant::UnknownPartitionUnchecked,
];

/// The kinds of background work that wait for slots.
const STARVABLE: &[Work] = &[
    Work::Repair,
    Work::Stream,
    Work::Verification,
    Work::Hints,
    Work::Purge,
    Work::Move,
    Work::Conversion,
    Work::Bulk,
    Work::ForwardedBulk,
];

/// Fault ids.
#[derive(Clone, Debug)]
struct Ids(Vec<u32>);

fn parse_ids(text: &str) -> Result<Ids, String> {
    let ids = text.split(',').filter(|id| !id.is_empty()).map(str::parse).collect::<Result<_, _>>();
    ids.map(Ids).map_err(|_| format!("`{text}` is not a list of fault ids, such as 3,17"))
}

fn parse_consistency(text: &str) -> Result<Consistency, String> {
    let all = [Consistency::Strict, Consistency::Sloppy];
    let named = all.into_iter().find(|consistency| consistency.to_string() == text);
    named.ok_or_else(|| format!("`{text}` is neither strict nor sloppy"))
}

fn parse_protocol(text: &str) -> Result<u32, String> {
    let protocol = text.parse().ok().filter(|protocol| PEER_PROTOCOLS.contains(protocol));
    protocol.ok_or_else(|| format!("`{text}` is not one of the peer protocols {PEER_PROTOCOLS:?}"))
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let parsed =
        text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    parsed
        .filter(|range: &Range<u64>| !range.is_empty())
        .ok_or_else(|| format!("`{text}` is not a non-empty range of seeds, such as 0..100"))
}

impl Options {
    fn simulation(&self, seed: u64) -> SimConfig {
        let mut config = SimConfig::from_seed(seed);
        if let Some(nodes) = self.nodes {
            config = config.with_nodes(usize::from(nodes));
        }
        if let Some(replication) = self.replication {
            let (replication, nodes) = (replication.min(config.nodes as u8), config.nodes);
            config = config.with_replication(replication, nodes);
        }
        if let Some(mode) = self.mode {
            config = config.with_mode(mode);
        }
        config.only_faults = self.only_faults.as_ref().map(|ids| ids.0.clone());
        // Set before the scenario, which may depend on it or override it.
        if let Some(consistency) = self.consistency {
            config = config.with_consistency(consistency);
        }
        if let Some(scenario) = self.scenario {
            config = config.with_scenario(scenario);
        }
        config.sabotage = self.sabotage;
        config.traced = self.digest;
        let mut simulation = config.standard();
        simulation.gray_faults = !self.no_gray_faults;
        simulation.protocol = self.protocol.unwrap_or(simulation.protocol);
        simulation.upgrades = self.upgrade;
        simulation.mistakes = self.mistakes;
        simulation.truncations = self.truncations;
        simulation.ignores_lost_log_tails = self.ignore_lost_log_tails;
        simulation.has_sequence_numbers &= !self.no_sequence_numbers;
        if self.no_gc {
            simulation.gc = None;
        }
        if let Some(scenario) = self.gc_scenario {
            simulation = simulation.with_gc_scenario(scenario);
        }
        if let Some(sabotage) = self.gc_sabotage {
            simulation = simulation.with_gc_sabotage(sabotage);
        }
        if let Some(scenario) = self.strong_scenario {
            simulation = simulation.with_strong_scenario(scenario);
        } else if self.strong {
            simulation = simulation.with_strong();
        }
        if let Some(script) = self.strong_script {
            simulation = simulation.with_strong_script(script);
        }
        if let Some(mutant) = self.strong_sabotage {
            simulation = simulation.with_strong_sabotage(mutant);
        }
        if let Some(mutant) = self.redis_sabotage {
            simulation = simulation.with_redis_sabotage(mutant);
        }
        if let Some(mutant) = self.broadcast_sabotage {
            simulation = simulation.with_broadcast_sabotage(mutant);
        }
        if let Some(mutant) = self.journal_sabotage {
            simulation = simulation.with_journal_sabotage(mutant);
        } else if self.journal {
            simulation = simulation.with_journal();
        }
        if self.split_sabotage {
            simulation = simulation.with_split_sabotage(kvorum_split::Mutant::PlannedCountsAsDone);
        } else if self.splits {
            simulation = simulation.with_splits();
        } else if self.moves {
            simulation = simulation.with_moves();
        } else if self.ranges {
            simulation = simulation.with_ranges();
        }
        if let Some(scenario) = self.placement_scenario {
            simulation = simulation.with_placement_scenario(scenario);
        }
        if let Some(scenario) = self.pool_scenario {
            simulation = simulation.with_pool_scenario(scenario);
        }
        simulation.placement_sabotage = self.placement_sabotage;
        if self.saturate && simulation.allows_saturation() {
            simulation = simulation.with_saturation();
        }
        simulation.starved = self.starve;
        simulation.ticks = self.ticks.unwrap_or(simulation.ticks);
        simulation
    }
}

/// Accepts `no-promise` as well as `NoPromise`.
fn parse_mutant<M: Copy + Debug>(text: &str, all: &[M]) -> Result<M, String> {
    let is_named = |mutant: &M| format!("{mutant:?}").eq_ignore_ascii_case(&text.replace('-', ""));
    let found = all.iter().copied().find(is_named);
    found.ok_or_else(|| format!("expected one of {all:?}"))
}

fn parse_mode(name: &str) -> Result<Mode, &'static str> {
    match name.parse() {
        Ok(mode @ (Mode::Lww | Mode::Causal)) => Ok(mode),
        Ok(Mode::Strong) | Err(_) => Err("use lww or causal; `--strong` adds a strong keyspace"),
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    let has_ranges = options.ranges || options.moves || options.splits || options.split_sabotage;
    let has_journals = options.journal || has_ranges || options.journal_sabotage.is_some();
    if (options.strong || options.strong_sabotage.is_some() || has_journals)
        && options.scenario.is_some_and(|scenario| !scenario.suits_strong_keyspaces())
    {
        eprintln!(
            "kvorum-sim: that scenario loses committed writes, or tests consistency levels; use \
             another one with --strong"
        );
        return ExitCode::from(2);
    }
    if has_ranges && options.strong_scenario.is_some_and(|scenario| !scenario.allows_ranges()) {
        eprintln!(
            "kvorum-sim: conversions, rollbacks and slow-leader-disk cannot run with placement \
             `range`; use another scenario with --ranges"
        );
        return ExitCode::from(2);
    }
    if let Some(seed) = options.seed.or(options.seeds.as_ref().map(|seeds| seeds.start))
        && let (Some(replication), nodes) = (options.replication, options.simulation(seed).nodes)
        && usize::from(replication) > nodes
    {
        eprintln!("kvorum-sim: {nodes} nodes cannot hold {replication} replicas; increase --nodes");
        return ExitCode::from(2);
    }
    // No seed chooses a script, so one seed speaks for all.
    if options.saturate && !options.simulation(0).allows_saturation() {
        eprintln!(
            "kvorum-sim: scripts and rollbacks need their requests to succeed; use another \
             scenario with --saturate"
        );
        return ExitCode::from(2);
    }
    let clean = match (options.seed, &options.seeds) {
        (Some(seed), _) => replay(options.simulation(seed), &options),
        (None, Some(seeds)) => search(seeds.clone(), &options),
        (None, None) => unreachable!("the parser requires one of them"),
    };
    if clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(simulation: SimConfig, options: &Options) -> bool {
    let sink = options.trace.then(|| {
        let mut out = BufWriter::new(std::io::stdout());
        Box::new(move |line: &str| drop(writeln!(out, "{line}"))) as TraceSink
    });
    print_line(format_args!("{simulation:?}"));
    let started = now();
    let collects_garbage = simulation.gc.is_some();
    let Ok(outcome) = catch_unwind(AssertUnwindSafe(|| simulation.run(sink))) else {
        return false;
    };
    let report = &outcome.report;
    let seconds = started.elapsed().as_secs_f64();
    print_line(format_args!("{}", report.stats));
    if collects_garbage {
        print_garbage(&outcome.coverage);
    }
    print_ranges(&outcome.coverage);
    print_alters(&outcome.coverage);
    print_flood(&outcome.coverage);
    print_outage(outcome.coverage.outage_ms);
    if report.trace_lines > 0 {
        print_line(format_args!(
            "trace     {} lines, digest {:016x}",
            report.trace_lines, report.digest
        ));
    }
    print_speed(&report.stats, report.virtual_time, seconds);
    let clean = outcome.is_clean();
    if clean {
        print_line(format_args!("verdict   no violations"));
    } else {
        print_line(format_args!("{}", outcome.complaint()));
        if !options.trace {
            print_line(format_args!(
                "\nsmallest failing run: {}",
                outcome.shrink(options.shrink_runs).complaint()
            ));
        }
    }
    clean
}

fn search(seeds: Range<u64>, options: &Options) -> bool {
    let (count, started) = (seeds.end - seeds.start, now());
    let (mut total, mut virtual_time, mut bad) = (Stats::default(), Duration::ZERO, Vec::new());
    let (mut last_progress, mut done) = (started, 0);
    let mut outage_ms = 0;
    let ends = |started: std::time::Duration| {
        options.minutes.is_some_and(|minutes| started.as_secs() >= 60 * minutes)
    };
    for seed in seeds {
        if ends(started.elapsed()) {
            break;
        }
        done += 1;
        // A panic counts as a failure, and the search continues.
        match catch_unwind(|| options.simulation(seed).run(None)) {
            Ok(outcome) => {
                total.add(&outcome.report.stats);
                outage_ms = outage_ms.max(outcome.coverage.outage_ms);
                virtual_time += outcome.report.virtual_time;
                if !outcome.is_clean() {
                    bad.push(seed);
                    print_shrunk(outcome, options.shrink_runs);
                }
            }
            Err(_) => bad.push(seed),
        }
        if last_progress.elapsed() > Duration::from_secs(5) {
            last_progress = now();
            eprintln!(
                "{done} of {count} seeds, {} failed, {:.0} virtual minutes",
                bad.len(),
                virtual_time.as_secs_f64() / 60.0
            );
        }
    }
    let seconds = started.elapsed().as_secs_f64();
    print_line(format_args!("{total}"));
    print_outage(outage_ms);
    print_line(format_args!(
        "total     {done} seeds, {:.1} virtual minutes",
        virtual_time.as_secs_f64() / 60.0
    ));
    print_speed(&total, virtual_time, seconds);
    match bad.len() {
        0 => print_line(format_args!("verdict   no violations")),
        found => print_line(format_args!("verdict   {found} seeds failed: {bad:?}")),
    }
    bad.is_empty()
}

/// Shrinks a failing run and prints the result.
fn print_shrunk(outcome: Outcome, tries: u32) {
    let (seed, config) = (outcome.report.config.seed, outcome.report.config.replay());
    print_line(format_args!("seed {seed} failed: {config}"));
    print_line(format_args!("smallest failing run: {}\n", outcome.shrink(tries).complaint()));
}

fn print_garbage(coverage: &Coverage) {
    print_line(format_args!(
        "garbage   {} versions purged, {} values mirrored away, {} records kept for retries; {} \
         writes arrived below a floor, {} during a checkpoint; {} crashes in checkpoints",
        coverage.versions_purged,
        coverage.values_mirrored_away,
        coverage.garbage_kept_for_retries,
        coverage.writes_below_floor,
        coverage.writes_in_closed_period,
        coverage.crashes_in_checkpoints
    ));
}

fn print_ranges(coverage: &Coverage) {
    if coverage.commits_across_journals > 0 {
        print_line(format_args!(
            "ranges    {} commits across journals, {} lock waits, {} restarts, {} moves; {} cuts \
             checked",
            coverage.commits_across_journals,
            coverage.lock_waits,
            coverage.transaction_restarts,
            coverage.range_moves,
            coverage.cuts
        ));
    }
}

fn print_alters(coverage: &Coverage) {
    let Coverage { alters_by_conversion, alters_by_range_moves, alters_by_replica_moves, .. } =
        coverage;
    if alters_by_conversion + alters_by_range_moves + alters_by_replica_moves > 0 {
        print_line(format_args!(
            "alters    {alters_by_conversion} by conversion, {alters_by_range_moves} by range \
             moves, {alters_by_replica_moves} by replica moves; {} ended under faults",
            coverage.alters_ended_under_faults
        ));
    }
}

fn print_flood(coverage: &Coverage) {
    let Coverage { waves, saturating_waves, .. } = coverage;
    if *waves > 0 {
        print_line(format_args!("flood     {saturating_waves} of {waves} waves saturated a shard"));
    }
}

fn journal_mutants() -> Vec<kvorum_journal::Mutant> {
    use kvorum_journal::Mutant;
    [
        Mutant::ALL,
        Mutant::OF_HISTORIES,
        Mutant::OF_SHORTCUTS,
        Mutant::OF_SLICES,
        Mutant::OF_CAPACITY,
        Mutant::OF_RANGES,
        Mutant::OF_PARTS,
        Mutant::OF_MOVES,
        Mutant::OF_MISSED_LOSSES,
        Mutant::OF_FALSE_LOSSES,
        &[Mutant::StepsAwaitOwnDisk, Mutant::SnapshotLacksCommits],
    ]
    .concat()
}

fn print_outage(outage_ms: u64) {
    if outage_ms > 0 {
        print_line(format_args!(
            "progress  no update failed later than {outage_ms} ms into a fault"
        ));
    }
}

fn print_speed(stats: &Stats, virtual_time: Duration, seconds: f64) {
    print_line(format_args!(
        "speed     {} events in {seconds:.2} s: {:.0} events/s, {:.0} virtual seconds per second",
        stats.events,
        stats.events as f64 / seconds,
        virtual_time.as_secs_f64() / seconds
    ));
}

/// Prints a line, ignoring errors such as a pipe closed by `head`.
fn print_line(line: Arguments<'_>) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the search speed is measured in real time"
)]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}
