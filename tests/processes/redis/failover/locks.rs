//! Two clients take one lock through different nodes while the network is cut.

use std::thread::scope;

use redis::{Commands, RedisResult};

use super::replicas;
use crate::harness::{Cluster, Network, Node, REDIS, wait_for};
use crate::redis::harness::stock;

const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// A client that uses its node's address as its token.
struct Contender(String);

impl Contender {
    fn at(node: &Node) -> Self {
        Self(node.redis.clone())
    }

    /// Whether this attempt took the lock, which outlasts the test.
    fn take(&self, lock: &str) -> RedisResult<bool> {
        redis::cmd("SET").arg((lock, &self.0, "NX", "PX", 3_600_000)).query(&mut stock(&self.0))
    }

    /// Tries until the outcome is known. An earlier attempt that failed may have taken the lock.
    fn gets(&self, lock: &str) -> bool {
        wait_for("the lock is taken or refused", || self.take(lock).ok())
            || self.holder(lock).as_ref() == Some(&self.0)
    }

    fn holder(&self, lock: &str) -> Option<String> {
        wait_for("the lock is read", || stock(&self.0).get(lock).ok())
    }

    fn release(&self, lock: &str) -> RedisResult<bool> {
        redis::cmd("EVAL").arg((RELEASE, 1, lock, &self.0)).query(&mut stock(&self.0))
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn at_most_one_client_gets_a_lock_while_the_network_is_cut() {
    let network = Network::new();
    // With one partition, all locks have the same leader.
    let cluster = Cluster::behind(
        &network,
        3,
        &[&REDIS[..], &crate::redis::harness::KEY, &["--partitions", "1"]].concat(),
    );
    let nodes = replicas(&cluster, "free");
    let [leader, second, third] = [0, 1, 2].map(|index| nodes[index].as_str());
    let [one, other] = [leader, second].map(|node| Contender::at(cluster.node(node)));
    assert!(one.gets("held") && !other.gets("held"));

    // The leader is alone, and does not know it yet.
    network.cut(&[leader], &[second, third]);
    scope(|scope| {
        let alone = scope.spawn(|| one.take("free"));
        assert!(other.gets("free"));
        assert!(!other.gets("held"));
        let alone = alone.join().unwrap();
        assert!(alone.as_ref().is_err_and(|error| error.code().is_some()), "{alone:?}");
    });

    // The failed attempt arrives late, and changes nothing.
    network.heal();
    assert!(!one.gets("free"));
    cluster.wait_until_up(3);
    assert_eq!(one.holder("free"), Some(other.0.clone()));
    assert_eq!((one.release("free"), other.release("free")), (Ok(false), Ok(true)));
    assert!(one.gets("free"));

    // Now each client's node has a majority, together with the third node.
    network.cut(&[leader], &[second]);
    let (first, last) = scope(|scope| {
        let first = scope.spawn(|| one.take("contended"));
        let last = other.take("contended");
        (first.join().unwrap(), last)
    });
    println!("with one link cut, the attempts returned {first:?} and {last:?}");
    network.heal();
    for (contender, result) in [(&one, first), (&other, last)] {
        if let Ok(is_taken) = result {
            assert_eq!(contender.holder("contended").as_ref() == Some(&contender.0), is_taken);
        }
    }
}
