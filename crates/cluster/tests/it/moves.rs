//! An exhaustive small model of a partition move, with one concurrent write and a read that starts
//! after the write is acknowledged. Replica sets come from the real `Layout`. Each protocol rule is
//! necessary: without it, some order of events lets the read miss the write.

use std::collections::BTreeSet;

use kvorum_cluster::{Layout, LayoutChange, LayoutMember};
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::{PartitionId, Partitions, Replication};

const ONLY: PartitionId = PartitionId(0);
/// Nodes 0 to 2 hold the partition, and node 3 replaces node 2.
const NODES: u64 = 4;

/// A set of nodes, one bit each.
type Nodes = u8;

/// The protocol rule that is disabled.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Without {
    Nothing,
    /// A replica responds only under the replica set version that it knows.
    VersionCheck,
    /// During the move, reads need a quorum of both the old and the new replica set.
    ReadsOfBoth,
    /// During the move, writes need a quorum of both the old and the new replica set.
    WritesOfBoth,
    /// The pending replica streams from all current replicas.
    AllSources,
    /// A source responds only once all writes that it has received are durable.
    Durability,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    /// The stage of the move: 0 before, 1 during, 2 after.
    step: u8,
    /// The stage known to each node.
    known: [u8; NODES as usize],
    /// The nodes that have the write durably, and those that are storing it.
    holds: Nodes,
    storing: Nodes,
    /// The stage known to the write's coordinator, and its received and awaited acknowledgements.
    coordinator: u8,
    votes: Nodes,
    awaited: Nodes,
    is_acknowledged: bool,
    /// The sources that the pending replica has streamed from.
    sources: Nodes,
    /// The stage known to the read, if it has started, and the nodes that responded without the
    /// write.
    read: Option<u8>,
    answers: Nodes,
}

struct Model {
    write: u32,
    read: u32,
    without: Without,
    /// For each stage, the sets of nodes in which a consistency level must be met.
    rows: Vec<Vec<Nodes>>,
}

/// The old and the new replica set.
fn sets(layout: &Layout) -> Vec<Nodes> {
    let (replicas, row) = (layout.table().replicas(ONLY), layout.row(ONLY));
    let of = |is_left_out: kvorum_quorum::ReplicaSet| {
        let slots = (0..replicas.len()).filter(|slot| !is_left_out.contains(*slot));
        let ids = slots.map(|slot| layout.members()[usize::from(replicas[slot])].id.0);
        ids.fold(0, |nodes, id| nodes | 1 << id)
    };
    BTreeSet::from([of(row.joining), of(row.leaving)]).into_iter().collect()
}

impl Model {
    fn new((write, read): (u32, u32), without: Without) -> Self {
        let member = |id: u64| LayoutMember {
            id: NodeId(id),
            name: format!("n{id}").into(),
            dc: "dc".into(),
            rack: "rack".into(),
            weight: 1,
        };
        let partitions = Partitions::new(1).expect("one partition is enough");
        let members = (0..3).map(member).collect();
        let before = Layout::found(partitions, &Replication::PerCentre(3), members)
            .expect("the layout is valid");
        let change = LayoutChange::Replace { old: NodeId(2), is_lost: false, new: member(3) };
        let moving = before.changed(&change, RowVersion(1)).expect("the replacement is valid");
        let filled = moving.to_fill(NodeId(3)).collect();
        let after = moving.with_filled(NodeId(3), &filled, RowVersion(2));
        let rows = [before, moving, after].iter().map(sets).collect();
        assert_eq!(rows, [vec![0b0111], vec![0b0111, 0b1011], vec![0b1011]]);
        Self { write, read, without, rows }
    }

    fn is_met(&self, step: u8, asks_both: bool, nodes: Nodes, need: u32) -> bool {
        let sets = &self.rows[usize::from(step)];
        let sets = if asks_both { &sets[..] } else { &sets[..1] };
        sets.iter().all(|set| (set & nodes).count_ones() >= need)
    }

