//! Rolls single journals back around moves and transactions. Either a loss is reported, or nothing
//! is lost.
//!
//! Each transaction writes the same new *mark* into one or two ranges, and nothing deletes a mark.
//! So the stored keys alone show whether anything is torn or lost.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::{Mutant, PeerRequest, Range, Reply, Row};

use super::super::super::{Verdict, check};
use super::super::operation::{Observed, Operation, RANGES, counter, mark};
use super::{CLIENTS, Call, Cluster, JOURNALS};

/// A calm phase has this many steps of 10 ms: enough for all comparisons, moves and flushes.
const CALM_STEPS: u64 = 1500;
/// How often the operator accepts the losses, and waits, before all must be gone.
const MAX_ACCEPTANCES: usize = 3;

type Registers = BTreeMap<Bytes, Bytes>;

#[derive(Default)]
pub(super) struct Rollbacks {
    marks: BTreeMap<u64, Mark>,
    /// Whether a snapshot has been taken that will be restored.
    is_after_snapshot: bool,
    /// The marks up to this id began before the last restore.
    last_old_id: u64,
    /// Whether the operator has given up some ranges.
    has_accepted: bool,
}

struct Mark {
    ranges: [u32; 2],
    /// Whether it was acknowledged, and did not run between a snapshot and its restore.
    must_stay: bool,
}

/// How a rollback has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    Whole,
    Accepted,
}

/// The chances in each step, in percent: that a mark has two ranges, and that the operator of moves
/// acts. A torn transaction is reported for the whole journal, and would hide a lost move.
#[derive(Clone, Copy)]
struct Mix {
    pairs: u64,
    moves: u64,
}

