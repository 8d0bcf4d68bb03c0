//! An exhaustive small model of disk loss: one write, a read that starts after the write is
//! acknowledged, and all other events in every order. Replica sets come from the real `Layout`.
//! With all protocol rules, no read misses the write; without any one of them, some read does.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{Layout, LayoutMember};
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::{PartitionId, Partitions, Replication};

const ONLY: PartitionId = PartitionId(0);
/// Maximum number of disk losses, sequential or concurrent.
const LOSSES: u8 = 3;

/// The protocol rule that is disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// A coordinator restarts its count when it learns that the replica set has changed.
    RestartCount,
    /// A replica accepts a write only under the replica set version that it knows.
    VersionCheck,
    /// A recovering replica serves no reads.
    NoReadsWhileRecovering,
    /// A recovering replica also streams from other recovering replicas.
    RecoveringSources,
    /// A recovering replica streams from all other replicas.
    AllSources,
    /// A source responds only once all writes that it has received are durable.
    Durability,
    /// A resync restarts when another replica loses data.
    RestartResync,
}

/// A set of replicas, one bit each.
type Set = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    /// The latest agreed replica set version, and its recovering replicas.
    since: u8,
    silent: Set,
    /// The version known to each replica, and to the write's coordinator.
    known: [u8; 3],
    coordinator: u8,
    /// The replicas that have the write durably, that are storing it, and whose acknowledgement is
    /// awaited.
    holds: Set,
    storing: Set,
    awaited: Set,
    votes: Set,
    is_acknowledged: bool,
    /// The replicas that have lost their disk, before the cluster has recorded it.
    unrecorded: Set,
    /// The sources that each replica has streamed from.
    sources: [Set; 3],
    losses: u8,
}

struct Model {
    replicas: usize,
    write: u32,
    read: u32,
    without: Without,
    layouts: BTreeMap<(u8, Set), Layout>,
}

impl Model {
    fn new(replicas: u8, (write, read): (u32, u32), without: Without) -> Self {
        let member = |id: u8| LayoutMember {
            id: NodeId(id.into()),
            name: format!("n{id}").into(),
            dc: "dc".into(),
            rack: "rack".into(),
            weight: 1,
        };
        let members = (0..replicas).map(member).collect();
        let replication = Replication::PerCentre(replicas);
        let partitions = Partitions::new(1).expect("one partition is enough");
        let layout = Layout::found(partitions, &replication, members).expect("the layout is valid");
        let layouts = BTreeMap::from([((0, 0), layout)]);
        Self { replicas: replicas.into(), write, read, without, layouts }
    }

    /// The replica set after a change, as computed by `Layout`.
    fn changed(&mut self, state: &State, change: impl Fn(&Layout) -> Layout) -> (u8, Set) {
        let layout = change(&self.layouts[&(state.since, state.silent)]);
        let row = layout.row(ONLY);
        let silent = row.silent.iter().fold(0, |all, slot| all | 1 << slot);
        let key = (row.since.0 as u8, silent);
        self.layouts.entry(key).or_insert(layout);
        key
    }

    /// The node at a position in the replica set.
    fn node(&self, slot: usize) -> NodeId {
        let layout = &self.layouts[&(0, 0)];
        layout.members()[usize::from(layout.table().replicas(ONLY)[slot])].id
    }

    /// All successor states.
    fn next(&mut self, state: &State) -> Vec<State> {
        let mut next = Vec::new();
        self.write_steps(state, &mut next);
        for slot in 0..self.replicas {
            self.resync_steps(state, slot, &mut next);
            self.consensus_steps(state, slot, &mut next);
            let me = 1 << slot;
            if state.known[slot] < state.since && state.unrecorded & me == 0 {
                let mut after = *state;
                after.known[slot] += 1;
                next.push(after);
            }
            // One copy must survive: at most W - 1 replicas may be lost at a time.
            let incomplete = state.silent | state.unrecorded | me;
            let is_left = match state.is_acknowledged {
                true => state.holds & !me != 0,
                false => incomplete.count_ones() < self.write,
            };
            if state.losses < LOSSES && state.unrecorded & me == 0 && is_left {
                let mut after = State {
                    holds: state.holds & !me,
                    storing: state.storing & !me,
                    awaited: state.awaited & !me,
                    unrecorded: state.unrecorded | me,
                    losses: state.losses + 1,
                    ..*state
                };
                after.sources[slot] = 0;
                next.push(after);
            }
        }
        next
    }

