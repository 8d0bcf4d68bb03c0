//! One register on real `Replica`s, with a caller that follows the README.
//!
//! A request and its response are one step, which happens at any later time or never. A proposal
//! stays in the network, so it can also arrive twice.

use std::collections::BTreeSet;

use kvorum_register::{
    Acceptance, Ballot, Effect, Group, Marks, Message, Mutant, Place, Places, Pull, Replica, Term,
};

use super::{A, B, Budget, C, D, Step};

/// A value lists the writes that led to it, one in each decimal digit. A history is therefore
/// linearizable if all results lie on one such list, and none is shorter than a result from before
/// its request.
type Value = u32;

/// The epoch of the sender, the sender, the recipient and the message.
type Request = (u64, Place, Place, Message);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Record {
    /// Zero if there is no record. The value then says which delete has led to that.
    ballot: Ballot,
    value: Value,
    is_tombstone: bool,
}

const FIRST: Record =
    Record { ballot: Ballot::new(Term::new(0, 0, 0), 1), value: 9, is_tombstone: false };

#[derive(Clone, Hash)]
struct Node {
    replica: Replica,
    group: Group,
    record: Record,
    pulls: BTreeSet<Pull>,
    /// The sources that an incomplete replica has yet to copy from, once it has resynced.
    sources: Option<Places>,
    write: Option<Write>,
}

/// A write that waits for a quorum.
#[derive(Clone, Copy, Hash)]
struct Write {
    ballot: Ballot,
    accepted: Places,
    /// The longest result when it began.
    after: Value,
}

#[derive(Clone, Hash)]
pub(super) struct World {
    mutant: Option<Mutant>,
    left: Budget,
    /// The latest membership, which each node learns in its own time.
    agreed: Group,
    nodes: [Node; 4],
    requests: BTreeSet<Request>,
    /// Each with the epoch of its sender.
    proposals: Vec<(u64, Record)>,
    /// The longest result so far.
    latest: Value,
    pub(super) is_linearizable: bool,
}

fn extends(value: Value, earlier: Value) -> bool {
    value == earlier || value > earlier && extends(value / 10, earlier)
}

impl Node {
    fn new(group: Group, marks: Marks, record: Record, mutant: Option<Mutant>) -> Self {
        let replica = Replica::new(group, marks).mutated(mutant);
        Self { replica, group, record, pulls: BTreeSet::new(), sources: None, write: None }
    }

    fn merge(&mut self, record: Record) {
        if record.ballot > self.record.ballot.max(self.replica.floor()) {
            self.record = record;
        }
    }

    fn is_complete(&self) -> bool {
        self.replica.group().is_complete()
    }

    fn is_purgeable(&self) -> bool {
        self.record.is_tombstone && self.record.ballot <= self.replica.floor()
    }

    fn vote(&self) -> Option<Ballot> {
        let ballot = if self.is_purgeable() { Ballot::ZERO } else { self.record.ballot };
        let is_vote = self.replica.is_vote(ballot, self.replica.floor());
        (is_vote && self.replica.group().is_voter()).then_some(ballot)
    }
}

impl World {
    /// A, B and C hold the first value.
    pub(super) fn new(left: Budget, mutant: Option<Mutant>) -> Self {
        let agreed = Group::new(1, None, [A, B, C].into_iter().collect());
        let mut marks = Marks::default();
        marks.floor = FIRST.ballot;
        let node = |at| Node::new(seen_by(agreed, at), marks, FIRST, mutant);
        Self {
            mutant,
            left,
            agreed,
            nodes: [A, B, C, D].map(node),
            requests: BTreeSet::new(),
            proposals: Vec::new(),
            latest: FIRST.value,
            is_linearizable: true,
        }
    }

    /// Whether some write has succeeded or been read.
    pub(super) fn has_progressed(&self) -> bool {
        self.latest != FIRST.value
    }

