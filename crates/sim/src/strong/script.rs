//! Scripted runs on one key of a strong keyspace. Each reaches a situation that random faults
//! rarely do, and in which one rule of the protocol is all that keeps the key linearizable.
//!
//! A script only sends requests and injects faults, and rarely expects a result. `world::script`
//! executes it, and the usual checkers judge the run.

pub(crate) mod step;

use clap::ValueEnum;
use kvorum_node::Limits;
use kvorum_node::strong::StrongMutant;
use kvorum_ring::Placement;

use crate::config::{Clocks, SimConfig};
use crate::faults::{FaultRates, LosableDisks};
use step::Action::{
    Add, Delete, DeleteAhead, Get, Publish, Put, PutIfAbsent, PutWithId, PutWithTtl, Touch,
};
use step::Node::{A, B, C, D};
use step::Step::{
    Allow, BackUp, Begin, Call, Convert, Drop, Expect, ExpectMessages, FillDisks, Hold, Leave,
    LoseDisk, RaiseVersionFloor, Replace, Restart, Restore, StickState, UnstickState, Wait,
    WaitMillis,
};
use step::Traffic::{
    Accepts, Broadcasts, Checkpoints, Cleanups, Control, Floors, Progress, Pulls, Requests, Results,
};
use step::{Node, Step};

const ALL: &[Node] = &[A, B, C, D];

/// The seconds in which a checkpoint raises the floor, a resync or a move finishes, and a
/// tombstone is purged.
const CHECKPOINT: u64 = 8;
const STREAMING: u64 = 15;
const PURGE: u64 = 40;
/// The seconds for which a pull with a cursor watches a record that its source lacks.
const AUDIT: u64 = 10;

/// A scripted run. Four nodes hold one partition, with three replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StrongScript {
    /// A deposed leader writes while its successor's proposal is on its way.
    DeposedWriter,
    /// A deposed leader serves a get.
    DeposedReader,
    /// A replica that has missed a write is elected.
    LaggingReplica,
    /// A leader restarts, and is elected again.
    RestartedLeader,
    /// A put is retried after another has replaced its value.
    LateRetry,
    /// A proposal arrives after the key's tombstone has been purged.
    LateProposal,
    /// Two terms leave uncommitted writes, and the next leader cannot pull the later one.
    RivalWrites,
    /// A checkpoint covers an uncommitted write while a new leader proposes another.
    RivalCheckpoint,
    /// A replica loses a committed write, and cannot resync.
    LostWrite,
    /// A replica loses a committed write that its first source lacks.
    LaggingSource,
    /// A replica loses its promise to the new leader, and the old one writes.
    LostPromise,
    /// A leader loses its disk, and is elected again.
    LostTerm,
    /// A replica restarts from a backup with a value whose tombstone has been purged.
    DeletedValue,
    /// A replica restarts from a backup with a write that a checkpoint has ruled out.
    RestoredRival,
    /// A node with such a write becomes a pending replica.
    LeftoverRival,
    /// Just before a move ends, a write reaches only a majority of the old replicas.
    EndOfMove,
    /// A replica serves a get without knowing that it has been replaced.
    StaleReplicaSet,
    /// A leader proposes a write before it hears that the version floor has been raised.
    StaleVersionFloor,
    /// A deposed leader finds a condition unmet.
    DeposedCondition,
    /// A leader serves a get after it has given up on a proposal that no other replica has.
    AbandonedProposal,
    /// A journal's leader is deposed during a flush, and later elected again.
    InterruptedFlush,
    /// A key is deleted through a journal while all disks are almost full.
    FullDisks,
    /// A journal's leader restarts before a row expires, and no request follows.
    UnattendedExpiry,
    /// A conversion begins while only one replica has a proposal.
    UnsettledProposal,
    /// A deleted key moves to another partition while its version is ahead of all clocks.
    VersionAhead,
    /// A journal's leader crashes with a committed message that it could not send.
    UnsentMessage,
}

impl SimConfig {
    /// Replaces the configuration with that of a script. The seed still decides all latencies.
    #[must_use]
    pub fn with_strong_script(self, script: StrongScript) -> Self {
        let config = SimConfig {
            nodes: 4,
            racks: 1,
            centres: 1,
            replication: 3,
            partitions: if script == StrongScript::VersionAhead { 4 } else { 1 },
            limits: Limits::default(),
            repairs: matches!(script, StrongScript::RivalWrites | StrongScript::RestoredRival),
            clocks: Clocks { max_skew_ms: 0, max_jump_ms: 0 },
            slow_disks: false,
            syncs_late: false,
            faults: FaultRates::NONE,
            scenario: None,
            gc: None,
            strong: None,
            ..self
        };
        let mut simulation = config.with_strong();
        simulation.keys = 2;
        simulation.faults.losable_disks = LosableDisks { known: 1, unknown: 1 };
        simulation.strong.get_or_insert_default().script = Some(script);
        match script {
            StrongScript::InterruptedFlush
            | StrongScript::FullDisks
            | StrongScript::UnsentMessage
            | StrongScript::UnattendedExpiry
            | StrongScript::UnsettledProposal
            | StrongScript::VersionAhead => simulation.with_journal(),
            _ => simulation,
        }
    }