    /// The write's transitions: sent, stored, confirmed and acknowledged.
    fn write_steps(&self, state: &State, next: &mut Vec<State>) {
        let State { votes, awaited, storing, holds, .. } = *state;
        if votes.count_ones() >= self.write {
            next.push(State { is_acknowledged: true, votes: 0, awaited: 0, ..*state });
        }
        if state.coordinator < state.since && !state.is_acknowledged {
            let coordinator = state.coordinator + 1;
            next.push(match self.without {
                Without::RestartCount => State { coordinator, ..*state },
                _ => State { coordinator, votes: 0, awaited: 0, ..*state },
            });
        }
        for (slot, known) in state.known.iter().enumerate().take(self.replicas) {
            let me = 1 << slot;
            let takes_it = *known == state.coordinator || self.without == Without::VersionCheck;
            let is_open = !state.is_acknowledged && (votes | awaited | state.unrecorded) & me == 0;
            if takes_it && is_open {
                next.push(match holds & me {
                    0 => State { storing: storing | me, awaited: awaited | me, ..*state },
                    _ => State { votes: votes | me, ..*state },
                });
            }
            if storing & me != 0 {
                next.push(State {
                    storing: storing & !me,
                    holds: holds | me,
                    votes: votes | awaited & me,
                    awaited: awaited & !me,
                    ..*state
                });
            }
        }
    }

    /// A recovering replica streams from another replica.
    fn resync_steps(&self, state: &State, slot: usize, next: &mut Vec<State>) {
        let me = 1 << slot;
        let is_current =
            |slot: usize| state.unrecorded & 1 << slot == 0 && state.known[slot] == state.since;
        if state.silent & me == 0 || !is_current(slot) {
            return;
        }
        for other in (0..self.replicas).filter(|other| *other != slot && is_current(*other)) {
            let source = 1 << other;
            let is_durable = state.storing & source == 0 || self.without == Without::Durability;
            if is_durable && state.sources[slot] & source == 0 {
                let mut after = *state;
                after.sources[slot] |= source;
                if state.holds & source != 0 {
                    after.holds |= me;
                }
                next.push(after);
            }
        }
    }

    /// The cluster records that a replica has lost data, or that it has resynced.
    fn consensus_steps(&mut self, state: &State, slot: usize, next: &mut Vec<State>) {
        let (me, node, all) = (1 << slot, self.node(slot), (1 << self.replicas) - 1);
        if state.unrecorded & me != 0 {
            let version = RowVersion(u64::from(state.since) + 1);
            let (since, silent) = self.changed(state, |layout| layout.with_lost(node, version));
            let mut after = State { since, silent, unrecorded: state.unrecorded & !me, ..*state };
            after.known[slot] = since;
            if self.without != Without::RestartResync {
                after.sources = [0; 3];
            }
            return next.push(after);
        }
        let others: Set = all & !me;
        let sources = match self.without {
            Without::RecoveringSources => others & !state.silent,
            Without::AllSources => others.isolate_lowest_one(),
            _ => others,
        };
        if state.silent & me != 0 && state.sources[slot] & sources == sources {
            let filled = BTreeSet::from([(ONLY, RowVersion(state.since.into()))]);
            let now = RowVersion(u64::from(state.since) + 1);
            let fill = |layout: &Layout| layout.with_filled(node, &filled, now);
            let (since, silent) = self.changed(state, fill);
            next.push(State { since, silent, ..*state });
        }
    }

    /// Whether a read quorum exists in which no replica holds the write.
    fn is_stale(&self, state: &State) -> bool {
        let silent = if self.without == Without::NoReadsWhileRecovering { 0 } else { state.silent };
        let answers: Set = ((1 << self.replicas) - 1) & !silent & !state.unrecorded;
        state.is_acknowledged && (answers & !state.holds).count_ones() >= self.read
    }

    /// Looks for a read that misses the write.
    fn stale_read(&mut self) -> Option<State> {
        let mut seen = BTreeSet::from([State::default()]);
        let mut left = vec![State::default()];
        while let Some(state) = left.pop() {
            if self.is_stale(&state) {
                return Some(state);
            }
            let next = self.next(&state);
            left.extend(next.into_iter().filter(|state| seen.insert(*state)));
        }
        assert!(seen.len() > 1000, "only {} states were explored", seen.len());
        None
    }
}

/// The (N, (W, R)) combinations to check.
const LEVELS: [(u8, (u32, u32)); 2] = [(3, (2, 2)), (3, (3, 1))];

#[test]
fn no_read_misses_an_acknowledged_write() {
    for (replicas, levels) in LEVELS {
        let stale = Model::new(replicas, levels, Without::Nothing).stale_read();
        assert_eq!(stale, None, "{replicas} replicas, write and read {levels:?}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_rule_is_needed() {
    for without in [
        Without::RestartCount,
        Without::VersionCheck,
        Without::NoReadsWhileRecovering,
        Without::RecoveringSources,
        Without::AllSources,
        Without::Durability,
        Without::RestartResync,
    ] {
        let is_needed =
            |(replicas, levels)| Model::new(replicas, levels, without).stale_read().is_some();
        assert!(LEVELS.into_iter().any(is_needed), "disabling {without:?} causes no stale read");
    }
}
