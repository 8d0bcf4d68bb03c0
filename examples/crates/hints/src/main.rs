//! Keeps the latest price of each product for tills that are offline, and updates one that returns.

use kvorum_hints::{Config, Kind, MemoryStore, Record};
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Price {
    revision: u32,
    cents: u32,
}

impl Record for Price {
    fn merge(&mut self, other: Self) {
        *self = other.max(self.clone());
    }
    fn bytes(&self) -> u32 {
        8
    }
}

fn main() {
    let (mut store, mut now) = (MemoryStore::new(Config::default()), Duration::ZERO);
    for (product, revision, cents) in [("tea", 2, 320), ("milk", 1, 110), ("tea", 1, 300)] {
        for till in ["north", "south"] {
            assert!(store.insert(now, till, (), product, Price { revision, cents }, Kind::Owed));
        }
    }
    store.up(now, "north");
    while let Some(at) = store.next_timeout() {
        now = now.max(at);
        while let Some(hint) = store.next_delivery(now) {
            println!("{}: {} costs {} cents", hint.target, hint.key, hint.record.cents);
            store.delivered(now, hint.id);
        }
    }
    println!("south is closed, with {} prices undelivered", store.forget(now, "south").len());
}
