//! Each rule of strong keyspaces is needed, and a checker notices its absence.

use kvorum_node::strong::StrongMutant::{self, *};
use kvorum_sim::{SimConfig, StrongScript};

use crate::common::assert_exposed;

/// Seeds vary the latencies and the order of repair, so some miss a situation.
const SEEDS: u64 = 40;

/// Asserts that each mutant breaks linearizability, or the version floor, in a run that is clean
/// without it.
fn check(script: StrongScript, mutants: &[StrongMutant]) {
    let run = |seed| SimConfig::from_seed(seed).standard().with_strong_script(script);
    for mutant in mutants {
        let by = ["linearizability", "version-floor"];
        assert_exposed(SEEDS, run, SimConfig::with_strong_sabotage, *mutant, &by);
    }
}

macro_rules! scripts {
    ($($test:ident: $script:ident finds $($mutant:ident),+;)+) => {
        $(#[test]
        fn $test() {
            check(StrongScript::$script, &[$($mutant),+]);
        })+

        #[test]
        fn every_mutant_has_a_script() {
            // The random search finds the first four, in `gray`.
            let covered =
                [RetryByAge, UnconfirmedClock, StalledDiskLeads, FixedTimeouts, $($($mutant),+),+];
            for mutant in StrongMutant::ALL {
                assert!(covered.contains(mutant), "{mutant:?} has no script");
            }
        }
    };
}

scripts! {
    a_deposed_leader_commits_nothing: DeposedWriter finds NoPromise, AcceptAnyTerm;
    a_deposed_leader_serves_no_stale_get: DeposedReader finds ReadAnyTerm;
    a_deposed_leader_judges_no_condition: DeposedCondition finds LocalNoOp;
    a_leader_does_not_read_an_abandoned_proposal: AbandonedProposal finds ReadAbandoned;
    a_new_leader_learns_what_it_missed: LaggingReplica finds NoRead, ConfirmMajority;
    a_restarted_leader_takes_a_new_term: RestartedLeader finds TermReused;
    a_retry_is_applied_once: LateRetry finds NoIds, BlindPut;
    a_late_proposal_does_not_undo_a_delete: LateProposal finds LateCopies;
    only_one_rival_write_is_read: RivalWrites finds CopiesVote, GatherMajority;
    a_deposed_leader_raises_no_floor: RivalCheckpoint finds ConfirmAnyTerm;
    a_recovering_replica_is_in_no_election: LostWrite finds SilentAnswers;
    a_resync_copies_from_all_replicas: LaggingSource finds FillFromOne;
    a_lost_promise_does_no_harm: LostPromise finds LossKeepsRow;
    a_lost_term_is_not_used_again: LostTerm finds TermWithoutRow;
    a_backup_does_not_undo_a_delete: DeletedValue finds NoMirror, FloorNotCopied;
    a_backup_does_not_undo_a_checkpoint: RestoredRival finds RepairFromSilent;
    a_leftover_does_not_undo_a_checkpoint: LeftoverRival finds NewcomerAsBase;
    a_move_needs_joint_quorums: EndOfMove finds OldSetOnly, GetOldSetOnly;
    a_replaced_replica_serves_no_stale_get: StaleReplicaSet finds AnyRow;
    a_raised_version_floor_binds_a_leader_that_has_not_heard:
        StaleVersionFloor finds NoVersionFloor, AcknowledgeBelowFloor;
}
