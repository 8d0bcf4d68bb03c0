//! Quorum writes and reads of one record on tokio, with a dead replica, a slow one, read repair and
//! timeouts. Run it with `cargo run --example async_quorum`.
//!
//! The replicas are in this process. To use real ones, replace `Replica::call` with an RPC.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use kvorum_quorum::{Effect, HedgeBudget, Input, Outcome, Quorums, Read, ReplicaSet, Write};
use tokio::task::{JoinHandle, JoinSet, LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until};

/// A version and a value. The highest version wins, and `None` is older than any.
type Record = Option<(u64, &'static str)>;

#[derive(Clone, Copy, Default)]
enum Health {
    #[default]
    Healthy,
    /// Responds only long after every timeout.
    Slow,
    /// Refuses connections.
    Dead,
}

#[derive(Default)]
struct Replica {
    health: Cell<Health>,
    record: Cell<Record>,
}

struct Refused;

impl Replica {
    /// Stores `record` if it is newer, and returns the stored record. A read passes `None`.
    async fn call(&self, record: Record) -> Result<Record, Refused> {
        match self.health.get() {
            Health::Healthy => {}
            Health::Slow => sleep(Duration::from_secs(3600)).await,
            Health::Dead => return Err(Refused),
        }
        self.record.set(self.record.get().max(record));
        Ok(self.record.get())
    }
}

/// The outstanding requests of one operation. Dropping them cancels them.
struct Requests {
    replicas: [Rc<Replica>; 3],
    epoch: Instant,
    tasks: JoinSet<(Input, Record)>,
}

impl Requests {
    fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    /// Sends `record` as the effects ask, and removes them.
    fn send(&mut self, effects: &mut Vec<Effect>, record: Record) {
        for effect in effects.drain(..) {
            // Outcomes and hints are taken from the state machines, and there are no fallbacks.
            let (Effect::Send { replica } | Effect::Repair { replica }) = effect else { continue };
            let peer = Rc::clone(&self.replicas[replica]);
            self.tasks.spawn_local(async move {
                match peer.call(record).await {
                    Ok(stored) => (Input::Answer { replica }, stored),
                    Err(Refused) => (Input::Error { replica }, None),
                }
            });
        }
    }

    /// The next response, or `None` if the state machine's timer fires first.
    async fn next(&mut self, timeout: Duration) -> Option<(Input, Record)> {
        tokio::select! {
            biased;
            Some(Ok(response)) = self.tasks.join_next() => Some(response),
            () = sleep_until(self.epoch + timeout) => None,
        }
    }
}

struct Coordinator {
    quorums: Quorums,
    replicas: [Rc<Replica>; 3],
    epoch: Instant,
    budget: RefCell<HedgeBudget>,
}

impl Coordinator {
    fn requests(&self) -> Requests {
        Requests { replicas: self.replicas.clone(), epoch: self.epoch, tasks: JoinSet::new() }
    }

    /// Returns as soon as the outcome is known. The task waits for the remaining replicas, and
    /// yields those that need a hint.
    async fn write(&self, record: Record) -> (Outcome, JoinHandle<ReplicaSet>) {
        let (mut requests, mut effects) = (self.requests(), Vec::new());
        let now = requests.now();
        let mut write = Write::start(now, self.quorums.write_config(now), &mut effects);
        requests.send(&mut effects, record);
        let outcome = loop {
            match write.outcome() {
                Some(outcome) => break outcome,
                None => advance(&mut write, &mut requests, record).await,
            }
        };
        let settled = spawn_local(async move {
            while !write.is_settled() {
                advance(&mut write, &mut requests, record).await;
            }
            write.hinted()
        });
        (outcome, settled)
    }

    /// Returns the newest record among R replicas, once W replicas have it.
    async fn read(&self) -> Result<Record, Outcome> {
        let (mut requests, mut effects) = (self.requests(), Vec::new());
        let now = requests.now();
        self.budget.borrow_mut().earn();
        let mut read = Read::start(now, self.quorums.read_config(now), &mut effects);
        let mut records = [None; 3];
        while let Some(timeout) = read.next_timeout() {
            requests.send(&mut effects, None);
            let Some((input, record)) = requests.next(timeout).await else {
                read.handle_timeout(requests.now(), &mut self.budget.borrow_mut(), &mut effects);
                continue;
            };
            if let Input::Answer { replica } = input {
                records[replica] = record;
            }
            read.handle(requests.now(), input, &mut effects);
        }
        check(read.outcome())?;
        let newest = records.into_iter().max().flatten();
        let holders = read.answered().iter().filter(|&at| records[at] == newest).collect();
        self.repair(newest, holders, read.answered().difference(holders)).await?;
        Ok(newest)
    }

    async fn repair(
        &self,
        record: Record,
        holders: ReplicaSet,
        stale: ReplicaSet,
    ) -> Result<(), Outcome> {
        // New requests, so that a late response to the read cannot count as an acknowledgement.
        let (mut requests, mut effects) = (self.requests(), Vec::new());
        let mut repair = self.quorums.start_repair(requests.now(), holders, stale, &mut effects);
        requests.send(&mut effects, record);
        while let Some(timeout) = repair.next_timeout() {
            match requests.next(timeout).await {
                Some((input, _)) => repair.handle(requests.now(), input, &mut effects),
                None => repair.handle_timeout(requests.now(), &mut effects),
            }
            requests.send(&mut effects, record);
        }
        // Stale replicas that the quorum did not need are repaired in the background.
        requests.tasks.detach_all();
        check(repair.outcome())
    }
}

/// Waits for the next event of a write, and handles it.
async fn advance(write: &mut Write, requests: &mut Requests, record: Record) {
    let Some(timeout) = write.next_timeout() else { return };
    let mut effects = Vec::new();
    match requests.next(timeout).await {
        Some((input, _)) => write.handle(requests.now(), input, &mut effects),
        None => write.handle_timeout(requests.now(), &mut effects),
    }
    requests.send(&mut effects, record);
}

fn check(outcome: Option<Outcome>) -> Result<(), Outcome> {
    outcome.filter(|outcome| *outcome != Outcome::Reached).map_or(Ok(()), Err)
}

/// Runs the scenario, and describes each step.
async fn run() -> Result<Vec<String>, Box<dyn std::error::Error>> {
    use Health::{Dead, Healthy, Slow};

    let replicas: [Rc<Replica>; 3] = Default::default();
    let set_health = |health: [Health; 3]| {
        replicas.iter().zip(health).for_each(|(replica, health)| replica.health.set(health));
    };
    let mut coordinator = Coordinator {
        quorums: Quorums::new(3, 2, 2)?.with_timeout(Duration::from_secs(20)),
        replicas: replicas.clone(),
        epoch: Instant::now(),
        budget: RefCell::default(),
    };
    let mut log = Vec::new();

    set_health([Dead, Healthy, Healthy]);
    let (outcome, settled) = coordinator.write(Some((1, "tea"))).await;
    let hints: Vec<usize> = settled.await?.iter().collect();
    log.push(format!("write, 0 dead: {outcome:?}, hints for {hints:?}"));

    // The read asks replicas 0 and 1, hedges to 2, and finds that 0 has missed the write.
    set_health([Healthy, Slow, Healthy]);
    log.push(format!("replica 0 returns with {:?}", replicas[0].record.get()));
    log.push(format!("read, 1 slow: {:?}", coordinator.read().await));
    log.push(format!("replica 0 now has {:?}", replicas[0].record.get()));

    set_health([Healthy, Dead, Dead]);
    log.push(format!("read, 1 and 2 dead: {:?}", coordinator.read().await));

    // A failed write is not rolled back: replica 0 keeps it.
    set_health([Healthy, Slow, Dead]);
    coordinator.quorums = coordinator.quorums.with_timeout(Duration::from_millis(200));
    log.push(format!(
        "write, 1 slow and 2 dead: {:?}",
        coordinator.write(Some((2, "jam"))).await.0
    ));
    log.push(format!("read, 1 slow and 2 dead: {:?}", coordinator.read().await));
    Ok(log)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("{}", LocalSet::new().run_until(run()).await?.join("\n"));
    Ok(())
}

#[tokio::test]
async fn one_bad_replica_is_tolerated_and_repaired_but_two_are_not() {
    let expected = [
        "write, 0 dead: Reached, hints for [0]",
        "replica 0 returns with None",
        "read, 1 slow: Ok(Some((1, \"tea\")))",
        "replica 0 now has Some((1, \"tea\"))",
        "read, 1 and 2 dead: Err(Impossible)",
        "write, 1 slow and 2 dead: TimedOut",
        "read, 1 slow and 2 dead: Err(TimedOut)",
    ];
    assert_eq!(LocalSet::new().run_until(run()).await.unwrap(), expected);
}