    /// Runs on a strong keyspace, without one of its rules. Call this last.
    #[must_use]
    pub fn with_strong_sabotage(self, mutant: StrongMutant) -> Self {
        let mut simulation = self.with_strong();
        simulation.strong.get_or_insert_default().sabotage = Some(mutant);
        simulation
    }
}

impl StrongScript {
    /// All steps. The first ones make A the leader, and put the key's value below the floor.
    pub(crate) fn steps(self) -> Vec<Step> {
        [vec![Call(A, Put), Wait(2 * CHECKPOINT)], self.situation()].concat()
    }

    #[rustfmt::skip]
    fn situation(self) -> Vec<Step> {
        match self {
            Self::DeposedWriter => vec![
                depose(A), Hold(Accepts, &[B], &[C]), Begin(B, Add(2)), Wait(2),
                Drop(Requests, &[A], &[B]), Call(A, Add(1)),
                Allow(Accepts), Wait(1),
            ],
            Self::DeposedReader => vec![depose(A), Call(B, Add(1)), Call(A, Get)],
            Self::DeposedCondition => vec![
                depose(A), Call(B, Add(1)), Call(B, Delete), Call(A, PutIfAbsent),
            ],
            Self::AbandonedProposal => vec![
                Drop(Accepts, &[A], ALL), Drop(Pulls, &[B, C], ALL), Call(A, Put), Wait(1),
                Call(A, Get), depose(A), Call(B, Get),
            ],
            Self::LaggingReplica => vec![
                Drop(Accepts, &[A], &[B]), Drop(Pulls, &[B], ALL),
                Call(A, Add(1)), Wait(CHECKPOINT),
                depose(A), Call(B, Get),
            ],
            Self::RestartedLeader => vec![
                Call(A, Add(1)), Restart(A), Wait(5), Call(A, Add(2)), Call(B, Get),
            ],
            Self::LateRetry => vec![
                Drop(Results, &[A], &[B]), Begin(B, PutWithId), Wait(1),
                Call(C, Get), Call(C, Put),
                depose(A), Wait(2), Call(C, Get),
            ],
            Self::LateProposal => vec![
                Hold(Accepts, &[A], &[B]), Call(A, Put), Wait(1),
                Drop(Accepts, &[A], &[B]), Call(A, Delete), Wait(PURGE),
                Allow(Accepts), Wait(1), depose(A), Call(B, Get),
            ],
            Self::RivalWrites => [rivals(), vec![
                depose(A), Call(B, Touch), Allow(Requests),
                Allow(Pulls), Drop(Pulls, ALL, &[A]), Wait(60), Call(B, Get),
                depose(B), Call(A, Get),
            ]].concat(),
            Self::RivalCheckpoint => vec![
                Drop(Accepts, &[A], ALL), Drop(Checkpoints, ALL, ALL), Drop(Pulls, &[A, C], &[B]),
                Call(A, Add(1)), Wait(CHECKPOINT),
                depose(A), Hold(Accepts, &[B], &[C]), Begin(B, Add(2)), Wait(2),
                Allow(Checkpoints), Wait(3 * CHECKPOINT),
                // C reads from A's vote. A itself would ask for its term, and find it ended.
                Allow(Requests), Drop(Requests, &[B], &[A]), Drop(Requests, &[C], &[B]),
                Call(C, Get),
                Allow(Accepts), Wait(1),
            ],
            Self::LostWrite => vec![
                Drop(Accepts, &[A], &[B]), Drop(Pulls, ALL, ALL), Call(A, Add(1)),
                LoseDisk(C), Wait(5), depose(A), Call(B, Get),
            ],
            Self::LaggingSource => vec![
                depose(A), Drop(Pulls, &[A], ALL), Call(B, Add(1)),
                Drop(Pulls, &[C], &[B]), LoseDisk(C), Wait(STREAMING),
                Allow(Requests), depose(B), Call(A, Get),
            ],
            Self::LostPromise => vec![
                depose(A), Drop(Requests, &[A], &[B]), Call(B, Touch), Wait(2),
                LoseDisk(C), Wait(STREAMING),
                Call(A, Add(1)), Call(B, Add(2)),
            ],
            Self::LostTerm => vec![
                Call(A, Add(1)), LoseDisk(A), Wait(STREAMING), Call(A, Add(2)), Call(B, Get),
            ],
            Self::DeletedValue => vec![
                BackUp(A), Call(A, Delete), Wait(PURGE), Restore(A), Wait(STREAMING), Call(A, Get),
            ],
            Self::RestoredRival => [
                rivals(), lose_the_later_rival(), settle_without_b(A),
                vec![Drop(Pulls, &[A], ALL), Restore(A), Wait(3)],
                // Anti-entropy leaves a recovering replica alone while its resync can finish.
                seem_down(C), vec![Call(B, Get)],
            ].concat(),
            Self::LeftoverRival => [
                rivals(), lose_the_later_rival(), vec![Leave(A), Wait(STREAMING)],
                settle_without_b(D),
                vec![
                    Hold(Cleanups, &[A], &[A]), Drop(Pulls, ALL, ALL), Restore(A), Wait(5),
                    Replace(C, A), Wait(2), depose(D), Call(B, Get),
                ],
            ].concat(),
            Self::EndOfMove => vec![
                Drop(Progress, &[D], &[D]), Leave(C), Wait(STREAMING),
                Drop(Accepts, &[A], &[B, D]), Drop(Pulls, ALL, ALL), Call(A, Add(1)), Call(C, Get),
                depose(A), Allow(Progress), Wait(5), Call(B, Get),
            ],
            // A move does not end before all live members know of it.
            Self::StaleReplicaSet => [vec![StickState(C), Leave(C), Wait(2)], seem_down(C), vec![
                depose(A), Drop(Pulls, &[A], ALL), Call(B, Add(1)),
                Allow(Requests), Call(C, Get),
            ]].concat(),
            Self::StaleVersionFloor => vec![
                StickState(A), RaiseVersionFloor(B), Wait(2),
                Begin(A, Add(1)), Wait(1), UnstickState(A), Wait(5), Call(B, Add(2)),
            ],
            Self::InterruptedFlush => vec![
                Call(A, Add(1)), Drop(Accepts, &[A], ALL), Wait(2),
                depose(A), Call(B, Add(2)), Wait(STREAMING),
                Allow(Requests), Call(B, Touch), Wait(3),
                Allow(Accepts), depose(B), Call(A, Touch), Wait(5), Call(A, Get),
            ],
            Self::FullDisks => vec![FillDisks, Wait(3), Expect(A, Delete), Expect(B, Get)],
            Self::UnattendedExpiry => vec![Call(A, PutWithTtl), Wait(2), Restart(A)],
            Self::UnsettledProposal => vec![
                Drop(Pulls, ALL, ALL), Drop(Accepts, &[B], ALL),
                depose(A), Call(B, Add(1)), Allow(Requests), Wait(3), depose(B),
                // The switch waits for D, while a get can still find B's proposal.
                Convert(Placement::Tag), StickState(D), Wait(5),
                Allow(Requests), Allow(Accepts), Allow(Pulls), depose(C), Wait(2), Call(B, Get),
            ],
            Self::UnsentMessage => vec![
                // A flush is due before A stops waiting for the others.
                Drop(Broadcasts, &[A], ALL), Call(A, Publish), WaitMillis(700), Restart(A),
                Allow(Broadcasts), Wait(5), Call(B, Publish), Wait(3), ExpectMessages(C),
            ],
            Self::VersionAhead => vec![
                Call(A, DeleteAhead), Convert(Placement::Tag), Wait(8),
                Call(A, Add(1)),
            ],
        }
    }
}

