//! Real journals and stamps on three replicas, whose disks are rolled back or lost.
//!
//! Every write has a version of its own, and follows the one before it, so the histories form a
//! tree. A transaction must see rows of one branch only, with all writes that were acknowledged
//! since the last rollback. Before the first, no two stamps may disagree.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kvorum_journal::history::{self, Link, Stamp};
use kvorum_journal::{
    Conditions, Config, Effect, Found, Io, Journal, Miss, Mutant, Reply, Request, Row, Transaction,
};

use super::replicas::{Ballot, Replica, read};
use super::{Random, Verdict, check};

const NODES: usize = 3;
const KEYS: usize = 4;

/// A rule that the journal, or its caller, breaks.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    Journal(Mutant),
    /// All links have the same id.
    NoId,
    /// A leader writes before a quorum has its link.
    WriteBeforeLink,
    /// A pull brings registers, but only the chain of their stamp.
    PullWithoutStamp,
    /// A pull takes registers from a copy that disagrees.
    PullFromAny,
    /// A copy that disagrees counts towards a quorum.
    CountAny,
    /// A replay includes entries that a later leader has not found.
    ReplaySuperseded,
    /// A leader serves although it has not found all committed entries.
    StartBelowStamp,
    /// A single copy that disagrees makes a replica give up its own.
    OneOutvotes,
}

#[derive(Clone, Default)]
struct Disk {
    replica: Replica,
    stamp: Stamp,
    /// The end of its chain when its floor was raised.
    link_at_floor: Option<Link>,
}

/// A transaction that reads all keys, and writes one.
#[derive(Debug, Default)]
struct Call {
    key: usize,
    seen: [u64; KEYS],
    version: u64,
}

struct Leader {
    node: usize,
    /// The other member of its quorums, most of the time.
    peer: usize,
    ballot: Ballot,
    journal: Journal<Call>,
    effects: VecDeque<Effect<Call>>,
    /// The stamp when it read the head.
    first_stamp: Option<Stamp>,
    link_id: Option<u64>,
}

struct World {
    random: Random,
    bug: Option<Bug>,
    time: u64,
    /// The chances, in percent, that a leader dies in a write, and that a step is a pull.
    dying: u64,
    pulling: u64,
    disks: [Disk; NODES],
    snapshots: Vec<[Disk; NODES]>,
    /// A node that is cut off.
    absent: Option<usize>,
    leader: Option<Leader>,
    /// The version that each version followed.
    parents: BTreeMap<u64, u64>,
    acknowledged: [u64; KEYS],
    has_forked: bool,
    copies_given_up: usize,
}

fn stamp_ballot((term, serial): Ballot) -> history::Ballot {
    [0, term as u64, 0, serial as u64].into()
}

impl Disk {
    /// Whether it has followed a leader whose records it ignores, so that no repair completes it.
    fn hides_last_link(&self) -> bool {
        let last = self.stamp.last_link();
        last != self.link_at_floor && last.is_some_and(|link| link.ballot <= self.stamp.floor)
    }

    fn store(&mut self, key: &Bytes, ballot: Ballot, value: Option<&Bytes>) {
        if stamp_ballot(ballot) > self.stamp.floor {
            self.replica.store(key, ballot, value);
        }
    }
}

