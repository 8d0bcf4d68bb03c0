//! Repair with cursors, on three real shards under scripted faults and seeded timing.

mod check;
mod cluster;
mod disk;
mod scenarios;

use kvorum_node::RepairMutant::{self, *};

use Bug::*;
use cluster::Cluster;

const SEEDS: u64 = 3;
const FALSE_CURSOR: &str = "false cursor";
const RESURRECTION: &str = "deleted value is back";

/// A broken rule, in the shards or in their I/O layer.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    Shard(RepairMutant),
    StopAtTarget,
    CompactionZeroes,
    OpeningLoggedLate,
    SkipBallotOnly,
    StaleTrees,
}

fn run(scenario: fn(&mut Cluster), seed: u64, bug: Option<Bug>) {
    println!("seed {seed}, bug {bug:?}");
    let mut cluster = Cluster::new(seed, bug);
    scenario(&mut cluster);
    cluster.settle();
    cluster.check_rest();
}

/// The scenario must pass on all seeds, and each bug must cause its violation on one of them.
fn check(scenario: fn(&mut Cluster), bugs: &[(Bug, &str)]) {
    (0..SEEDS).for_each(|seed| run(scenario, seed, None));
    for &(bug, violation) in bugs {
        let is_caught = (0..SEEDS).any(|seed| {
            std::panic::catch_unwind(|| run(scenario, seed, Some(bug))).is_err_and(|panic| {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                text.or(panic.downcast_ref().copied()).is_some_and(|text| text.contains(violation))
            })
        });
        assert!(is_caught, "{bug:?} does not cause `{violation}`");
    }
}

macro_rules! table {
    ($($scenario:ident: $bugs:expr,)*) => {$(
        #[test]
        fn $scenario() {
            check(scenarios::$scenario, &$bugs);
        }
    )*};
}

table! {
    outages_cost_what_changed: [
        (Shard(CursorBeforeRecords), FALSE_CURSOR),
        (Shard(ShortHashes), FALSE_CURSOR),
        (Shard(IdleCursorsStale), "examined too much"),
    ],
    source_compacts_and_crashes: [
        (Shard(IdleAfterStart), FALSE_CURSOR),
        (CompactionZeroes, FALSE_CURSOR),
        (StaleTrees, FALSE_CURSOR),
    ],
    writes_overtake_a_fetch: [
        (Shard(TargetAtEnd), FALSE_CURSOR),
        (Shard(AppendUnchanged), "needless append"),
        (StopAtTarget, FALSE_CURSOR),
    ],
    fetch_is_lost: [(Shard(SkipFailedPage), FALSE_CURSOR)],
    catalog_arrives_late: [(Shard(OldCatalog), FALSE_CURSOR)],
    leader_changes: [(Shard(LeaderMovesCursor), FALSE_CURSOR), (SkipBallotOnly, FALSE_CURSOR)],
    source_rolls_back: [(Shard(NoCap), FALSE_CURSOR), (OpeningLoggedLate, FALSE_CURSOR)],
    source_forgets_an_opening: [(Shard(TrustUnknownOpening), FALSE_CURSOR)],
    openings_are_corrupt: [(Shard(CursorOutlivesVersion), FALSE_CURSOR)],
    source_rolls_back_and_forth: [(Shard(TargetNotChecked), FALSE_CURSOR)],
    source_recovers_during_a_pull: [(Shard(CompleteAtEnd), FALSE_CURSOR)],
    recovery_meets_a_slow_log: [
        (Shard(FetchWithoutWait), "recovery misses a write"),
        (Shard(PositionOutlivesVersion), "recovery misses a write"),
    ],
    old_disk_gets_cursors: [(Shard(StreamSinceCursor), RESURRECTION)],
    mirror_meets_an_old_disk: [(Shard(ResumeWithoutFloor), RESURRECTION)],
    streams_resume: [(Shard(ResumeWithNewTarget), FALSE_CURSOR)],
    mirrors_resume: [],
    clean_restart_reads_nothing: [],
    garbage_overflows_the_index: [(Shard(GarbageBoundRaised), "garbage remains")],
    crash_rebuilds_trees_slowly: [(Shard(NeverRebuild), "expected all trees")],
    verification_finds_losses: [
        (Shard(VerifyFromCursor), "expected healing"),
        (Shard(MergeBelowFloor), "merged below the floor"),
    ],
    checkpoint_distrusts_cursors: [(Shard(OldTargetConfirms), RESURRECTION)],
    settled_tombstone_is_lost: [],
    peer_has_no_openings: [],
    many_keyspaces_share_cursors: [],
}

#[test]
fn random_faults() {
    (0..5 * SEEDS).for_each(|seed| run(scenarios::random_faults, seed, None));
}
