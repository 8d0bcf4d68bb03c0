//! Clusters with a Redis port, clients for it, and a real Redis to compare with.

mod raw;
mod real;
mod value;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::process::Command;

pub(crate) use raw::{Raw, request, words};
pub(crate) use real::RedisServer;
pub(crate) use value::Value;

use crate::harness::{Cluster, REDIS, WAIT_TIMEOUT, missing};

pub(crate) const KEY: [&str; 2] = ["--redis-placement", "key"];
/// Allows transactions that are not atomic, and lets the commands of a pipeline overtake others.
pub(crate) const RELAXED: [&str; 2] =
    ["--redis-single-key-transactions=false", "--redis-ordered=false"];

/// Starts a cluster whose nodes serve the Redis protocol. It has few partitions unless `flags` set
/// their number, since each needs an election and a scan visits them all.
pub(crate) fn start(nodes: usize, flags: &[&str]) -> Cluster {
    let partitions =
        if flags.contains(&"--partitions") { &[][..] } else { &["--partitions", "16"] };
    Cluster::start(nodes, &[&REDIS, partitions, flags].concat())
}

/// Like [`start`], with placement `key` and [`RELAXED`] settings.
pub(crate) fn start_keyed(nodes: usize, flags: &[&str]) -> Cluster {
    start(nodes, &[&KEY[..], &RELAXED, flags].concat())
}

/// A connection of the `redis` crate, with its defaults.
pub(crate) fn stock(address: &str) -> ::redis::Connection {
    stock_url(&format!("redis://{address}"))
}

/// Like [`stock`], for a URL that may name a user, a database or the protocol.
pub(crate) fn stock_url(url: &str) -> ::redis::Connection {
    let client = ::redis::Client::open(url).unwrap();
    let connection = client.get_connection_with_timeout(WAIT_TIMEOUT).unwrap();
    connection.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    connection.set_write_timeout(Some(WAIT_TIMEOUT)).unwrap();
    connection
}

/// Fails the test unless a program is installed.
pub(crate) fn require_tool(name: &str) {
    if Command::new(name).arg("-v").output().is_err() {
        missing(name);
    }
}

/// A pseudo-random number that depends only on `seed`.
pub(crate) fn random(seed: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(seed)
}
