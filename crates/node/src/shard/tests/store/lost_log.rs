//! Fails the log at every step of a scenario with hints, fallbacks, repairs and retries. The shard
//! must not panic, and every request must get a response.

use std::collections::BTreeSet;

use kvorum_cluster::StoreError;
use kvorum_quorum::Level;
use kvorum_record::{NodeId, Record};

use crate::Body;
use crate::shard::ShardInput;
use crate::shard::tests::bench::*;

/// A harness with its outstanding requests from clients and other coordinators.
struct Scenario {
    bench: Bench,
    requests: BTreeSet<u64>,
    theirs: BTreeSet<u32>,
    /// The shard's own requests that have no response yet.
    outbox: Vec<(u64, Body)>,
    has_failed: bool,
}

impl Scenario {
    fn new(setup: Setup, hold_reads: bool) -> Self {
        let mut bench = Bench::new(setup);
        bench.store.insert(key("old"), record(-50, "old"));
        bench.handle(ShardInput::Started);
        bench.hold_reads = hold_reads;
        let (requests, theirs) = (BTreeSet::new(), BTreeSet::new());
        Self { bench, requests, theirs, outbox: Vec::new(), has_failed: false }
    }

    fn ask(&mut self, operation: crate::ClientOperation) {
        let request = self.bench.ask(operation);
        self.requests.insert(request);
    }

    /// Uses this node as a fallback for node 3: writes `record`, or reads if it is `None`.
    fn fallback_write(&mut self, slot: u32, record: Option<Record>) {
        self.theirs.insert(slot);
        let (op, key, fallback_for) = (their_op(slot), key("b"), Some(NodeId(3)));
        let message = match record {
            Some(record) => {
                let minted = Some(record.time());
                Body::Write { op, key, record, minted, fallback_for, relay: vec![] }
            }
            None => Body::Read { op, key, known: None, fallback_for },
        };
        self.bench.peer(2, message);
    }

    fn release_all(&mut self) {
        while !self.bench.held.is_empty() {
            self.bench.release();
        }
    }

    fn sync(&mut self) {
        if !self.has_failed {
            self.bench.sync();
        }
    }

    /// Checks the shard's output and, if `answers` is set, responds to its requests.
    fn hear(&mut self, answers: bool) {
        for (node, message) in self.bench.sent() {
            if message.is_request() {
                self.outbox.push((node, message));
            } else if message.op().generation == their_op(0).generation {
                assert!(
                    self.theirs.remove(&message.op().slot),
                    "{message:?} is a duplicate response"
                );
            }
        }
        if answers {
            for (node, message) in core::mem::take(&mut self.outbox) {
                match message {
                    Body::Write { op, record, .. } => {
                        self.bench.peer(node, Body::WriteReply { op, newest: record.dot() });
                    }
                    Body::Read { op, .. } => {
                        self.bench.peer(node, Body::ReadReply { op, record: None });
                    }
                    message => {
                        self.bench
                            .handle(ShardInput::Unsent { to: NodeId(node), op: message.op() });
                    }
                }
            }
        }
        for (request, _) in self.bench.replies() {
            assert!(self.requests.remove(&request), "request {request} got a duplicate reply");
        }
    }

    fn step(&mut self, step: usize) {
        match step {
            0 => self.ask(put("a", "v", Level::Quorum)),
            1 => self.release_all(),
            2 => self.ask(put("a", "w", Level::Quorum)),
            3 => self.fallback_write(1, Some(record(0, "theirs"))),
            4 => self.release_all(),
            5 => self.fallback_write(2, Some(record(1, "theirs, newer"))),
            6 => self.fallback_write(3, None),
            7 => self.ask(get("a", Level::Quorum)),
            8 => self.release_all(),
            9 => self.sync(),
            10 => self.bench.down(&[]),
            11..=13 => self.release_all(),
            14 => self.hear(false),
            15 => self.fallback_write(4, Some(record(2, "theirs, still newer"))),
            16 => self.hear(true),
            17 => self.release_all(),
            18 => self.ask(strict(get("old", Level::Quorum))),
            19 => self.release_all(),
            20 => self.hear(true),
            21 => self.fallback_write(5, None),
            22 => self.sync(),
            23 => self.ask(put("c", "silent", Level::One)),
            24 => self.bench.wait(ms(300)),
            25 => self.release_all(),
            26 => self.bench.wait(ms(400)),
            27 => self.hear(true),
            _ => self.release_all(),
        }
    }

    fn fail(&mut self) {
        self.has_failed = true;
        self.bench.handle(ShardInput::LogFailed(StoreError::Io("no space left".into())));
    }

    /// Runs all operations to completion.
    fn end(&mut self) {
        for _ in 0..20 {
            self.release_all();
            self.sync();
            self.hear(true);
            self.bench.wait(ms(200));
        }
        assert_eq!(self.bench.shard.operations(), 0, "operations are left");
        assert_eq!(
            (&self.requests, &self.theirs),
            (&BTreeSet::new(), &BTreeSet::new()),
            "every request got a response"
        );
    }
}

const STEPS: usize = 29;

fn setups() -> Vec<Setup> {
    let replica = |down: &[u64]| Setup { fallbacks: true, down: down.to_vec(), ..Setup::default() };
    vec![
        replica(&[3]),
        replica(&[2, 3]),
        Setup { me: 4, ..replica(&[1, 2, 3]) },
        Setup { me: 4, ..replica(&[]) },
    ]
}

#[test]
fn every_request_completes_wherever_the_log_fails() {
    for hold_reads in [false, true] {
        for setup in 0..setups().len() {
            for failing in 0..=STEPS {
                println!(
                    "setup {setup}, reads are held: {hold_reads}, the log fails before step \
                     {failing}"
                );
                let mut scenario = Scenario::new(setups().remove(setup), hold_reads);
                for step in 0..STEPS {
                    if step == failing {
                        scenario.fail();
                    }
                    scenario.step(step);
                }
                scenario.end();
            }
        }
    }
}

#[test]
fn the_scenario_stores_and_delivers_hints_without_a_failure() {
    let mut scenario = Scenario::new(setups().remove(0), false);
    let mut most = 0;
    for step in 0..STEPS {
        scenario.step(step);
        most = most.max(scenario.bench.hint_rows());
    }
    scenario.end();
    assert!(most >= 4, "{most} rows");
    assert_eq!(scenario.bench.hint_rows(), 0);
}
