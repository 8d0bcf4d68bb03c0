//! What contended transactions, pipelines and counts cost, in waits and restarts, without faults.

use kvorum_journal::{CommitStats, Mutant, RangeMap, RangeReport, Tally};

use super::super::super::{Verdict, check};
use super::super::operation::{Operation, RANGES};
use super::super::order::serialize;
use super::{CALM_STEPS, Call, Cluster, decode};

const CONTENDERS: usize = 40;
const TRANSACTIONS: u64 = 200;

/// Reads the first of these counters, in whose journal it runs, and increments the others.
fn update(ranges: &[u32]) -> Operation {
    Operation::Update { ranges: ranges.to_vec(), writes: ranges.len() - 1, declares_keys: true }
}

impl Cluster {
    /// A cluster that has its counters, and whose lease has expired.
    fn calm(seed: u64, mutant: Option<Mutant>) -> Self {
        let mut cluster = Self::new(seed, mutant);
        cluster.clients.resize_with(CONTENDERS + 1, || None);
        cluster.begin(0, Operation::Create);
        cluster.run_until(|cluster| cluster.is_lease_expired).expect("the lease expires");
        cluster.settle().expect("all requests end");
        cluster.history.clear();
        cluster.take_stats();
        cluster
    }

    fn run_until(&mut self, mut is_done: impl FnMut(&mut Self) -> bool) -> Verdict {
        for _ in 0..CALM_STEPS {
            if is_done(self) {
                return Ok(());
            }
            self.operate_moves();
            self.advance(false)?;
        }
        Err("a transaction never ends")
    }

    /// Gives each idle contender a transaction on two hot counters in other journals than its own.
    fn contend(&mut self) {
        for client in 0..CONTENDERS {
            if self.clients[client].is_none() {
                self.begin(client, update(&[0, 1, 2]));
            }
        }
    }

    fn contend_for(&mut self, transactions: u64) -> CommitStats {
        let wanted = self.history.len() + transactions as usize;
        let has_enough = |cluster: &mut Self| {
            cluster.contend();
            cluster.history.len() >= wanted
        };
        self.run_until(has_enough).expect("the transactions end");
        self.take_stats()
    }

    fn take_stats(&mut self) -> CommitStats {
        let mut total = CommitStats::default();
        for site in &mut self.sites {
            total += site.journal.take_commit_stats();
        }
        total
    }

    /// Runs an operation of the client that does not contend.
    fn finish(&mut self, operation: Operation) -> Verdict {
        self.begin(CONTENDERS, operation);
        self.run_until(|cluster| cluster.clients[CONTENDERS].is_none())
    }

    /// `None` if a range has moved meanwhile.
    fn tally(&mut self) -> Result<Option<u64>, &'static str> {
        let mut tally = Tally::new(RangeMap::clone(&self.ranges));
        // Ask one journal at a time, so that moves fall between the reports.
        while let Some(&journal) = tally.missing().first() {
            self.sites[journal as usize].journal.receive(Call::Count(journal), Tally::request());
            self.run_until(|cluster| !cluster.counts.is_empty())?;
            let (journal, reply) = self.counts.remove(0);
            let response = reply.into_response().ok_or("a journal does not count")?;
            tally.add(journal, &decode::<RangeReport>(&response)?);
        }
        Ok(tally.total())
    }

    /// Renames a value between the ranges, and counts the keys after each reply. Returns how many
    /// counts had to be repeated.
    fn count_after_renames(&mut self) -> Result<u32, &'static str> {
        let mut repeated = 0;
        for to in (0..RANGES).cycle().take(60) {
            self.finish(Operation::Move { to, edit: None })?;
            loop {
                if let Some(keys) = self.tally()? {
                    check(keys == u64::from(RANGES) + 1, "a count is wrong")?;
                    break;
                }
                repeated += 1;
            }
        }
        Ok(repeated)
    }
}

#[test]
fn transactions_queue_for_hot_keys_instead_of_restarting() {
    let mut cluster = Cluster::calm(0, None);
    // The first requests reach the two keys in different orders, and some do deadlock.
    cluster.contend_for(CONTENDERS as u64);
    let queueing = cluster.contend_for(TRANSACTIONS);
    assert_eq!(queueing.restarts, 0);
    assert!(queueing.waits <= 3 * TRANSACTIONS, "a release wakes all waiters: {queueing:?}");

    cluster.upgrade_at(u64::MAX);
    let restarting = cluster.contend_for(TRANSACTIONS);
    assert!(restarting.restarts > TRANSACTIONS / 2, "{restarting:?}");
    cluster.settle().unwrap();
    serialize(&cluster.history).unwrap();
}

#[test]
fn a_cut_goes_before_the_transactions_that_are_queued() {
    let mut cluster = Cluster::calm(0, None);
    for from in 0..RANGES {
        cluster.contend_for(CONTENDERS as u64);
        let before = cluster.history.len();
        cluster.finish(Operation::Cut { from }).unwrap();
        let overtaking = cluster.history.len() - before - 1;
        assert!(overtaking <= 4, "{overtaking} transactions have ended before the cut");
    }
}

#[test]
fn a_pipeline_over_all_ranges_is_one_transaction() {
    let mut cluster = Cluster::calm(0, None);
    cluster.finish(Operation::Pipeline { ranges: (0..RANGES).collect() }).unwrap();
    assert_eq!(cluster.history[0].observed.increments, Vec::from_iter(0..RANGES));
    let stats = cluster.take_stats();
    assert_eq!((stats.committed, stats.restarts), (1, 0));
}

#[test]
fn a_pipeline_stops_before_a_contended_key_instead_of_queueing() {
    let mut cluster = Cluster::calm(0, None);
    cluster.contend_for(CONTENDERS as u64);
    let before = cluster.history.len();
    cluster.finish(Operation::Pipeline { ranges: vec![3, 4, 5, 1] }).unwrap();
    let recent = &cluster.history[before..];
    assert!(recent.len() <= 4, "the pipeline has waited for {} transactions", recent.len());
    assert!(recent.iter().any(|finished| finished.observed.increments == [3, 4, 5]));
}

#[test]
fn a_pipeline_neither_fails_nor_keeps_its_locks_if_a_later_range_is_down() {
    let mut cluster = Cluster::calm(0, None);
    cluster.sites[2].stalled_until = u64::MAX;
    cluster.finish(Operation::Pipeline { ranges: vec![0, 3, 1, 2] }).unwrap();
    assert_eq!(cluster.history[0].observed.increments, [0, 3]);
    cluster.finish(update(&[0, 1])).unwrap();
}

#[test]
fn a_count_without_locks_has_all_acknowledged_writes_and_each_moving_range_once() {
    let repeated = (0..3).map(|seed| Cluster::calm(seed, None).with_moves().count_after_renames());
    assert!(repeated.map(Result::unwrap).sum::<u32>() > 0, "no range has moved during a count");

    let mut broken = Cluster::calm(0, Some(Mutant::CountPastWriters));
    assert_eq!(broken.count_after_renames(), Err("a count is wrong"));
}