/// Makes a node deaf to requests. The next request elects another leader, without its knowledge.
fn depose(node: Node) -> Step {
    Drop(Requests, ALL, only(node))
}

/// The others declare a running node down, and later hear from it again.
fn seem_down(node: Node) -> Vec<Step> {
    vec![Drop(Control, only(node), ALL), Wait(20), Allow(Control), Wait(10)]
}

fn only(node: Node) -> &'static [Node] {
    core::slice::from_ref(&ALL[node as usize])
}

/// B and then A lead, and each stores a write that reaches no other replica. Pulls stay blocked.
#[rustfmt::skip]
fn rivals() -> Vec<Step> {
    vec![
        Drop(Pulls, ALL, ALL), Drop(Accepts, ALL, ALL),
        depose(A), Call(B, Add(1)), Allow(Requests), Wait(3),
        depose(B), Call(A, Add(2)), Allow(Requests), Wait(3),
        Allow(Accepts),
    ]
}

/// Afterwards, A's write exists only in a backup.
fn lose_the_later_rival() -> Vec<Step> {
    vec![BackUp(A), LoseDisk(A), Wait(2), Allow(Pulls), Wait(STREAMING)]
}

/// A checkpoint commits B's write without a new ballot, and a client reads it. B misses the floor.
fn settle_without_b(leader: Node) -> Vec<Step> {
    vec![
        Drop(Floors, ALL, &[B]),
        Call(leader, Touch),
        Wait(AUDIT + 2 * CHECKPOINT),
        Call(leader, Get),
    ]
}
