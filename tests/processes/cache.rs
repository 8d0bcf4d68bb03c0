//! Kvorum as a cache: eviction, large strings, client tracking and the memcached port.

#[cfg(feature = "slow")]
mod acceptance;
#[cfg(feature = "slow")]
mod costs;
#[cfg(feature = "slow")]
mod differential;
#[cfg(feature = "slow")]
mod eviction;
#[cfg(feature = "slow")]
mod flush;
#[cfg(feature = "slow")]
mod large;
mod memcached;
#[cfg(feature = "slow")]
mod memcached_limits;
#[cfg(feature = "slow")]
mod packet;
#[cfg(feature = "slow")]
mod protection;
#[cfg(feature = "slow")]
mod speed;
mod tracking;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use crate::harness::{Cluster, MEMCACHED, Node, SharedCluster, WAIT_TIMEOUT};
use crate::redis::harness::{self, Raw, Value, random};

/// Each test has a database of its own, or keys of its own in `db0`, which memcached shares.
static SHARED: SharedCluster = SharedCluster::new(|| start(2, &["--memcached-keyspace", "db0"]));

fn start(nodes: usize, flags: &[&str]) -> Cluster {
    harness::start(nodes, &[&MEMCACHED, flags].concat())
}

fn connect(node: &Node, database: u8) -> Raw {
    let mut client = Raw::resp3(&node.redis);
    assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
    client
}

/// Text that does not repeat.
fn noise(bytes: usize, seed: u64) -> String {
    let mut text = String::with_capacity(bytes + 16);
    while text.len() < bytes {
        text += &format!("{:016x}", random((seed, text.len())));
    }
    text.truncate(bytes);
    text
}

/// A number from `INFO`.
fn info(client: &mut Raw, field: &str) -> u64 {
    let text = client.run("INFO").text();
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("INFO has no {field}: {text}")).parse().unwrap()
}

/// A connection to a memcached port.
struct Text(BufReader<TcpStream>);

impl Text {
    fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        Self(BufReader::new(stream))
    }

    /// Sends lines and returns those of the replies. In both, `|` separates the lines.
    fn run(&mut self, lines: &str) -> String {
        let request = format!("{lines}|mn|").replace('|', "\r\n");
        self.0.get_mut().write_all(request.as_bytes()).unwrap();
        let replies = (&mut self.0).lines().map(Result::unwrap);
        Vec::from_iter(replies.take_while(|line| line != "MN")).join("|")
    }
}
