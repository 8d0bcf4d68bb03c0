//! Explores every order of events for one register, and checks that its history is linearizable.
//! The replicas are A, B and C. In a move, D takes the place of C.
//!
//! Each scenario bounds the events, and some start from a scripted state. Each also names the
//! mutants that it must expose.

mod world;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use kvorum_register::{Mutant, Place, Places};

use Kind::{Delete, Put};
use Step::*;
use world::World;

const A: Place = 0;
const B: Place = 1;
const C: Place = 2;
const D: Place = 3;

#[derive(Clone, Copy, PartialEq, Hash)]
enum Kind {
    Put,
    Delete,
}

/// The events that may still happen.
#[derive(Clone, Copy, Default, Hash)]
struct Budget {
    /// For each campaign in turn, the replicas that may start it. The same for lost disks.
    leaders: &'static [&'static [Place]],
    losses: &'static [&'static [Place]],
    writes: &'static [Kind],
    checkpoints: u8,
    moves: u8,
}

/// An event. Where it names two places, the first one asks the second.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    /// A replica restarts, and campaigns.
    Campaign(Place),
    /// The latest request of this kind arrives.
    Prepare(Place, Place),
    Spread(Place, Place),
    Floor(Place, Place),
    /// A pull that the replica has asked for.
    Pull(Place, Place),
    /// Anti-entropy.
    Repair(Place, Place),
    /// A leader reads these replicas, and proposes the next write.
    Write(Place, Places),
    /// The proposal with this number arrives. They count from 1.
    Accept(Place, usize),
    Checkpoint(Place),
    Purge(Place),
    /// A replica restarts on an empty disk, or on one with this proposal; 0 is the first value.
    LoseDisk(Place, Option<usize>),
    /// D becomes pending, with such a disk.
    Move(Option<usize>),
    EndMove,
    /// A node learns the latest membership.
    Learn(Place),
    Resync(Place),
    /// An incomplete replica copies from another.
    Fill(Place, Place),
}

#[derive(Default)]
struct Search {
    /// The hashes of the worlds so far, which take far less memory.
    seen: BTreeSet<u64>,
    path: Vec<Step>,
    has_progressed: bool,
}

impl Search {
    /// Whether some order of further steps breaks linearizability. If so, `path` has it.
    fn finds_violation(&mut self, world: &World) -> bool {
        let mut hasher = DefaultHasher::new();
        world.hash(&mut hasher);
        if !world.is_linearizable || !self.seen.insert(hasher.finish()) {
            return !world.is_linearizable;
        }
        assert!(self.seen.len() < 1_000_000, "the scenario is too large; lower its budget");
        self.has_progressed |= world.has_progressed();
        for step in world.steps() {
            self.path.push(step);
            if self.finds_violation(&world.after(step)) {
                return true;
            }
            self.path.pop();
        }
        false
    }
}

/// Checks that all runs that begin with `script` are linearizable, but not with any of `mutants`.
fn check(budget: Budget, script: &[Step], mutants: &[Mutant]) {
    for mutant in mutants.iter().copied().map(Some).chain([None]) {
        let start = script.iter().fold(World::new(budget, mutant), |world, step| {
            assert!(world.steps().contains(step), "{step:?} is impossible with {mutant:?}");
            world.after(*step)
        });
        let mut search = Search::default();
        let is_broken = search.finds_violation(&start);
        match mutant {
            Some(mutant) => assert!(is_broken, "{mutant:?} goes unnoticed"),
            None => {
                assert!(!is_broken, "not linearizable after the script and {:?}", search.path);
                assert!(search.has_progressed, "some order of events must commit a write");
            }
        }
    }
}

/// A and B have each stored a write, in their own terms. No other replica has either.
fn rivals() -> Vec<Step> {
    let by = |at| [Campaign(at), Prepare(at, C), Write(at, Places::EMPTY.with(C))];
    [by(A), by(B)].concat()
}

/// B has lost the later of the rival writes with its disk, so a checkpoint has committed the
/// earlier one. A has not heard of that floor.
fn settled_rivals() -> Vec<Step> {
    let recovery = [LoseDisk(B, None), Learn(A), Learn(C), Resync(B), Fill(B, A), Fill(B, C)];
    let election = [Learn(A), Learn(C), Campaign(C), Prepare(C, A), Prepare(C, B)];
    let gather = [Pull(C, A), Pull(C, B), Checkpoint(C)];
    let confirm = [Spread(C, A), Pull(A, C), Spread(C, B), Pull(B, C), Floor(C, B)];
    [&rivals()[..], &recovery, &election, &gather, &confirm].concat()
}

#[test]
fn rival_terms_are_linearizable() {
    let budget = Budget { leaders: &[&[A], &[A, B]], writes: &[Put, Put], ..Budget::default() };
    let mutants = [
        Mutant::CopiesVote,
        Mutant::NoPromise,
        Mutant::NoRead,
        Mutant::AcceptAnyTerm,
        Mutant::TermReused,
    ];
    check(budget, &[], &mutants);
}