    /// All successor states.
    fn next(&self, state: &State) -> Vec<State> {
        let mut next = Vec::new();
        let before = self.rows[0][0];
        let sources = if self.without == Without::AllSources { 1 } else { before };
        let can_advance = state.step == 0 || state.step == 1 && state.sources & sources == sources;
        if can_advance {
            next.push(State { step: state.step + 1, ..*state });
        }
        for (node, known) in state.known.iter().enumerate().filter(|(_, it)| **it < state.step) {
            let mut after = *state;
            after.known[node] = known + 1;
            next.push(after);
        }
        self.write_steps(state, &mut next);
        self.streaming_steps(state, &mut next);
        self.read_steps(state, &mut next);
        next
    }

    fn answers(&self, state: &State, node: usize, step: u8) -> bool {
        state.known[node] == step || self.without == Without::VersionCheck
    }

    fn write_steps(&self, state: &State, next: &mut Vec<State>) {
        let State { votes, awaited, storing, holds, coordinator, .. } = *state;
        let asks_both = self.without != Without::WritesOfBoth;
        if !state.is_acknowledged {
            if self.is_met(coordinator, asks_both, votes, self.write) {
                next.push(State { is_acknowledged: true, votes: 0, awaited: 0, ..*state });
            }
            if coordinator < state.step {
                let coordinator = coordinator + 1;
                next.push(State { coordinator, votes: 0, awaited: 0, ..*state });
            }
        }
        let asked = self.rows[usize::from(coordinator)].iter().fold(0, |all, set| all | set);
        for node in 0..state.known.len() {
            let me = 1 << node;
            let is_open = !state.is_acknowledged && asked & me & !(votes | awaited) != 0;
            if is_open && self.answers(state, node, coordinator) {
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

    fn streaming_steps(&self, state: &State, next: &mut Vec<State>) {
        if state.step != 1 || state.known[3] != 1 {
            return;
        }
        for source in 0..3 {
            let it = 1 << source;
            let is_durable = state.storing & it == 0 || self.without == Without::Durability;
            if state.sources & it == 0 && is_durable && self.answers(state, source, 1) {
                let holds = if state.holds & it == 0 { 0 } else { 1 << 3 };
                let (sources, holds) = (state.sources | it, state.holds | holds);
                next.push(State { sources, holds, ..*state });
            }
        }
    }

    fn read_steps(&self, state: &State, next: &mut Vec<State>) {
        match state.read {
            None if state.is_acknowledged => {
                next.extend((0..=state.step).map(|step| State { read: Some(step), ..*state }));
            }
            None => {}
            Some(step) => {
                for node in 0..state.known.len() {
                    let me = 1 << node;
                    if (state.answers | state.holds) & me == 0 && self.answers(state, node, step) {
                        next.push(State { answers: state.answers | me, ..*state });
                    }
                }
            }
        }
    }

    /// Looks for an order in which the read misses the write.
    fn stale_read(&self) -> Option<State> {
        let mut seen = BTreeSet::from([State::default()]);
        let mut left = vec![State::default()];
        let asks_both = self.without != Without::ReadsOfBoth;
        while let Some(state) = left.pop() {
            if state.read.is_some_and(|step| self.is_met(step, asks_both, state.answers, self.read))
            {
                return Some(state);
            }
            for next in self.next(&state) {
                if seen.insert(next) {
                    left.push(next);
                }
            }
        }
        None
    }
}

#[test]
fn no_read_misses_a_write_while_its_partition_moves() {
    for levels in [(2, 2), (3, 1), (1, 3)] {
        let found = Model::new(levels, Without::Nothing).stale_read();
        assert_eq!(found, None, "{levels:?}");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_rule_is_needed() {
    for without in [
        Without::VersionCheck,
        Without::ReadsOfBoth,
        Without::WritesOfBoth,
        Without::AllSources,
        Without::Durability,
    ] {
        let found = Model::new((2, 2), without).stale_read();
        assert!(found.is_some(), "disabling {without:?} causes no stale read");
    }
}
