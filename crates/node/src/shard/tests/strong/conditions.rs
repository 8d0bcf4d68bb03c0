//! Slow links, slow or stopping leaders, stalled disks and wrong clocks.

use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{KeyspaceChange, Mode};
use kvorum_record::{KeyspaceId, NodeId};
use kvorum_ring::Placement;

use super::cluster::*;
use crate::strong::{Condition, Expiry, Update};
use crate::{ClientOperation, ClientResponse, FailureKind};

const HOUR_MS: i64 = 3_600_000;

fn expiring(key: &str, ttl_ms: u64) -> ClientOperation {
    let expiry = Expiry::Ttl(Some(ttl_ms));
    update(key, Update::Set { condition: Condition::Always, value: bytes("v"), expiry })
}

/// `C` is down, and the leader's clock is off. The nodes know the clocks of those in `heard`.
fn with_wrong_clock(skew_ms: i64, heard: &[u64]) -> Cluster {
    let mut cluster = Cluster::led();
    cluster.update(A, expiring("session", 60_000)).unwrap();
    cluster.kill(C);
    cluster.spec.down = vec![C];
    cluster.node(A).skew_ms = skew_ms;
    let clocks = heard.iter().map(|node| (NodeId(*node), cluster.now(*node).wall_at_zero_ms()));
    cluster.conditions.clocks_at_zero_ms = Some(clocks.collect());
    cluster.publish();
    cluster
}

fn agreed_time_ms(cluster: &mut Cluster, node: u64) -> Option<u64> {
    let now = cluster.now(node);
    cluster.node(node).shard.view().agreed_time_ms("", b"session", now)
}

#[test]
fn a_leader_whose_clock_no_quorum_confirms_hands_expiries_over() {
    for skew_ms in [HOUR_MS, -HOUR_MS] {
        for node in [A, B, D] {
            let mut cluster = with_wrong_clock(skew_ms, &NODES);
            assert_eq!(agreed_time_ms(&mut cluster, node), Some(cluster.now(B).unix_ms));
            assert_eq!(cluster.get(node, "session").unwrap(), "v");
            let written = cluster.update(node, attempt(expiring("lock", 5000), 1, None)).unwrap();
            assert_eq!(written.expires_at_ms, Some(cluster.now(B).unix_ms + 5000));
            cluster.wait(ms(5000));
            assert_eq!(cluster.get(A, "lock"), None);
        }
    }
}

#[test]
fn without_any_confirmed_clock_only_expiries_are_rejected() {
    let mut cluster = with_wrong_clock(HOUR_MS, &[A, B]);
    let term = cluster.register(A).promised();
    assert_eq!(agreed_time_ms(&mut cluster, A), None);
    for (node, operation) in [(A, get("session")), (B, expiring("lock", 5000))] {
        let response = cluster.call(node, operation);
        assert_eq!(failure(&response).kind, FailureKind::Rejected);
        assert!(failure(&response).message.contains("agree on the time"), "{response:?}");
    }
    assert_eq!(sum(cluster.call(A, increment("k"))), 1);
    assert_eq!(cluster.register(A).promised(), term, "an election would not help");
    assert!([A, B].iter().all(|node| !cluster.stored(*node, "session").unwrap().has_tombstone()));
}

#[test]
fn a_leader_with_a_stalled_disk_hands_over_unless_a_quorum_needs_it() {
    for (stalled, keeps_leading) in [(&[A][..], false), (&[A, B], true)] {
        for node in [A, B, D] {
            let mut cluster = Cluster::led();
            cluster.node(A).holds_log = true;
            cluster.conditions.stalled_disks = stalled.iter().copied().map(NodeId).collect();
            cluster.publish();
            assert_eq!(sum(cluster.call(node, increment("k"))), 1);
            assert_eq!(cluster.leaders() == [A], keeps_leading);
        }
    }
}