#[test]
fn a_purged_tombstone_stays_in_effect() {
    let budget =
        Budget { leaders: &[&[A]], writes: &[Put, Delete], checkpoints: 1, ..Budget::default() };
    check(budget, &[], &[Mutant::LateCopies]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_checkpoint_is_safe_while_a_rival_is_elected() {
    let leaders: &[&[Place]] = &[&[A], &[B]];
    let budget = Budget { leaders, writes: &[Delete, Put], checkpoints: 1, ..Budget::default() };
    let script = [Campaign(A), Prepare(A, B), Prepare(A, C), Pull(A, B), Pull(A, C)];
    check(budget, &script, &[Mutant::ConfirmAnyTerm, Mutant::ConfirmMajority]);
}

#[test]
fn a_checkpoint_decides_between_rival_writes() {
    let leaders: &[&[Place]] = &[&[A], &[B], &[C]];
    let budget = Budget { leaders, writes: &[Put, Put, Put], checkpoints: 1, ..Budget::default() };
    let script = [rivals(), vec![Campaign(C), Prepare(C, A)]].concat();
    check(budget, &script, &[Mutant::GatherMajority]);
}

#[test]
fn a_lost_disk_loses_no_write_and_no_promise() {
    let leaders: &[&[Place]] = &[&[A], &[B]];
    let budget = Budget { leaders, writes: &[Put, Put], losses: &[&[C]], ..Budget::default() };
    let script = [Campaign(A), Prepare(A, C), Write(A, Places::EMPTY.with(C))];
    check(budget, &script, &[Mutant::SilentAnswers, Mutant::FillFromOne]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_leader_that_loses_its_disk_reuses_no_ballot() {
    let leaders: &[&[Place]] = &[&[A], &[A]];
    let budget = Budget { leaders, writes: &[Put, Put], losses: &[&[A]], ..Budget::default() };
    let script = [Campaign(A), Prepare(A, C), Write(A, Places::EMPTY.with(C))];
    check(budget, &script, &[Mutant::LossKeepsRow, Mutant::TermWithoutRow]);
}

#[test]
fn an_old_disk_brings_no_deleted_value_back() {
    let budget = Budget {
        leaders: &[&[A], &[C]],
        writes: &[Delete, Put],
        losses: &[&[C]],
        checkpoints: 1,
        moves: 0,
    };
    let elect = [Campaign(A), Prepare(A, B), Prepare(A, C), Pull(A, B), Pull(A, C)];
    let delete = [
        Write(A, Places::EMPTY),
        Checkpoint(A),
        Spread(A, B),
        Pull(B, A),
        Spread(A, C),
        Pull(C, A),
    ];
    let script = [&elect[..], &delete, &[Floor(A, B), LoseDisk(C, Some(0))]].concat();
    check(budget, &script, &[Mutant::NoMirror, Mutant::FloorNotCopied]);
}

#[test]
fn an_old_disk_does_not_undo_a_checkpoint() {
    let budget = Budget {
        leaders: &[&[A], &[B], &[C], &[A]],
        writes: &[Put, Put, Put],
        losses: &[&[B], &[B]],
        checkpoints: 1,
        moves: 0,
    };
    let script = [settled_rivals(), vec![LoseDisk(B, Some(2))]].concat();
    check(budget, &script, &[Mutant::RepairFromSilent]);
}

#[test]
fn a_write_during_a_move_is_kept() {
    let budget = Budget { leaders: &[&[B]], writes: &[Put], moves: 1, ..Budget::default() };
    let mutants = [Mutant::AnyRow, Mutant::OldSetOnly, Mutant::GetOldSetOnly];
    check(budget, &[Move(None)], &mutants);
}

#[test]
fn rival_terms_across_the_end_of_a_move_are_linearizable() {
    let leaders: &[&[Place]] = &[&[A], &[B]];
    let budget = Budget { leaders, writes: &[Put, Put], moves: 1, ..Budget::default() };
    let join = [Move(None), Learn(A), Learn(B), Learn(C), Resync(D)];
    let fill = [Fill(D, A), Fill(D, B), Fill(D, C)];
    let write = [Campaign(A), Prepare(A, B), Write(A, Places::EMPTY.with(B)), EndMove];
    check(budget, &[&join[..], &fill, &write, &[Learn(B)]].concat(), &[Mutant::OldSetOnly]);
}

#[test]
fn the_leftovers_of_a_pending_replica_are_ignored() {
    let budget = Budget {
        leaders: &[&[A], &[B], &[C], &[A]],
        writes: &[Put, Put, Put],
        losses: &[&[B]],
        checkpoints: 1,
        moves: 1,
    };
    let script = [settled_rivals(), vec![Move(Some(2)), Learn(A), Learn(B), Campaign(A)]].concat();
    check(budget, &script, &[Mutant::NewcomerAsBase]);
}
