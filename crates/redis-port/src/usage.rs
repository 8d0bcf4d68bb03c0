//! How the Redis port is used: its connections and commands, for `status`, metrics and `INFO`.

pub(crate) mod counting;
mod incompatibility;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_frontend::lock;
use kvorum_redis::{Command, Error, Reason, Reply};

pub(crate) use incompatibility::Incompatibility;

/// The name under which all commands that are not in the table are counted, so that clients cannot
/// create labels.
const UNKNOWN: &str = "unknown";

/// The name under which `SENTINEL` is counted as unsupported, although it is not in the table.
/// Libraries probe a server with it and expect the error, so alerts must be able to leave it out.
pub(crate) const SENTINEL: &str = "sentinel";

/// Scripts can invent error codes. Beyond these limits, an error counts only towards the total.
const MAX_ERROR_CODES: usize = 128;
const MAX_ERROR_CODE_BYTES: usize = 32;

#[derive(Debug)]
pub(crate) struct RedisUsage {
    address: SocketAddr,
    open: AtomicU64,
    accepted: AtomicU64,
    /// Ids start at a random number. Behind a load balancer, the id of a connection to another node
    /// would otherwise name a stranger. They stay exact in a floating-point number.
    first_id: u64,
    rates: Mutex<Rates>,
    /// Each shard thread has its own, so that counting a command contends with no other thread.
    shards: Vec<RedisCounters>,
}

/// The counters of one shard thread, aligned so that two threads share no cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct RedisCounters {
    received: Counts,
    unsupported: Counts,
    sentinel_probes: AtomicU64,
    rejected: Counts,
    failed: Counts,
    /// Nanoseconds would overflow within a year, since the times of concurrent commands add up.
    elapsed_us: Counts,
    hits: AtomicU64,
    misses: AtomicU64,
    incompatibilities: [AtomicU64; incompatibility::ALL.len()],
    input: TrafficCounters,
    output: TrafficCounters,
    errors: AtomicU64,
    errors_by_code: Mutex<BTreeMap<String, u64>>,
    closed_for_memory: AtomicU64,
}

#[derive(Debug, Default)]
struct TrafficCounters {
    bytes: AtomicU64,
    transfers: AtomicU64,
}

/// What the connections have read or written, without the overhead of TLS.
#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) bytes: u64,
    /// How often a connection has moved any bytes.
    pub(crate) transfers: u64,
}

/// The amounts of the last second.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rates {
    pub(crate) commands: u64,
    pub(crate) input_bytes: u64,
    pub(crate) output_bytes: u64,
}

/// A line of `INFO commandstats`.
pub(crate) struct CommandStats {
    pub(crate) name: &'static str,
    pub(crate) calls: u64,
    pub(crate) elapsed_us: u64,
    pub(crate) rejected: u64,
    pub(crate) failed: u64,
}

