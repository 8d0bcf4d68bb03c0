//! A replicated register (CASPaxos) that holds a counter. Three acceptors run on threads and keep
//! their state in files. Clients increment the counter concurrently, over channels that lose,
//! duplicate and reorder messages.
//!
//! Run it with `cargo run --example paxos_register --features serde`.

#![expect(clippy::disallowed_methods, reason = "the example is the I/O layer")]

mod link;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use kvorum_paxos::{Acceptor, Answer, Proposer, Request, Step, majority};
use serde::{Deserialize, Serialize};

use crate::link::{Link, Random};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Ballot = kvorum_paxos::Ballot<u64>;
/// A response, with the number of its acceptor.
type Reply = (usize, Answer<Ballot, Counter>);
/// A request, with the channel for its response.
type Call = (Request<Ballot, Counter>, SyncSender<Reply>);

const ACCEPTORS: usize = 3;
const INCREMENTS: u64 = 5;
const QUEUE: usize = 64;
const FAULT_PERCENT: u64 = 15;
const RESEND_AFTER: Duration = Duration::from_millis(10);
/// A client gives up after this many resends in one ballot, or ballots for one increment.
const MAX_ATTEMPTS: u32 = 6000;

/// The register's value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counter {
    total: u64,
    /// Each client's last sequence number and its result. A preempted proposal may still have been
    /// chosen, so a retry would otherwise count twice.
    last: BTreeMap<u64, (u64, u64)>,
}

struct Client {
    /// Its `by` is the client's id. Clients do not persist ballots, so no id may be used again.
    ballot: Ballot,
    acceptors: Vec<SyncSender<Call>>,
    link: Link<Call>,
    random: Random,
    replies: (SyncSender<Reply>, Receiver<Reply>),
}

fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    create(directory.path())?;
    println!("three clients got {:?}", run(directory.path(), &[0, 1, 2], 0..3)?);
    println!("after a restart without acceptor 0: {:?}", run(directory.path(), &[1, 2], 3..5)?);
    Ok(())
}

/// Creates the acceptors' files, once. Later, a missing file is an error: an acceptor that has lost
/// its votes must not start afresh.
fn create(directory: &Path) -> Result<()> {
    (0..ACCEPTORS).try_for_each(|id| save(directory, id, &Acceptor::default()))
}

/// Starts the acceptors `up` from their files, runs the clients, and returns the results of each.
fn run(directory: &Path, up: &[usize], clients: Range<u64>) -> Result<Vec<Vec<u64>>> {
    thread::scope(|scope| {
        let (mut senders, mut acceptors) = (Vec::new(), Vec::new());
        for id in 0..ACCEPTORS {
            let (sender, calls) = sync_channel(QUEUE);
            senders.push(sender);
            if up.contains(&id) {
                acceptors.push(scope.spawn(move || serve(directory, id, calls)));
            }
        }
        let start = |id| {
            let mut client = Client::new(id, senders.clone());
            scope.spawn(move || (1..=INCREMENTS).map(|seq| client.increment(seq)).collect())
        };
        let clients: Vec<_> = clients.map(start).collect();
        // The acceptors stop when the last client has dropped its senders.
        drop(senders);
        for acceptor in acceptors {
            acceptor.join().expect("an acceptor panicked")?;
        }
        clients.into_iter().map(|client| client.join().expect("a client panicked")).collect()
    })
}

fn serve(directory: &Path, id: usize, calls: Receiver<Call>) -> Result<()> {
    let stored = fs::read(directory.join(format!("{id}.json")))
        .map_err(|error| format!("cannot read the state of acceptor {id}: {error}"))?;
    let mut acceptor: Acceptor<Ballot, Counter> = serde_json::from_slice(&stored)?;
    let mut link = Link::new(100 + id as u64, FAULT_PERCENT);
    for (request, reply_to) in calls {
        let before = acceptor.clone();
        let answer = acceptor.hear(&request);
        if acceptor != before {
            save(directory, id, &acceptor)?;
        }
        link.send(&reply_to, (id, answer));
    }
    Ok(())
}