#[test]
fn a_stopping_leader_hands_over_without_a_command_unless_a_quorum_needs_it() {
    for (stopping, leader) in [(&[A][..], B), (&[A, B], A)] {
        let mut cluster = Cluster::led();
        cluster.conditions.stopping = stopping.iter().copied().map(NodeId).collect();
        cluster.publish();
        cluster.wait(Duration::from_millis(10));
        assert_eq!(cluster.leaders(), [leader]);
        assert_eq!(sum(cluster.call(A, increment("k"))), 1);
        assert_eq!(cluster.leaders(), [leader]);
    }
}

#[test]
fn a_leader_that_stays_much_slower_than_a_quorum_hands_over() {
    for (delays_ms, keeps_leading) in [([8, 0, 0], false), ([4, 0, 0], true), ([16, 8, 0], true)] {
        let mut cluster = Cluster::led();
        let delays = delays_ms.map(Duration::from_millis);
        cluster.conditions.delays = [A, B, C].map(NodeId).into_iter().zip(delays).collect();
        cluster.publish();
        assert_eq!(sum(cluster.call(A, increment("k"))), 1);
        assert_eq!(cluster.leaders() == [A], keeps_leading, "{delays_ms:?}");
    }
}

/// The placements with registers, and with a journal.
const PLACEMENTS: [Placement; 2] = [Placement::Key, Placement::Single(PARTITION)];

/// A keyspace that `A` leads, and a node that is so far behind the majority that it takes no more
/// appends.
struct FullLog {
    cluster: Cluster,
    keyspace: KeyspaceId,
}

impl FullLog {
    fn on(node: u64, placement: Placement) -> Self {
        let mut cluster = Cluster::new();
        let place = KeyspaceChange::create("jobs", Mode::Strong, placement);
        let (catalog, keyspace) = cluster.spec.catalog.apply(&place).unwrap();
        cluster.spec.catalog = Arc::new(catalog);
        cluster.publish();
        cluster.undurable_bytes = 3000;
        cluster.restart(node);
        cluster.wait(ms(5000));

        let mut this = Self { cluster, keyspace: keyspace.id };
        this.call(A, put("first", "write"));
        this.cluster.wait(ms(2000));
        assert_eq!(this.cluster.leaders(), [A]);
        this.cluster.node(node).holds_log = true;
        this.call(D, put("large", &"v".repeat(3000)));
        assert!(this.cluster.node(node).shard.undurable_bytes() >= 3000);
        this
    }

    fn call(&mut self, node: u64, operation: ClientOperation) -> ClientResponse {
        let ticket = self.cluster.ask_in(node, self.keyspace, operation);
        self.cluster.finish(ticket)
    }
}

#[test]
fn a_replica_whose_disk_lags_still_forwards_writes() {
    for placement in PLACEMENTS {
        assert_eq!(sum(FullLog::on(B, placement).call(B, increment("k"))), 1);
    }
}

#[test]
fn a_leader_whose_disk_lags_serves_reads_and_delays_writes() {
    for placement in PLACEMENTS {
        for node in [A, B, D] {
            let mut full = FullLog::on(A, placement);
            assert_eq!(text(&full.call(node, get("first"))).as_deref(), Some("write"));
            let FullLog { mut cluster, keyspace } = full;
            let appends = cluster.appends();
            let write = cluster.ask_in(node, keyspace, increment("k"));
            cluster.wait(ms(200));
            assert!(cluster.reply(write).is_none());
            assert_eq!(cluster.appends(), appends);
            cluster.sync(A);
            assert_eq!(sum(cluster.finish(write)), 1);
        }
    }
}

#[test]
fn a_write_is_rejected_if_the_disk_of_its_leader_does_not_catch_up() {
    for placement in PLACEMENTS {
        for node in [A, B, D] {
            let mut full = FullLog::on(A, placement);
            let response = full.call(node, increment("k"));
            assert_eq!(failure(&response).kind, FailureKind::Overloaded);
            assert!(failure(&response).message.contains("disk cannot keep up"), "{response:?}");
            full.cluster.sync(A);
            assert_eq!(text(&full.call(node, get("k"))), None);
        }
    }
}

