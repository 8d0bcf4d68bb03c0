//! What a limit, eviction and memcached's protocol cost. `docs/getting-started/benchmarks.md` has
//! the command.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use super::{Text, start};
use crate::harness::Node;
use crate::redis::harness::{random, request, words};

const CONNECTIONS: u64 = 32;
/// They are read, and about as many fit in the cache that evicts.
const KEYS: u64 = 50_000;
const KEY: &str = "################";
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;
const ROUNDS: usize = 5;
/// A shorter round would leave much of its flushes and compactions to the next one.
const DURATION: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum Load {
    Set { database: u8 },
    Get { database: u8 },
    Memcached,
}

/// The bytes of a command and its reply, with `#` for the digits of the key.
fn exchange_of(load: Load) -> [String; 2] {
    let value = "v".repeat(100);
    let redis = |line: &str| String::from_utf8(request(&words(line))).unwrap();
    match load {
        Load::Set { .. } => [redis(&format!("SET {KEY} {value}")), "+OK\r\n".to_owned()],
        Load::Get { .. } => [redis(&format!("GET {KEY}")), format!("$100\r\n{value}\r\n")],
        Load::Memcached => {
            [format!("get {KEY}\r\n"), format!("VALUE {KEY} 0 100\r\n{value}\r\nEND\r\n")]
        }
    }
}

/// Sends a command for each key, in pipelines, and returns their number.
fn drive(node: &Node, load: Load, depth: usize, mut keys: impl Iterator<Item = u64>) -> usize {
    let mut socket = match load {
        Load::Memcached => Text::connect(node.memcached()).0.into_inner(),
        Load::Set { database } | Load::Get { database } => {
            super::connect(node, database).socket().try_clone().unwrap()
        }
    };
    let [command, reply] = exchange_of(load);
    let offset = command.find(KEY).unwrap();
    let mut pipeline = command.repeat(depth).into_bytes();
    let mut replies = vec![0; depth * reply.len()];
    let mut sent = 0;
    loop {
        for command in pipeline.chunks_mut(command.len()) {
            let Some(key) = keys.next() else { return sent };
            write!(&mut command[offset..], "{key:016x}").unwrap();
        }
        socket.write_all(&pipeline).unwrap();
        socket.read_exact(&mut replies).unwrap();
        assert!(replies.ends_with(&reply.as_bytes()[reply.len() - 5..]));
        sent += depth;
    }
}

/// Commands per second. Each `SET` has a new key.
fn rate(node: &Node, load: Load, depth: usize) -> f64 {
    let start = Instant::now();
    let bound = if matches!(load, Load::Set { .. }) { u64::MAX } else { KEYS };
    let client = |connection| {
        let numbers =
            (random((start, connection)) / 2..).take_while(|_| start.elapsed() < DURATION);
        drive(node, load, depth, numbers.map(|number| number.wrapping_mul(SCATTER) % bound))
    };
    let sent: usize = std::thread::scope(|scope| {
        let clients =
            Vec::from_iter((0..CONNECTIONS).map(|index| scope.spawn(move || client(index))));
        clients.into_iter().map(|client| client.join().unwrap()).sum()
    });
    sent as f64 / start.elapsed().as_secs_f64()
}

#[test]
#[ignore = "a benchmark"]
fn costs() {
    // With one partition, all databases have the same leader.
    let cluster = start(3, &words("--memcached-keyspace db1 --partitions 1 --memory 1GiB"));
    cluster.run("n1", &words("keyspace create db1 --max-size 1GB --eviction lru --max-pair 1MiB"));
    cluster.run("n1", &words("keyspace create db3 --max-size 9MB --eviction lru --max-pair 1MiB"));
    for database in 0..4 {
        drive(cluster.node("n1"), Load::Set { database }, 1000, 0..KEYS);
    }
    let node = cluster.node(&crate::journal::leader(&cluster));
    for (name, loads) in [
        ("GET with a limit / without", [Load::Get { database: 1 }, Load::Get { database: 0 }]),
        ("memcached's get / GET", [Load::Memcached, Load::Get { database: 1 }]),
        ("SET evicting / without a limit", [Load::Set { database: 3 }, Load::Set { database: 2 }]),
    ] {
        for depth in [1, 16] {
            let mut rounds = [(); ROUNDS].map(|()| loads.map(|load| rate(node, load, depth)));
            rounds.sort_by(|one, other| (one[0] / one[1]).total_cmp(&(other[0] / other[1])));
            let [measured, base] = rounds[ROUNDS / 2];
            let all = rounds.map(|[measured, base]| measured / base);
            println!("{name}, depth {depth}: {measured:.0} / {base:.0} per second; {all:.2?}");
        }
    }
}