impl Cluster {
    /// A cluster with a counter in each range, and with a mark in each that must stay.
    fn for_rollbacks(seed: u64, mutant: Option<Mutant>) -> Result<Self, &'static str> {
        let mut cluster = Self::new(seed, mutant).with_moves();
        cluster.rollbacks = Some(Rollbacks::default());
        cluster.upgrade_at(0);
        cluster.run_alone(Operation::Create)?;
        for range in 0..RANGES {
            cluster.run_alone(Operation::Mark { ranges: [range; 2] })?;
        }
        Ok(cluster)
    }

    fn rollbacks(&mut self) -> &mut Rollbacks {
        self.rollbacks.as_mut().expect("the run has rollbacks")
    }

    fn run_rollbacks(mut self) -> Result<Vec<Ending>, &'static str> {
        let pairs = self.random.pick(&[0, 0, 3, 60]);
        let mix = Mix { pairs, moves: self.random.pick(&[0, 10, 30, 100]) };
        let mut endings = Vec::new();
        for _ in 0..2 {
            self.work(mix, 300)?;
            let first = self.random.below(JOURNALS.into()) as u32;
            let count = self.random.pick(&[1, 1, 2, JOURNALS]);
            let mut snapshots = Vec::new();
            for number in (first..first + count).map(|number| number % JOURNALS) {
                snapshots.push((number, self.take_snapshot(number)));
                let steps = self.random.pick(&[0, 0, 5, 30, 200]);
                self.work(mix, steps)?;
            }
            let steps = self.random.pick(&[0, 20, 200]);
            self.work(mix, steps)?;
            for (number, registers) in snapshots {
                self.restore(number, registers)?;
            }
            self.work(mix, 300)?;
            endings.push(self.recover()?);
        }
        Ok(endings)
    }

    fn work(&mut self, mix: Mix, steps: u64) -> Verdict {
        for _ in 0..steps {
            let client = self.random.below(4 * CLIENTS as u64) as usize;
            if self.clients.get(client).is_some_and(Option::is_none) {
                let first = self.random.below(RANGES.into()) as u32;
                let mut ranges = [first; 2];
                if self.random.percent(mix.pairs) {
                    ranges[1] = self.random.below(RANGES.into()) as u32;
                }
                let operation = if self.random.percent(70) {
                    Operation::Mark { ranges }
                } else {
                    Operation::Probe { range: first }
                };
                self.begin_beside_rollbacks(client, operation);
            }
            self.inject_fault()?;
            if self.random.percent(mix.moves) {
                self.operate_moves();
            }
            self.advance(true)?;
        }
        Ok(())
    }

    fn begin_beside_rollbacks(&mut self, client: usize, operation: Operation) {
        if let Operation::Mark { ranges } = operation {
            let id = self.last_id + 1;
            self.rollbacks().marks.insert(id, Mark { ranges, must_stay: false });
        }
        self.begin(client, operation);
    }

    /// Runs an operation without faults, until it has succeeded or failed.
    fn run_alone(&mut self, operation: Operation) -> Verdict {
        self.begin_beside_rollbacks(0, operation);
        for _ in 0..super::CALM_STEPS {
            if self.clients[0].is_none() {
                return Ok(());
            }
            self.advance(false)?;
        }
        Err("a request never ends")
    }

    /// A client sends each request once, because a journal with a loss would reject all retries.
    pub(super) fn on_reply_beside_rollbacks(
        &mut self,
        client: usize,
        observed: &Observed,
        reply: &Reply,
    ) -> Verdict {
        let running = self.clients[client].take().expect("it waits for this reply");
        if *reply != Reply::Done {
            return Ok(());
        }
        let rollbacks = self.rollbacks();
        if let Some(mark) = rollbacks.marks.get_mut(&running.id) {
            mark.must_stay = !rollbacks.is_after_snapshot && running.id > rollbacks.last_old_id;
        }
        let is_whole = !observed.has_broken_value || rollbacks.has_accepted;
        check(is_whole, "a range is served without its rows")
    }

    fn take_snapshot(&mut self, number: u32) -> Registers {
        self.rollbacks().is_after_snapshot = true;
        self.sites[number as usize].registers.clone()
    }

    /// Rolls a journal back. Its messages that are in flight still arrive.
    fn restore(&mut self, number: u32, registers: Registers) -> Verdict {
        let last_id = self.last_id;
        let rollbacks = self.rollbacks();
        rollbacks.is_after_snapshot = false;
        rollbacks.last_old_id = last_id;
        self.sites[number as usize].registers = registers;
        self.change_leader(number)
    }

    fn calm_down(&mut self) -> Verdict {
        for step in 0..CALM_STEPS {
            // As the nodes do each second, the operator collects the maps, and hands them out.
            if step % 100 == 0 {
                for site in &mut self.sites {
                    site.journal.learn_ranges(&self.ranges);
                    site.journal.receive(Call::Report, PeerRequest::report(false));
                }
            }
            self.step += 9;
            self.advance(false)?;
        }
        Ok(())
    }

    fn has_loss(&self) -> bool {
        self.sites.iter().any(|site| site.journal.has_loss())
    }

    /// Waits, accepts what is reported, and checks the result.
    fn recover(&mut self) -> Result<Ending, &'static str> {
        self.calm_down()?;
        let mut ending = Ending::Whole;
        for _ in 0..MAX_ACCEPTANCES {
            if !self.has_loss() {
                break;
            }
            ending = Ending::Accepted;
            self.rollbacks().has_accepted = true;
            self.rollbacks().marks.clear();
            for site in &mut self.sites {
                site.journal.accept_loss();
            }
            self.calm_down()?;
        }
        check(!self.has_loss(), "a loss stays although it is accepted")?;
        check(self.clients.iter().all(Option::is_none), "a request never ends")?;
        for number in 0..JOURNALS {
            self.change_leader(number)?;
        }
        for range in 0..RANGES {
            self.run_alone(Operation::Mark { ranges: [range, (range + 1) % RANGES] })?;
            let id = self.last_id;
            check(self.rollbacks().marks[&id].must_stay, "a range is not served")?;
        }
        self.calm_down()?;
        check(!self.has_loss(), "a loss is reported again")?;
        self.check_marks()?;
        Ok(ending)
    }

    /// Checks that each key is stored and counted only by its owner, and that each mark is whole.
    fn check_marks(&mut self) -> Verdict {
        let mut keys = BTreeSet::new();
        for number in 0..JOURNALS {
            let report = self.report_of(number)?;
            let ranges = report.ranges().ok_or("a map is malformed")?;
            let registers = self.sites[number as usize].registers.keys();
            let stored = Vec::from_iter(registers.filter_map(|key| Row::key_of_register(key)));
            check(report.keys == stored.len() as u64, "a journal miscounts")?;
            for key in stored {
                let owners = [ranges.owner(key), self.ranges.owner(key)];
                check(owners == [number; 2], "a row is left behind")?;
                keys.insert(Bytes::copy_from_slice(key));
            }
        }
        for (id, Mark { ranges, must_stay }) in &self.rollbacks().marks {
            let [first, second] = ranges.map(|range| keys.contains(&mark(range, *id)));
            check(first == second, "a transaction is torn unnoticed")?;
            check(first || !must_stay, "an acknowledged write is lost unnoticed")?;
        }
        Ok(())
    }
}

/// The keys from the counter of range 1, which journal 1 has at first, up to the next counter.
fn second_range() -> Range {
    let mut range = Range::default();
    range.start = counter(1);
    range.end = Some(counter(2));
    range
}

