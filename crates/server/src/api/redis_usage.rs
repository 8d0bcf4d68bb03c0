//! How the Redis port is used: its connections and commands, for `status`, metrics and `INFO`.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_redis::Command;

/// The name under which all commands that are not in the table are counted, so that clients cannot
/// create labels.
const UNKNOWN: &str = "unknown";

#[derive(Debug)]
pub(crate) struct RedisUsage {
    address: SocketAddr,
    open: AtomicU64,
    accepted: AtomicU64,
    /// Each shard thread has its own, so that counting a command contends with no other thread.
    commands: Vec<Counts>,
    unsupported: Counts,
}

/// A count for each command of the table, and a last one for unknown commands.
#[derive(Debug)]
struct Counts(Box<[AtomicU64]>);

impl RedisUsage {
    pub(crate) fn new(address: SocketAddr, shards: usize) -> Self {
        Self {
            address,
            open: AtomicU64::new(0),
            accepted: AtomicU64::new(0),
            commands: (0..shards).map(|_| Counts::new()).collect(),
            unsupported: Counts::new(),
        }
    }

    /// The address that the port is bound to.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Counts a new connection, and returns its number, starting at 1.
    pub(crate) fn on_connect(&self) -> u64 {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.accepted.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn on_disconnect(&self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts a command that a shard thread has received; `None` is an unknown one.
    pub(crate) fn count(&self, shard: usize, command: Option<&Command>) {
        self.commands[shard].add(command);
    }

    pub(crate) fn count_unsupported(&self, command: Option<&Command>) {
        self.unsupported.add(command);
    }

    pub(crate) fn open_connections(&self) -> u64 {
        self.open.load(Ordering::Relaxed)
    }

    pub(crate) fn accepted_connections(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    /// The commands that were received, the most frequent first.
    pub(crate) fn commands(&self) -> Vec<(&'static str, u64)> {
        totals(&self.commands)
    }

    /// The commands that were refused as unsupported, the most frequent first.
    pub(crate) fn unsupported(&self) -> Vec<(&'static str, u64)> {
        totals(std::slice::from_ref(&self.unsupported))
    }
}

impl Counts {
    fn new() -> Self {
        Self((0..=Command::all().len()).map(|_| AtomicU64::new(0)).collect())
    }

    fn add(&self, command: Option<&Command>) {
        self.0[command.map_or(self.0.len() - 1, Command::index)].fetch_add(1, Ordering::Relaxed);
    }
}

fn totals(parts: &[Counts]) -> Vec<(&'static str, u64)> {
    let names = Command::all().iter().map(Command::name).chain([UNKNOWN]);
    let total = |index: usize| parts.iter().map(|it| it.0[index].load(Ordering::Relaxed)).sum();
    let mut totals: Vec<_> = names.zip((0..).map(total)).filter(|(_, count)| *count > 0).collect();
    totals.sort_by_key(|(name, count)| (std::cmp::Reverse(*count), *name));
    totals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_summed_over_shards_and_sorted_by_frequency() {
        let usage = RedisUsage::new(([127, 0, 0, 1], 6379).into(), 2);
        for (shard, name) in [(0, "get"), (0, "set"), (1, "set"), (1, "no such command")] {
            usage.count(shard, Command::find(name.as_bytes()));
        }
        assert_eq!(usage.commands(), [("set", 2), ("get", 1), ("unknown", 1)]);
        assert_eq!(usage.unsupported(), []);
    }
}