/// The numbers of reads that found something, and that found nothing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Lookups {
    pub(crate) hits: u64,
    pub(crate) misses: u64,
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
            first_id: (kvorum_frontend::random() >> 44 << 32) + 1,
            rates: Mutex::default(),
            shards: (0..shards).map(|_| RedisCounters::default()).collect(),
        }
    }

    /// The address that the port is bound to.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Counts a new connection, and returns its id.
    pub(crate) fn on_connect(&self) -> u64 {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.accepted.fetch_add(1, Ordering::Relaxed) + self.first_id
    }

    pub(crate) fn on_disconnect(&self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn of_shard(&self, shard: usize) -> &RedisCounters {
        &self.shards[shard]
    }

    pub(crate) fn open_connections(&self) -> u64 {
        self.open.load(Ordering::Relaxed)
    }

    pub(crate) fn accepted_connections(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    pub(crate) fn rates(&self) -> Rates {
        *lock(&self.rates)
    }

    /// Keeps those up to date until the node stops.
    pub(crate) async fn measure_rate(&self, mut stopped: tokio::sync::watch::Receiver<bool>) {
        let mut before = Rates::default();
        while tokio::time::timeout(Duration::from_secs(1), stopped.changed()).await.is_err() {
            let total = Rates {
                commands: self.commands().iter().map(|(_, count)| count).sum(),
                input_bytes: self.input().bytes,
                output_bytes: self.output().bytes,
            };
            *lock(&self.rates) = Rates {
                commands: total.commands - before.commands,
                input_bytes: total.input_bytes - before.input_bytes,
                output_bytes: total.output_bytes - before.output_bytes,
            };
            before = total;
        }
    }

    pub(crate) fn input(&self) -> Traffic {
        self.traffic(|shard| &shard.input)
    }

    pub(crate) fn output(&self) -> Traffic {
        self.traffic(|shard| &shard.output)
    }

    /// The number of error replies, including those among the results of transactions.
    pub(crate) fn errors(&self) -> u64 {
        self.sum(|shard| &shard.errors)
    }

    /// The same by their first word, such as `WRONGTYPE`.
    pub(crate) fn errors_by_code(&self) -> BTreeMap<String, u64> {
        let mut totals = BTreeMap::new();
        for shard in &self.shards {
            for (code, count) in lock(&shard.errors_by_code).iter() {
                *totals.entry(code.clone()).or_default() += count;
            }
        }
        totals
    }

    /// The number of connections that were closed because they held too much memory.
    pub(crate) fn closed_for_memory(&self) -> u64 {
        self.sum(|shard| &shard.closed_for_memory)
    }

    /// The commands that were received, the most frequent first.
    pub(crate) fn commands(&self) -> Vec<(&'static str, u64)> {
        by_frequency(self.totals(|shard| &shard.received))
    }

    /// The commands that were refused as unsupported, the most frequent first.
    pub(crate) fn unsupported(&self) -> Vec<(&'static str, u64)> {
        let mut totals = self.totals(|shard| &shard.unsupported);
        totals.push((SENTINEL, self.sum(|shard| &shard.sentinel_probes)));
        by_frequency(totals)
    }

    pub(crate) fn command_stats(&self) -> impl Iterator<Item = CommandStats> {
        self.commands().into_iter().map(|(name, calls)| {
            let command = Command::find(name.as_bytes());
            CommandStats {
                name,
                calls,
                elapsed_us: self.sum(|shard| shard.elapsed_us.of(command)),
                rejected: self.sum(|shard| shard.rejected.of(command)),
                failed: self.sum(|shard| shard.failed.of(command)),
            }
        })
    }

    pub(crate) fn lookups(&self) -> Lookups {
        Lookups { hits: self.sum(|shard| &shard.hits), misses: self.sum(|shard| &shard.misses) }
    }

    /// Every kind with its count, which may be 0.
    pub(crate) fn incompatibilities(&self) -> impl Iterator<Item = (&Incompatibility, u64)> {
        let kinds = incompatibility::ALL.iter().enumerate();
        kinds.map(|(index, kind)| (kind, self.sum(|shard| &shard.incompatibilities[index])))
    }

    fn sum(&self, counter: impl Fn(&RedisCounters) -> &AtomicU64) -> u64 {
        self.shards.iter().map(|shard| counter(shard).load(Ordering::Relaxed)).sum()
    }

    fn traffic(&self, counters: fn(&RedisCounters) -> &TrafficCounters) -> Traffic {
        Traffic {
            bytes: self.sum(|shard| &counters(shard).bytes),
            transfers: self.sum(|shard| &counters(shard).transfers),
        }
    }

    fn totals(&self, counts: fn(&RedisCounters) -> &Counts) -> Vec<(&'static str, u64)> {
        let names = Command::all().iter().map(Command::name).chain([UNKNOWN]);
        let sums = (0..).map(|index: usize| self.sum(|shard| &counts(shard).0[index]));
        names.zip(sums).collect()
    }
}

/// A command of `None` is an unknown one.
impl RedisCounters {
    pub(crate) fn count_received(&self, command: Option<&Command>) {
        add(self.received.of(command), 1);
    }

    pub(crate) fn count_unsupported(&self, command: Option<&Command>) {
        add(self.unsupported.of(command), 1);
    }

    pub(crate) fn count_sentinel_probe(&self) {
        add(&self.sentinel_probes, 1);
    }

    /// Counts a command that gets an error instead of being started.
    pub(crate) fn count_rejected(&self, command: Option<&Command>) {
        add(self.rejected.of(command), 1);
    }

    pub(crate) fn count_run(&self, command: &Command, elapsed: Duration, has_failed: bool) {
        let rounded = elapsed + Duration::from_nanos(500);
        add(self.elapsed_us.of(Some(command)), rounded.as_micros() as u64);
        add(self.failed.of(Some(command)), has_failed.into());
    }

    pub(crate) fn count_lookups(&self, lookups: Lookups) {
        add(&self.hits, lookups.hits);
        add(&self.misses, lookups.misses);
    }

    pub(crate) fn count_incompatibility(&self, found: &Incompatibility) {
        let index = incompatibility::ALL.iter().position(|known| known.kind == found.kind);
        add(&self.incompatibilities[index.expect("every kind is listed")], 1);
    }

    pub(crate) fn count_input(&self, bytes: usize) {
        self.input.count(bytes);
    }

    pub(crate) fn count_output(&self, bytes: usize) {
        self.output.count(bytes);
    }

    pub(crate) fn count_closed_for_memory(&self) {
        add(&self.closed_for_memory, 1);
    }

    /// Counts the errors and refusals in a reply, including those among the results of a
    /// transaction.
    pub(crate) fn count_refusals(&self, reply: &Reply) {
        match reply {
            Reply::Array(replies) => {
                for reply in replies {
                    self.count_refusals(reply);
                }
            }
            Reply::Error(error) => {
                self.count_error(error);
                let Some(found) = error.reason().and_then(Incompatibility::of) else { return };
                self.count_incompatibility(found);
                if error.reason() == Some(Reason::UnsupportedInScript)
                    && let Some(command) = error.unsupported_command()
                {
                    self.count_unsupported(Some(command));
                }
            }
            _ => {}
        }
    }

    fn count_error(&self, error: &Error) {
        add(&self.errors, 1);
        let code = error.code();
        let mut by_code = lock(&self.errors_by_code);
        // The code becomes a part of a field's name in `INFO`, which it must not break.
        let is_name = (1..=MAX_ERROR_CODE_BYTES).contains(&code.len())
            && code.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        if let Some(count) = by_code.get_mut(code) {
            *count += 1;
        } else if is_name && by_code.len() < MAX_ERROR_CODES {
            by_code.insert(code.to_owned(), 1);
        }
    }
}

impl TrafficCounters {
    fn count(&self, bytes: usize) {
        if bytes > 0 {
            add(&self.bytes, bytes as u64);
            add(&self.transfers, 1);
        }
    }
}

impl Default for Counts {
    fn default() -> Self {
        Self((0..=Command::all().len()).map(|_| AtomicU64::new(0)).collect())
    }
}

impl Counts {
    fn of(&self, command: Option<&Command>) -> &AtomicU64 {
        &self.0[command.map_or(self.0.len() - 1, Command::index)]
    }
}

/// The commands that have occurred, the most frequent first.
fn by_frequency(mut totals: Vec<(&'static str, u64)>) -> Vec<(&'static str, u64)> {
    totals.retain(|(_, count)| *count > 0);
    totals.sort_by_key(|(name, count)| (std::cmp::Reverse(*count), *name));
    totals
}

fn add(counter: &AtomicU64, amount: u64) {
    if amount > 0 {
        counter.fetch_add(amount, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_summed_over_shards_and_sorted_by_frequency() {
        let usage = RedisUsage::new(([127, 0, 0, 1], 6379).into(), 2);
        for (shard, name) in [(0, "get"), (0, "set"), (1, "set"), (1, "no such command")] {
            usage.of_shard(shard).count_received(Command::find(name.as_bytes()));
        }
        assert_eq!(usage.commands(), [("set", 2), ("get", 1), ("unknown", 1)]);
        assert_eq!(usage.unsupported(), []);
    }

    #[test]
    fn scripts_cannot_fill_the_statistics_with_invented_error_codes() {
        let usage = RedisUsage::new(([127, 0, 0, 1], 6379).into(), 1);
        let invented = (0..1000).map(|number| format!("CODE{number} failed"));
        for text in ["role:slave".to_owned(), "ERR one".to_owned()].into_iter().chain(invented) {
            usage.of_shard(0).count_refusals(&Error::new(text).into());
        }
        usage.of_shard(0).count_refusals(&Error::fixed("ERR two").into());
        let by_code = usage.errors_by_code();
        assert_eq!((usage.errors(), by_code.len(), by_code["ERR"]), (1003, MAX_ERROR_CODES, 2));
        assert!(!by_code.contains_key("role:slave"));
    }
}