#[test]
fn a_write_that_waits_for_a_stalled_read_goes_to_the_next_leader() {
    let mut cluster = Cluster::led();
    cluster.node(A).holds_reads = true;
    let write = cluster.ask(D, increment("k"));
    cluster.wait(ms(1500));
    cluster.conditions.stalled_disks.insert(NodeId(A));
    cluster.publish();
    assert_eq!(sum(cluster.finish(write)), 1);
}

#[test]
fn slow_links_depose_no_leader() {
    for round_trip in [ms(300), ms(1000)] {
        let mut cluster = Cluster::led();
        let term = cluster.register(A).promised();
        cluster.network.latency = round_trip / 2;
        cluster.conditions.round_trips = NODES.map(|node| (NodeId(node), round_trip)).into();
        cluster.publish();
        for node in NODES {
            let start = cluster.elapsed;
            assert_eq!(sum(cluster.call(node, attempt(increment("k"), node, None))), node as i64);
            assert_eq!(cluster.get(node, "k"), Some(node.to_string()));
            assert!(cluster.elapsed - start <= 4 * round_trip);
        }
        assert_eq!(cluster.register(B).promised(), term);
    }
}

/// Gossip, which measures the round trips, does not wait for the shards.
#[test]
fn busy_shards_settle_on_a_leader() {
    let mut cluster = Cluster::led();
    cluster.network.latency = ms(200);
    for node in NODES {
        cluster.call(node, get("k"));
    }
    cluster.wait(ms(2000));
    let term = cluster.register(B).promised();
    for node in NODES {
        assert_eq!(sum(cluster.call(node, attempt(increment("k"), node, None))), node as i64);
    }
    assert_eq!(cluster.register(B).promised(), term);
}

#[test]
fn an_expired_value_is_deleted_unread_while_a_replica_is_down() {
    for (down, left) in [(A, [B, C]), (C, [A, B])] {
        let mut cluster = Cluster::led();
        cluster.collect_for(ms(2000));
        // More keys than the index can list.
        let keys = || (0..300).map(|number| format!("session{number}"));
        keys().for_each(|key| drop(cluster.update(A, expiring(&key, 1000)).unwrap()));
        cluster.update(A, expiring("live", 600_000)).unwrap();
        cluster.kill(down);
        cluster.spec.down = vec![down];
        cluster.collect_for(3 * GRACE);
        for node in left {
            assert!(keys().all(|key| cluster.stored(node, &key).unwrap().has_tombstone()));
            assert_eq!(cluster.get(node, "live").unwrap(), "v");
        }
    }
}

/// Expiry stands still while a conversion waits for a node that is down.
#[test]
fn no_expired_value_is_read_before_a_conversion_switches() {
    for placement in PLACEMENTS {
        let mut cluster = Cluster::led();
        let place = KeyspaceChange::create("leases", Mode::Strong, placement);
        let (catalog, keyspace) = cluster.spec.catalog.apply(&place).unwrap();
        let copying = catalog.with_attempt(keyspace.id, Placement::Tag).with_next_phase().unwrap();
        let run = |cluster: &mut Cluster, operation| {
            let ticket = cluster.ask_in(A, keyspace.id, operation);
            cluster.finish(ticket)
        };
        cluster.spec.catalog = Arc::new(catalog);
        cluster.publish();
        run(&mut cluster, expiring("k", 5000));

        cluster.spec.catalog = Arc::new(copying.with_next_phase().unwrap());
        cluster.publish();
        assert_eq!(text(&run(&mut cluster, get("k"))).as_deref(), Some("v"));
        cluster.wait(ms(5000));
        let response = run(&mut cluster, get("k"));
        assert_eq!(failure(&response).kind, FailureKind::Rejected);
        assert!(failure(&response).message.contains("due to expire"), "{response:?}");
    }
}
