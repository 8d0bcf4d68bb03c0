//! A program written against commit b6c8fef still compiles, and it sees the same effects.
//!
//! Each step in `compat/transcript.txt` has a hash of all its effects, and a summary. To record the
//! file, run this module in a package that depends on that commit's crates, with `--nocapture`, and
//! keep the lines that start with `| `. The other lines show each effect, to explain a mismatch.

#![expect(deprecated, reason = "tests the released API")]

mod cluster;
#[expect(dead_code, reason = "its `main` would read the arguments of the test runner")]
mod three_nodes;
#[cfg(feature = "wire")]
mod wire;

use bytes::Bytes;
use kvorum_node::request::Scan;
use kvorum_node::strong::{Condition, Expiry, Update};
use kvorum_node::{Attempt, DEFAULT_KEYSPACE, Input, Operation};
use kvorum_quorum::Level;
use kvorum_ring::PartitionId;

use cluster::Cluster;

const NO_EXPIRY: Expiry = Expiry::Ttl(None);

#[test]
fn shards_produce_the_recorded_effects() {
    let mut transcript = Vec::new();
    for scenario in [ordinary, strong, deposed_leader, garbage, moved_partition, full_disk] {
        let mut cluster = Cluster::start();
        scenario(&mut cluster);
        transcript.extend(cluster.transcript);
    }
    let recorded: Vec<_> = include_str!("compat/transcript.txt").lines().collect();
    for (line, recorded) in transcript.iter().zip(&recorded) {
        assert_eq!(line, recorded);
    }
    assert_eq!(transcript.len(), recorded.len());
}

fn ordinary(cluster: &mut Cluster) {
    cluster.ask("put", 0, put("a"));
    cluster.ask("get", 1, get("a"));
    cluster.ask("scan", 2, scan());
    cluster.ask("why", 0, Operation::Why { key: "a".into() });
    cluster.ask("delete", 1, delete("a"));
    cluster.ask("update in an ordinary keyspace", 0, increment("a", 1));
    cluster.isolated = Some(2);
    cluster.ask("put that n3 misses", 0, put("b"));
    cluster.isolated = None;
    let get_all = Operation::Get { key: "b".into(), level: Some(Level::All), consistency: None };
    cluster.ask("get once n3 is back", 1, get_all);
    cluster.wait("idle", 5);
    cluster.handle(2, Input::Repair { run: 1 });
    cluster.wait("anti-entropy", 2);
}

fn strong(cluster: &mut Cluster) {
    cluster.use_strong_keyspace();
    cluster.ask("election", 0, put("a"));
    cluster.ask("forwarded put", 1, put("b"));
    cluster.ask("get at the leader", 0, get("a"));
    cluster.ask("get at a follower", 2, get("a"));
    let set = |condition| Update::Set { condition, value: "w".into(), expiry: NO_EXPIRY };
    let expiry = Expiry::Ttl(Some(60_000));
    let typed =
        Update::SetTyped { condition: Condition::Always, value: "t".into(), tag: 2, expiry };
    let updates = [
        ("set if absent", set(Condition::Absent)),
        ("set if equal", set(Condition::Value("v".into()))),
        ("set if version", set(Condition::Version(1))),
        ("set typed", typed),
        ("call", Update::Call { call: "c".into(), needs_space: true }),
        ("conditional delete", Update::Delete { condition: Condition::Value("c".into()) }),
    ];
    for (id, (name, update)) in (1..).zip(updates) {
        cluster.ask(name, 0, update.clone().into_operation("a".into(), None));
        let attempt = Attempt { id, retried_after_ms: None, first_asked: None };
        cluster.ask("the same, forwarded", 1, update.into_operation("b".into(), Some(attempt)));
    }
    cluster.ask("increment", 2, increment("n", i64::MAX));
    cluster.ask("overflow", 2, increment("n", 1));
    cluster.ask("put text", 0, put("a"));
    cluster.ask("increment text", 0, increment("a", 1));
    cluster.ask("forwarded delete", 2, delete("a"));
    cluster.ask("strong scan", 1, scan());
}

fn deposed_leader(cluster: &mut Cluster) {
    cluster.use_strong_keyspace();
    cluster.ask("election", 0, increment("n", 1));
    cluster.isolated = Some(0);
    cluster.ask("takeover", 1, increment("n", 1));
    cluster.isolated = None;
    cluster.ask("update at the deposed leader", 0, increment("n", 1));
    cluster.ask("get at the deposed leader", 0, get("n"));
}

fn garbage(cluster: &mut Cluster) {
    cluster.ask("tombstone", 0, delete("a"));
    cluster.use_strong_keyspace();
    cluster.ask("election", 0, put("a"));
    cluster.ask("strong tombstone", 0, delete("a"));
    cluster.wait("grace period", 11);
    cluster.advance_horizon();
    cluster.wait("checkpoint and purge", 20);
}

fn moved_partition(cluster: &mut Cluster) {
    cluster.ask("put", 2, put("a"));
    cluster.remove_third_replica();
    cluster.wait("range delete", 10);
    cluster.ask("put at a former replica", 2, put("a"));
    cluster.ask("get at a former replica", 2, get("a"));
}

fn full_disk(cluster: &mut Cluster) {
    cluster.handle(1, Input::DiskLow(true));
    cluster.handle(2, Input::DiskLow(true));
    cluster.ask("put with full replicas", 0, put("a"));
    cluster.ask("put with a full coordinator", 1, put("a"));
    cluster.ask("delete with a full coordinator", 1, delete("a"));
    cluster.use_strong_keyspace();
    cluster.ask("update with full followers", 0, increment("n", 1));
    cluster.handle(0, Input::DiskLow(true));
    cluster.ask("update with a full leader", 1, increment("m", 1));
    cluster.keyspace = DEFAULT_KEYSPACE;
    cluster.shards[1].set_disk_critical(true);
    cluster.ask("delete with a critical disk", 1, delete("a"));
    cluster.handle(1, Input::DiskLow(false));
    cluster.ask("delete with free space", 1, delete("a"));
}

fn get(key: &'static str) -> Operation {
    Operation::Get { key: key.into(), level: None, consistency: None }
}

fn put(key: &'static str) -> Operation {
    Operation::Put {
        key: key.into(),
        value: "v".into(),
        ttl_ms: None,
        expires_at_ms: None,
        level: None,
        consistency: None,
        attempt: None,
        context: Bytes::new(),
        copy: None,
    }
}

fn delete(key: &'static str) -> Operation {
    let context = Bytes::new();
    Operation::Delete { key: key.into(), level: None, consistency: None, attempt: None, context }
}

fn increment(key: &'static str, amount: i64) -> Operation {
    Update::Increment { amount, expiry: NO_EXPIRY }.into_operation(key.into(), None)
}

fn scan() -> Operation {
    Operation::Scan(Scan {
        partition: PartitionId(0),
        prefix: Bytes::new(),
        after: None,
        limit_bytes: 4096,
        limit_rows: None,
        keys_only: false,
        level: None,
    })
}