impl World {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut random = Random::new(seed);
        Self {
            dying: random.pick(&[2, 10, 25]),
            pulling: random.pick(&[0, 3, 10]),
            random,
            bug,
            time: 0,
            disks: Default::default(),
            snapshots: Vec::new(),
            absent: None,
            leader: None,
            parents: BTreeMap::new(),
            acknowledged: [0; KEYS],
            has_forked: false,
            copies_given_up: 0,
        }
    }

    fn run(&mut self) -> Verdict {
        for _ in 0..4 {
            for _ in 0..self.random.pick(&[20, 60, 120]) {
                self.disturb();
                self.step()?;
                let [a, b, c] = self.disks.each_ref().map(|disk| &disk.stamp);
                let all_agree = a.agrees_with(b) && b.agrees_with(c) && c.agrees_with(a);
                check(all_agree || self.has_forked, "a false alarm")?;
                check(!self.disks.iter().any(Disk::hides_last_link), "a floor hides new records")?;
            }
            self.roll_back();
        }
        Ok(())
    }

    fn roll_back(&mut self) {
        self.has_forked = true;
        self.acknowledged = [0; KEYS];
        self.leader = None;
        let spared = self.random.below(NODES as u64 + 2) as usize;
        let reach = self.random.pick(&[10, 30, 100]);
        let are_simultaneous = self.random.percent(40);
        let mut age = self.random.below(reach) as usize;
        for node in (0..NODES).filter(|node| *node != spared) {
            // A disk from before the first snapshot is empty, like one that was lost.
            let snapshot = self.snapshots.iter().rev().nth(age);
            self.disks[node] = snapshot.map_or_default(|disks| disks[node].clone());
            if !are_simultaneous {
                age = self.random.below(reach) as usize;
            }
        }
        self.absent = Some(spared % NODES);
    }

    fn disturb(&mut self) {
        self.snapshots.push(self.disks.clone());
        let [node, other] = self.pair();
        if self.random.percent(5) {
            self.absent = self.random.pick(&[None, None, Some(node)]);
            self.leader.take_if(|leader| Some(leader.node) == self.absent);
        } else if self.random.percent(self.pulling) {
            let share = self.random.pick(&[50, 100]);
            self.pull(node, other, share);
        } else if self.absent.is_none() && self.random.percent(self.pulling) {
            self.judge(node);
            self.checkpoint();
        }
    }

    /// Two nodes that reach each other.
    fn pair(&mut self) -> [usize; 2] {
        let third = self.absent.unwrap_or_else(|| self.random.below(NODES as u64) as usize);
        self.random.pick(&[[1, 2], [2, 1]]).map(|offset| (third + offset) % NODES)
    }

    fn mutant(&self) -> Option<Mutant> {
        match self.bug {
            Some(Bug::Journal(mutant)) => Some(mutant),
            _ => None,
        }
    }

    fn admit(&mut self, node: usize, source: usize) -> bool {
        let theirs = self.disks[source].stamp.clone();
        let mutant = self.mutant();
        self.disks[node].stamp.admit_without(&theirs, mutant)
    }

    /// Copies this percentage of the registers. Returns false if the copies disagree.
    fn pull(&mut self, node: usize, source: usize, share: u64) -> bool {
        let theirs = self.disks[source].clone();
        let agrees = if self.bug == Some(Bug::PullWithoutStamp) {
            let own = &mut self.disks[node].stamp;
            own.agrees_with(&theirs.stamp) && own.admit(&theirs.stamp.without_registers())
        } else {
            self.admit(node, source) || self.bug == Some(Bug::PullFromAny)
        };
        for (key, (ballot, value)) in theirs.replica.records.iter() {
            if agrees && self.random.percent(share) {
                self.disks[node].store(key, *ballot, value.as_ref());
            }
        }
        agrees
    }

    /// Replaces a copy that is outvoted.
    fn judge(&mut self, node: usize) {
        let others = [1, 2].map(|offset| (node + offset) % NODES);
        let majority = if self.bug == Some(Bug::OneOutvotes) { 1 } else { 2 };
        let stamps = others.map(|other| &self.disks[other].stamp);
        if self.disks[node].stamp.is_outvoted(&stamps, majority) {
            self.copies_given_up += 1;
            self.leader = None;
            self.disks[node] = Disk::default();
            for source in others {
                self.pull(node, source, 100);
                let promised = self.disks[source].replica.promised;
                self.disks[node].replica.promise(promised);
            }
        }
    }

    /// Makes all copies equal, and raises their floors to the leader's last ballot.
    fn checkpoint(&mut self) {
        let Some(Leader { ballot, .. }) = self.leader else { return };
        let pulls = [(0, 1), (0, 2), (1, 0), (2, 0)];
        if self.disks.iter_mut().all(|disk| disk.replica.promise(ballot.0))
            && pulls.into_iter().all(|(node, source)| self.pull(node, source, 100))
        {
            for disk in &mut self.disks {
                disk.stamp.floor = disk.stamp.floor.max(stamp_ballot(ballot));
                disk.link_at_floor = disk.stamp.last_link();
            }
        }
        // The other keyspaces of a partition cause terms and floors without a link.
        self.leader.take_if(|leader| leader.link_id.is_none());
    }

    fn elect(&mut self) -> Leader {
        let [node, peer] = self.pair();
        let promised = self.disks[node].replica.promised.max(self.disks[peer].replica.promised);
        let term = (promised / NODES + 1) * NODES + node;
        self.disks[node].replica.promise(term);
        self.disks[peer].replica.promise(term);
        let mut config = Config::default();
        config.adds_link = true;
        config.set_mutant(self.mutant());
        config.flush_interval = Duration::from_millis(self.random.pick(&[8, 1000]));
        let mut journal = Journal::new(config);
        journal.submit(self.request());
        let effects = VecDeque::new();
        Leader { node, peer, ballot: (term, 0), journal, effects, first_stamp: None, link_id: None }
    }

    fn request(&mut self) -> Request<Call> {
        let key = self.random.pick(&[0, 0, 0, 1, 1, 2, 3]);
        let mut request = Request::new(Call { key, ..Call::default() });
        request.keys = (0..KEYS).map(|key| Bytes::from(key.to_string())).collect();
        request
    }

    /// Performs the leader's next effect.
    fn step(&mut self) -> Verdict {
        self.time += 1;
        let mut leader = self.leader.take().unwrap_or_else(|| self.elect());
        let mut conditions = Conditions::new(Duration::from_millis(self.time), 0);
        conditions.min_version = self.time;
        let mut effects = Vec::new();
        leader.journal.advance(conditions, |call, rows| self.evaluate(call, rows), &mut effects);
        leader.effects.extend(effects);
        match leader.effects.pop_front() {
            Some(Effect::Io(ticket, io)) => {
                let Some(found) = self.perform(&mut leader, &io) else { return Ok(()) };
                check(leader.journal.complete(ticket, found).is_ok(), "a corrupt register")?;
            }
            Some(Effect::Reply(call, reply)) => {
                assert_eq!(reply, Reply::Done);
                self.acknowledge(&call)?;
                leader.journal.submit(self.request());
            }
            _ => {}
        }
        self.leader = Some(leader);
        Ok(())
    }

    fn evaluate(&mut self, call: &mut Call, rows: &mut Transaction<'_>) -> Result<(), Miss> {
        for (key, seen) in call.seen.iter_mut().enumerate() {
            *seen = rows.get(key.to_string().as_bytes())?.map_or(0, |row| row.version);
        }
        call.version = rows.version();
        self.parents.insert(call.version, rows.last_version());
        rows.put(call.key.to_string(), Row::new(""));
        Ok(())
    }

    fn acknowledge(&mut self, call: &Call) -> Verdict {
        let parent = |version: &u64| self.parents.get(version).copied();
        let branch: Vec<_> = core::iter::successors(Some(call.version), parent).collect();
        for (seen, due) in call.seen.iter().zip(&self.acknowledged) {
            check(seen >= due && branch.contains(due), "an acknowledged write is undone")?;
            check(branch.contains(seen), "two histories are mixed")?;
        }
        self.acknowledged[call.key] = call.version;
        Ok(())
    }

    /// `None` ends the term.
    fn perform(&mut self, leader: &mut Leader, io: &Io) -> Option<Found> {
        let third = NODES - leader.node - leader.peer;
        if self.absent == Some(leader.peer) || self.absent.is_none() && self.random.percent(20) {
            leader.peer = third;
        }
        if !self.disks[leader.peer].replica.promise(leader.ballot.0) {
            return None;
        }
        leader.ballot.1 += 1;
        match io {
            Io::Link { start, .. } => {
                leader.link_id = Some(self.add_link(leader, *start)?);
                if self.bug == Some(Bug::WriteBeforeLink) {
                    return Some(Found::default());
                }
                self.write(leader, &[])
            }
            Io::Write { records, progress, .. } => {
                self.disks[leader.node].stamp.admit_write(leader.link_id?, *progress)?;
                self.write(leader, records)
            }
            _ => self.read(leader, io),
        }
    }

    /// Returns its id.
    fn add_link(&mut self, leader: &Leader, mut start: u64) -> Option<u64> {
        let stamp = &mut self.disks[leader.node].stamp;
        let last = stamp.last_link();
        if last != leader.first_stamp.as_ref()?.last_link()
            || last.is_some_and(|last| last.ballot >= stamp_ballot((leader.ballot.0, 0)))
        {
            return None;
        }
        if self.bug == Some(Bug::StartBelowStamp) {
            start = start.max(stamp.progress().position);
        }
        let id = if self.bug == Some(Bug::NoId) { 1 } else { self.random.below(u64::MAX) };
        stamp.add_link(Link::new(stamp_ballot(leader.ballot), id, start)).then_some(id)
    }

    fn write(&mut self, leader: &Leader, records: &[(Bytes, Option<Bytes>)]) -> Option<Found> {
        for node in [leader.node, leader.peer] {
            if self.admit(node, leader.node) {
                for (key, value) in records {
                    self.disks[node].store(key, leader.ballot, value.as_ref());
                }
            } else if self.bug != Some(Bug::CountAny) {
                return None;
            }
            if self.random.percent(self.dying) {
                return None;
            }
        }
        Some(Found::default())
    }

    fn read(&mut self, leader: &mut Leader, io: &Io) -> Option<Found> {
        let other = if self.admit(leader.node, leader.peer) {
            leader.peer
        } else if self.bug == Some(Bug::CountAny) {
            leader.node
        } else {
            return None;
        };
        let quorum = [leader.node, other].map(|node| &self.disks[node].replica);
        let stamp = &self.disks[leader.node].stamp;
        leader.first_stamp.get_or_insert_with(|| stamp.clone());
        let mut found = read(quorum, io, usize::MAX);
        if leader.link_id.is_none() && self.bug != Some(Bug::ReplaySuperseded) {
            found.records.retain(|(key, value)| {
                let newest = quorum.iter().filter_map(|replica| replica.records.get(key)).max();
                newest.is_some_and(|record| !stamp.supersedes(key, value, stamp_ballot(record.0)))
            });
        }
        Some(found)
    }
}

pub(super) fn passes(seeds: core::ops::Range<u64>) {
    let mut copies_given_up = 0;
    for seed in seeds {
        let mut world = World::new(seed, None);
        assert_eq!(world.run(), Ok(()), "seed {seed}");
        copies_given_up += world.copies_given_up;
    }
    assert!(copies_given_up > 0, "no run has had two histories");
}

#[test]
fn no_rollback_damages_a_later_write() {
    passes(0..50);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_broken_rule_of_histories_is_caught() {
    let mut survivors = vec![
        Bug::NoId,
        Bug::WriteBeforeLink,
        Bug::PullWithoutStamp,
        Bug::PullFromAny,
        Bug::CountAny,
        Bug::ReplaySuperseded,
        Bug::StartBelowStamp,
        Bug::OneOutvotes,
    ];
    survivors.extend(Mutant::OF_HISTORIES.iter().copied().map(Bug::Journal));
    survivors.retain(|&bug| {
        (0..3000).all(|seed| {
            let verdict = World::new(seed, Some(bug)).run();
            verdict.inspect_err(|violation| println!("{bug:?}, seed {seed}: {violation}")).is_ok()
        })
    });
    assert_eq!(survivors, []);
}