/// Replaces an acceptor's file atomically and durably.
fn save(directory: &Path, id: usize, acceptor: &Acceptor<Ballot, Counter>) -> Result<()> {
    let temporary = directory.join(format!("{id}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(&serde_json::to_vec(acceptor)?)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(format!("{id}.json")))?;
    #[cfg(unix)]
    File::open(directory)?.sync_all()?;
    Ok(())
}

impl Client {
    fn new(id: u64, acceptors: Vec<SyncSender<Call>>) -> Self {
        let (link, random) = (Link::new(id, FAULT_PERCENT), Random(!id));
        let ballot = Ballot { round: 0, by: id };
        Self { ballot, acceptors, link, random, replies: sync_channel(QUEUE) }
    }

    /// Adds one, exactly once, and returns the new total.
    fn increment(&mut self, seq: u64) -> Result<u64> {
        let id = self.ballot.by;
        let change = |mut counter: Counter| {
            if counter.last.get(&id).is_none_or(|(last, _)| *last < seq) {
                counter.total += 1;
                counter.last.insert(id, (seq, counter.total));
            }
            counter
        };
        for attempt in 1..=MAX_ATTEMPTS {
            if let Some(counter) = self.run_ballot(change)? {
                return Ok(counter.last[&id].1);
            }
            thread::sleep(Duration::from_millis(self.random.below(4 << attempt.min(8))));
        }
        Err("every ballot was preempted; run fewer clients".into())
    }

    /// Applies `change` to the register in a new ballot, or returns `None` if that is preempted.
    /// A read is a change that returns its argument.
    fn run_ballot(&mut self, change: impl Fn(Counter) -> Counter) -> Result<Option<Counter>> {
        self.ballot = Ballot::above(Some(&self.ballot), self.ballot.by);
        let mut proposer = Proposer::try_new(0..ACCEPTORS, majority(ACCEPTORS), self.ballot)?;
        for _ in 0..MAX_ATTEMPTS {
            if let Some(request) = proposer.request() {
                for &to in proposer.unanswered() {
                    self.link.send(&self.acceptors[to], (request.clone(), self.replies.0.clone()));
                }
            }
            while let Ok((from, answer)) = self.replies.1.recv_timeout(RESEND_AFTER) {
                match proposer.answered(&from, answer) {
                    Step::Wait => {}
                    Step::Propose(current) => {
                        proposer.try_propose(change(current.unwrap_or_default()))?;
                        break;
                    }
                    Step::Chosen(counter) => return Ok(Some(counter)),
                    Step::Outbid(higher) => {
                        self.ballot.round = higher.round;
                        return Ok(None);
                    }
                }
            }
        }
        Err("no majority of the acceptors responds; start more of them".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_runs() {
        main().unwrap();
    }

    #[test]
    fn each_increment_counts_once_across_faults_and_restarts() {
        let directory = tempfile::tempdir().unwrap();
        create(directory.path()).unwrap();
        // In the last run, acceptor 0 has missed a whole run, and acceptor 1 is down.
        for (up, clients) in [(&[0, 1, 2][..], 0..3), (&[1, 2], 3..5), (&[0, 2], 5..7)] {
            let expected = clients.start * INCREMENTS + 1..=clients.end * INCREMENTS;
            let results = run(directory.path(), up, clients).unwrap();
            assert!(results.iter().all(|totals| totals.is_sorted()), "{results:?}");
            let mut totals = results.concat();
            totals.sort_unstable();
            assert_eq!(totals, expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_link_loses_duplicates_and_reorders() {
        let (sender, receiver) = sync_channel(200);
        let mut link = Link::new(1, FAULT_PERCENT);
        (0..100).for_each(|number| link.send(&sender, number));
        let received: Vec<i32> = receiver.try_iter().collect();
        let copies = |number| received.iter().filter(|other| **other == number).count();
        assert!((0..50).any(|number| copies(number) == 0));
        assert!((0..100).any(|number| copies(number) == 2));
        assert!(!received.is_sorted());
    }
}
