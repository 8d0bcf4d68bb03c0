//! The whole loop of hinted handoff: store hints, deliver them when their target returns, retry
//! after failures, and expire those of a target that stays away. Run it with
//! `cargo run --example hinted_handoff`.
//!
//! Time is simulated. A real node sleeps until `next_timeout`, or until a response arrives.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_hints::{Config, Kind, MemoryStore, Record};

/// A value with a version. The highest version wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Versioned(u64, &'static str);

impl Record for Versioned {
    fn merge(&mut self, other: Self) {
        *self = other.max(*self);
    }

    fn bytes(&self) -> u32 {
        u32::try_from(8 + self.1.len()).unwrap_or(u32::MAX)
    }
}

#[derive(Default)]
struct Replica {
    data: BTreeMap<&'static str, Versioned>,
    /// The replica rejects writes until this time.
    overloaded_until: Duration,
}

impl Replica {
    /// Merges rather than overwrites, since a hint may arrive twice, or after a newer write.
    fn write(&mut self, now: Duration, key: &'static str, record: Versioned) -> bool {
        let accepts = now >= self.overloaded_until;
        if accepts {
            self.data.entry(key).or_insert(record).merge(record);
        }
        accepts
    }
}

struct Node {
    store: MemoryStore<char, u16, &'static str, Versioned>,
    replicas: BTreeMap<char, Replica>,
    now: Duration,
    log: Vec<String>,
}

impl Node {
    fn note(&mut self, event: String) {
        self.log.push(format!("{:.1} s: {event}", self.now.as_secs_f64()));
    }

    fn hint(&mut self, target: char, key: &'static str, record: Versioned, kind: Kind) {
        let stored = self.store.insert(self.now, target, 7, key, record, kind);
        let verb = if stored { "stored" } else { "rejected" };
        self.note(format!("{verb} {key} = {} for {target}", record.1));
    }

    /// The event loop.
    fn run_until(&mut self, end: Duration) {
        while let Some(at) = self.store.next_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            while let Some(hint) = self.store.next_delivery(self.now) {
                let (target, key) = (hint.target, hint.key);
                if self.replicas.entry(target).or_default().write(self.now, key, hint.record) {
                    self.store.delivered(self.now, hint.id);
                    self.note(format!("delivered {key} to {target}"));
                } else {
                    self.store.failed(self.now, hint.id);
                    self.note(format!("failed to deliver {key} to {target}"));
                }
            }
            for (target, partition) in self.store.take_dirty() {
                self.note(format!("partition {partition} of {target} needs anti-entropy repair"));
            }
        }
        self.now = end;
    }
}

fn run() -> Node {
    let seconds = Duration::from_secs;
    let mut node = Node {
        store: MemoryStore::new(Config { max_age: seconds(90), ..Config::default() }),
        replicas: [('b', Replica { overloaded_until: seconds(11), ..Replica::default() })].into(),
        now: Duration::ZERO,
        log: Vec::new(),
    };

    // Replicas b and c are down. The two writes to one key become one hint.
    node.hint('b', "drink", Versioned(1, "tea"), Kind::Spare);
    node.hint('b', "drink", Versioned(2, "coffee"), Kind::Spare);
    node.hint('c', "drink", Versioned(2, "coffee"), Kind::Spare);
    node.hint('c', "order", Versioned(1, "paid"), Kind::Owed);
    node.run_until(seconds(10));

    // Replica b returns, but is overloaded at first. The backoff doubles.
    node.store.up(node.now, 'b');
    node.run_until(seconds(600));

    // Replica c returns after its best-effort hint has expired. The counted hint is still there.
    node.store.up(node.now, 'c');
    node.run_until(seconds(601));
    node
}

fn main() {
    println!("{}", run().log.join("\n"));
}

#[test]
fn hints_are_merged_retried_expired_and_delivered() {
    let node = run();
    let expected = [
        "10.0 s: failed to deliver drink to b",
        "10.5 s: failed to deliver drink to b",
        "11.5 s: delivered drink to b",
        "120.0 s: partition 7 of c needs anti-entropy repair",
        "600.0 s: delivered order to c",
    ];
    assert_eq!(node.log[4..], expected);
    assert_eq!(node.replicas[&'b'].data, [("drink", Versioned(2, "coffee"))].into());
    assert_eq!(node.replicas[&'c'].data, [("order", Versioned(1, "paid"))].into());
    assert!(node.store.hints().is_empty());
}