    /// The steps that are possible now.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let disks = || (0..=self.proposals.len()).map(Some).chain([None]);
        for (at, node) in (0..).zip(&self.nodes) {
            let Node { replica, group, .. } = node;
            let mut allow = |step, is_possible: bool| steps.extend(is_possible.then_some(step));
            allow(Step::Learn(at), *group != seen_by(self.agreed, at));
            if group.me.is_none() {
                continue;
            }
            let peers = self.peers(at);
            let is_next = |turns: &[&[Place]]| turns.first().is_some_and(|it| it.contains(&at));
            allow(Step::Campaign(at), node.is_complete() && is_next(self.left.leaders));
            allow(Step::Checkpoint(at), self.left.checkpoints > 0 && replica.is_checkpoint_due());
            allow(Step::Purge(at), node.is_complete() && node.is_purgeable());
            let can_resync = (group.complete - peers).is_empty() && node.sources.is_none();
            allow(Step::Resync(at), !group.is_complete() && can_resync);
            for (number, (epoch, _)) in (1..).zip(&self.proposals) {
                allow(Step::Accept(at, number), *epoch == group.epoch);
            }
            for from in peers.iter() {
                let is_trusted =
                    group.complete.contains(from) || self.omits(Mutant::RepairFromSilent);
                let is_newer = self.node(from).record.ballot > node.record.ballot;
                allow(Step::Repair(at, from), node.is_complete() && is_trusted && is_newer);
                allow(Step::Pull(at, from), node.pulls.iter().any(|it| it.from == from));
                allow(Step::Fill(at, from), node.sources.is_some_and(|it| it.contains(from)));
            }
            if replica.term().is_some() && !self.left.writes.is_empty() {
                steps.extend(self.read_sets(at).into_iter().map(|read| Step::Write(at, read)));
            }
            if is_next(self.left.losses) && self.agreed.complete == self.agreed.old {
                steps.extend(disks().map(|disk| Step::LoseDisk(at, disk)));
            }
        }
        steps.extend(self.arrivals().map(|(_, step)| step));
        if self.left.moves > 0 {
            steps.extend(disks().map(Step::Move));
        }
        if self.agreed.old != self.agreed.new && self.has_filled(D) {
            steps.push(Step::EndMove);
        }
        steps
    }

    /// The world after a step, and after a get at each replica. Gets change no replica.
    pub(super) fn after(&self, step: Step) -> Self {
        let mut next = self.clone();
        next.take(step);
        (0..4).for_each(|at| next.get(at));
        next
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Campaign(at) => {
                self.left.leaders = &self.left.leaders[1..];
                let Node { group, record, ref replica, .. } = *self.node(at);
                *self.node_mut(at) = Node::new(group, replica.marks(), record, self.mutant);
                self.call(at, Replica::campaign);
            }
            Step::Prepare(from, to) | Step::Spread(from, to) | Step::Floor(from, to) => {
                let request = self.arrivals().rfind(|(_, it)| *it == step).expect("it was sent").0;
                self.requests.remove(&request);
                self.deliver(from, to, request.3);
            }
            Step::Pull(at, from) => {
                self.take(Step::Repair(at, from));
                for pull in self.node(at).pulls.clone().iter().filter(|it| it.from == from) {
                    self.node_mut(at).pulls.remove(pull);
                    self.call(at, |it, out| it.pulled(pull, out));
                }
            }
            Step::Repair(at, from) => {
                let record = self.node(from).record;
                self.node_mut(at).merge(record);
            }
            Step::Write(at, read) => self.write(at, read),
            Step::Accept(at, number) => self.accept(at, self.proposals[number - 1].1),
            Step::Checkpoint(at) => {
                self.left.checkpoints -=
                    u8::from(self.call(at, |it, out| it.start_checkpoint(0, out)));
            }
            Step::Purge(at) => {
                let record = &mut self.node_mut(at).record;
                *record = Record { value: record.value, ..Record::default() };
            }
            Step::LoseDisk(at, disk) => {
                self.left.losses = &self.left.losses[1..];
                self.agreed.complete = self.agreed.complete - Places::EMPTY.with(at);
                self.start_on(at, disk);
            }
            Step::Move(disk) => {
                self.left.moves -= 1;
                self.agreed.new = [A, B, D].into_iter().collect();
                self.start_on(D, disk);
            }
            Step::EndMove => {
                let Group { epoch, new, complete, .. } = self.agreed;
                self.agreed = Group::new(epoch + 1, None, new);
                self.agreed.complete = complete.with(D) & new;
            }
            Step::Learn(at) => {
                let group = seen_by(self.agreed, at);
                let node = self.node_mut(at);
                node.sources.take_if(|_| node.group.epoch != group.epoch || group.is_complete());
                node.group = group;
                self.call(at, |it, out| it.set_group(group, out));
            }
            Step::Resync(at) => {
                let group = self.node(at).group;
                let marks = group.complete.iter().map(|from| self.node(from).replica.marks());
                let marks = marks.fold(Marks::default(), Marks::merge);
                self.call(at, |it, out| it.resync(marks, out));
                self.node_mut(at).sources = Some(group.others());
            }
            Step::Fill(at, from) => self.fill(at, from),
        }
    }

    /// Calls a replica, and executes its effects.
    fn call<T>(&mut self, at: Place, call: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T) -> T {
        let (node, mut effects) = (self.node_mut(at), Vec::new());
        let (result, epoch) = (call(&mut node.replica, &mut effects), node.group.epoch);
        node.pulls.retain(|pull| node.replica.needs(pull));
        node.write.take_if(|it| node.replica.term() != Some(it.ballot.term));
        for effect in effects {
            match effect {
                Effect::Pull(pull) => drop(self.node_mut(at).pulls.insert(pull)),
                Effect::Send { to, message } if is_request(message) => {
                    self.requests.insert((epoch, at, to, message));
                }
                Effect::Send { to, message } if self.node(to).group.epoch == epoch => {
                    self.deliver(at, to, message);
                }
                _ => {}
            }
        }
        result
    }

    /// The requests whose recipient is in their epoch, each with the step that delivers it.
    fn arrivals(&self) -> impl DoubleEndedIterator<Item = (Request, Step)> {
        let current = self.requests.iter().filter(|it| self.node(it.2).group.epoch == it.0);
        current.map(|&request @ (_, from, to, message)| match message {
            Message::Prepare(_) => (request, Step::Prepare(from, to)),
            Message::Spread { .. } => (request, Step::Spread(from, to)),
            _ => (request, Step::Floor(from, to)),
        })
    }

    fn deliver(&mut self, from: Place, to: Place, message: Message) {
        self.call(to, |it, out| it.handle(from, message, 0, out));
    }

    /// The sets of other replicas that a leader can read before it proposes.
    fn read_sets(&self, at: Place) -> Vec<Places> {
        let Node { replica, record, group, .. } = self.node(at);
        if replica.is_up_to_date(Some(record.ballot)) {
            return vec![Places::EMPTY];
        }
        let answers = |it: &Replica| it.group().is_voter() && Some(it.promised()) <= replica.term();
        let willing = self.peers(at).iter().filter(|from| answers(&self.node(*from).replica));
        let subsets = willing.fold(vec![Places::EMPTY], |sets, from| {
            sets.into_iter().flat_map(|set| [set, set.with(from)]).collect()
        });
        subsets.into_iter().filter(|read| group.is_quorum(read.with(at))).collect()
    }

    fn write(&mut self, at: Place, read: Places) {
        let ballot = self.call(at, |it, _| it.propose()).expect("only a leader writes");
        let group = self.node(at).group;
        for from in read.iter() {
            self.deliver(at, from, Message::Prepare(ballot.term));
            if !group.pending().contains(from) || self.omits(Mutant::NewcomerAsBase) {
                self.take(Step::Repair(at, from));
            }
        }
        let base = self.node(at).record;
        if base.ballot.term > ballot.term {
            self.call(at, |it, out| it.promise(base.ballot.term, out));
            return;
        }
        let is_tombstone =
            *self.left.writes.split_off_first().expect("a write is left") == super::Kind::Delete;
        let value = base.value * 10 + self.proposals.len() as Value + 1;
        let record = Record { ballot, value, is_tombstone };
        self.proposals.push((group.epoch, record));
        let write = Write { ballot, accepted: Places::EMPTY.with(at), after: self.latest };
        (self.node_mut(at).record, self.node_mut(at).write) = (record, Some(write));
    }

    fn accept(&mut self, at: Place, record: Record) {
        let stored = Some(self.node(at).record.ballot);
        if self.call(at, |it, out| it.accept(record.ballot, stored, out)) != Acceptance::Accepted {
            return;
        }
        self.node_mut(at).merge(record);
        if self.omits(Mutant::LateCopies) && Some(record.ballot) > stored {
            self.node_mut(at).record = record;
        }
        let mut group = self.node(at).group;
        if self.omits(Mutant::OldSetOnly) {
            group.new = group.old;
        }
        let waiting = &mut self.node_mut(record.ballot.term.place).write;
        let Some(write) = waiting.as_mut().filter(|it| it.ballot == record.ballot) else { return };
        write.accepted = write.accepted.with(at);
        if let Some(write) = waiting.take_if(|it| group.is_quorum(it.accepted)) {
            self.respond(record.value, write.after);
        }
    }

    fn get(&mut self, at: Place) {
        let Node { record, mut group, .. } = *self.node(at);
        let vote = self.node(at).vote();
        if self.omits(Mutant::GetOldSetOnly) {
            group.new = group.old;
        }
        let voters = self.peers(at).with(at);
        let agreed = voters.iter().filter(|from| self.node(*from).vote() == vote).collect();
        if self.node(at).is_complete() && vote.is_some() && group.is_quorum(agreed) {
            self.respond(record.value, self.latest);
        }
    }

    fn respond(&mut self, value: Value, after: Value) {
        let is_in_line = extends(value, self.latest) || extends(self.latest, value);
        self.is_linearizable &= is_in_line && extends(value, after);
        self.latest = self.latest.max(value);
    }

    /// Starts a new epoch, in which a node has lost its marks. It has no record, the first one, or
    /// the proposal with this number.
    fn start_on(&mut self, at: Place, disk: Option<usize>) {
        let record = disk.map_or(Record::default(), |number| {
            number.checked_sub(1).map_or(FIRST, |index| self.proposals[index].1)
        });
        self.agreed.epoch += 1;
        let group = seen_by(self.agreed, at);
        *self.node_mut(at) = Node::new(group, Marks::default(), record, self.mutant);
    }

    fn fill(&mut self, at: Place, from: Place) {
        let (theirs, mirrors) = (self.node(from).record, !self.omits(Mutant::NoMirror));
        let done = if self.omits(Mutant::FillFromOne) { self.agreed.all() } else { Places::EMPTY };
        let node = self.node_mut(at);
        let is_settled = node.record.ballot <= node.replica.floor() && mirrors;
        if node.group.complete.contains(from) && (is_settled || theirs > node.record) {
            node.record = theirs;
        }
        node.merge(theirs);
        node.sources = node.sources.map(|it| it - done.with(from));
        if self.has_filled(at) && self.agreed.old.contains(at) {
            self.agreed.complete = self.agreed.complete.with(at);
            self.take(Step::Learn(at));
        }
    }

    fn has_filled(&self, at: Place) -> bool {
        let Node { sources, group, .. } = self.node(at);
        *sources == Some(Places::EMPTY) && group.epoch == self.agreed.epoch
    }

    /// The other replicas that answer a node, because they are in its epoch.
    fn peers(&self, at: Place) -> Places {
        let group = self.node(at).group;
        let answers =
            |it: &Place| self.node(*it).group.epoch == group.epoch || self.omits(Mutant::AnyRow);
        group.others().iter().filter(answers).collect()
    }

    fn omits(&self, rule: Mutant) -> bool {
        self.mutant == Some(rule)
    }

    fn node(&self, at: Place) -> &Node {
        &self.nodes[usize::from(at)]
    }

    fn node_mut(&mut self, at: Place) -> &mut Node {
        &mut self.nodes[usize::from(at)]
    }
}

fn seen_by(mut group: Group, at: Place) -> Group {
    group.me = group.all().contains(at).then_some(at);
    group
}

fn is_request(message: Message) -> bool {
    matches!(message, Message::Prepare(_) | Message::Spread { .. } | Message::Floor(_))
}