/// Moves the second range to journal 0, and then restores these journals to the time before.
fn after_a_lost_move(restored: &[u32], mutant: Option<Mutant>) -> Result<Cluster, &'static str> {
    let mut cluster = Cluster::for_rollbacks(0, mutant)?;
    cluster.calm_down()?;
    let snapshots: Vec<_> = restored.iter().map(|number| cluster.take_snapshot(*number)).collect();
    cluster.sites[0].journal.receive(Call::Report, PeerRequest::pull(&second_range(), 1));
    cluster.calm_down()?;
    assert_eq!(cluster.ranges.owner(&counter(1)), 0);
    for (number, registers) in restored.iter().zip(snapshots) {
        cluster.restore(*number, registers)?;
    }
    cluster.run_alone(Operation::Probe { range: 1 })?;
    Ok(cluster)
}

#[test]
fn a_range_whose_move_both_sides_have_lost_is_recovered_from_its_source() {
    let recover = |mutant| after_a_lost_move(&[0, 1], mutant)?.recover();
    assert_eq!(recover(None), Ok(Ending::Whole));
    assert_eq!(recover(Some(Mutant::TrustMaps)), Err("a range is served without its rows"));
}

#[test]
fn a_move_that_one_side_has_lost_is_reported_there_until_it_is_accepted() {
    for restored in [0, 1] {
        let mut cluster = after_a_lost_move(&[restored], None).unwrap();
        cluster.calm_down().unwrap();
        let losses = [0, 1, 2].map(|number| cluster.sites[number].journal.has_loss());
        assert_eq!(losses, [restored == 0, restored == 1, false]);
        assert_eq!(cluster.recover(), Ok(Ending::Accepted));
        let is_kept = cluster.sites[0].registers.contains_key(&Row::register(&counter(1)));
        assert_eq!(is_kept, restored == 1, "the target keeps the rows, unless it has lost them");
    }
}

/// Rolls the source back after this many steps of a move, and lets it write while the target waits.
fn roll_back_a_source(steps: u64, mutant: Option<Mutant>) -> Result<Ending, &'static str> {
    let mut cluster = Cluster::for_rollbacks(0, mutant)?;
    let write = |cluster: &mut Cluster, count| {
        (0..count).try_for_each(|_| cluster.run_alone(Operation::Mark { ranges: [1; 2] }))
    };
    cluster.calm_down()?;
    let snapshot = cluster.take_snapshot(1);
    write(&mut cluster, 5)?;
    cluster.sites[0].journal.receive(Call::Report, PeerRequest::pull(&second_range(), 1));
    for _ in 0..steps {
        cluster.advance(false)?;
    }
    cluster.sites[0].stalled_until = cluster.step + 300;
    cluster.restore(1, snapshot)?;
    write(&mut cluster, 10)?;
    cluster.recover()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_move_copies_from_only_one_history_of_its_source() {
    let all_steps = || (0..40).step_by(2);
    for steps in all_steps() {
        assert_eq!(roll_back_a_source(steps, None).err(), None, "after {steps} steps");
    }
    let mutant = Some(Mutant::CopyAcrossRollback);
    let mut verdicts = all_steps().map(|steps| roll_back_a_source(steps, mutant));
    // Unless the copy misses exactly as many keys as it has kept, the counts show the loss first.
    let signs = ["an acknowledged write is lost unnoticed", "a journal miscounts"];
    assert!(verdicts.any(|verdict| verdict.is_err_and(|why| signs.contains(&why))));
}

fn run(seed: u64, mutant: Option<Mutant>) -> Result<Vec<Ending>, &'static str> {
    Cluster::for_rollbacks(seed, mutant)?.run_rollbacks()
}

fn passes(seeds: core::ops::Range<u64>) {
    let mut endings = BTreeSet::new();
    for seed in seeds {
        endings.extend(run(seed, None).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    }
    assert_eq!(endings, [Ending::Whole, Ending::Accepted].into());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_loss_after_a_rollback_is_reported() {
    passes(0..16);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_missed_loss_and_a_false_alarm_are_caught() {
    for mutant in [Mutant::TrustMaps, Mutant::IgnoreStatements] {
        assert!((0..300).any(|seed| run(seed, Some(mutant)).is_err()), "{mutant:?}");
    }
    for mutant in Mutant::OF_FALSE_LOSSES {
        let mut verdicts = (0..300).map(|seed| Cluster::new(seed, Some(*mutant)).run());
        assert!(verdicts.any(|verdict| verdict == Err(super::FALSE_ALARM)), "{mutant:?}");
    }
}

mod acceptance {
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn rollbacks_of_single_journals_pass_many_more_seeds() {
        super::passes(16..1000);
    }
}
