//! The messages, round trips and log writes that `docs/internals/strong.md` promises.

use super::cluster::*;
use crate::strong::Condition;
use crate::{ClientOperation, ClientResponse};

/// The messages, the round trips, and the appends of each replica that concurrent requests take.
fn cost(
    cluster: &mut Cluster,
    node: u64,
    requests: Vec<ClientOperation>,
) -> (usize, u128, [usize; 3]) {
    cluster.network.latency = ms(1);
    cluster.network.log.clear();
    let (start, before) = (cluster.elapsed, cluster.appends());
    let tickets: Vec<_> = requests.into_iter().map(|it| cluster.ask(node, it)).collect();
    for ticket in tickets {
        assert!(!matches!(cluster.finish(ticket), ClientResponse::Failed(_)));
    }
    let round_trips = (cluster.elapsed - start).as_millis() / 2;
    cluster.wait(ms(10));
    let messages = cluster.network.log.iter().filter(|it| it.kind != Kind::Pull).count();
    let after = cluster.appends();
    (messages, round_trips, [0, 1, 2].map(|at| after[at] - before[at]))
}

#[test]
fn requests_cost_what_the_table_says() {
    let cluster = &mut Cluster::led();
    for (node, key) in [(A, "first"), (B, "first"), (C, "first"), (B, "absent")] {
        assert_eq!(cost(cluster, node, vec![get(key)]), (2, 1, [0; 3]));
    }
    let unmet = set_if("first", Condition::Absent, "v");
    assert_eq!(cost(cluster, A, vec![attempt(unmet, 1, None)]), (4, 1, [0; 3]));
    for write in [put("k", "1"), increment("k"), set_if("new", Condition::Absent, "v")] {
        assert_eq!(cost(cluster, A, vec![write]), (4, 1, [1; 3]));
    }
    assert_eq!(cost(cluster, A, vec![increment("k"); 200]), (4, 1, [1; 3]));
    assert_eq!(cost(cluster, B, vec![increment("k")]), (6, 2, [1; 3]));
    assert_eq!(cost(cluster, D, vec![increment("k")]), (6, 2, [1; 3]));
}

#[test]
fn a_leader_that_has_not_caught_up_reads_each_key_once() {
    let cluster = &mut Cluster::new();
    cluster.drop_if(|it| it.kind == Kind::Pull);
    cluster.put(A, "first", "write");
    assert_eq!(cost(cluster, A, vec![put("k", "1")]), (8, 2, [1; 3]));
    assert_eq!(cost(cluster, A, vec![put("k", "2")]), (4, 1, [1; 3]));
}

#[test]
fn commands_that_arrive_during_a_proposal_share_the_next_one_in_order() {
    let mut cluster = Cluster::led();
    cluster.hold_if(|it| it.kind == Kind::Accept);
    let first = cluster.ask(A, increment("k"));
    cluster.run();
    let compare = || set_if("k", Condition::Value(bytes("other")), "v");
    let queued = [increment("k"), compare(), delete("k"), compare(), increment("k")];
    let [second, found, _, gone, last] = queued.map(|it| cluster.ask(D, it));
    cluster.run();
    assert_eq!(cluster.network.held.len(), 2, "one proposal is in flight");
    cluster.heal();
    let before = cluster.appends();
    cluster.release(|_| true);
    assert_eq!([first, second, last].map(|it| sum(cluster.finish(it))), [1, 2, 1]);
    let current =
        [found, gone].map(|ticket| cluster.finish(ticket).into_updated().unwrap().current);
    assert_eq!(current, [Some(bytes("2")), None]);
    assert_eq!(cluster.appends()[0], before[0] + 1);
}

#[test]
fn a_write_is_acknowledged_only_once_a_quorum_has_synced_it() {
    let mut cluster = Cluster::led();
    [A, B, C].into_iter().for_each(|node| cluster.node(node).holds_log = true);
    let write = cluster.ask(A, put("k", "v"));
    cluster.run();
    for node in [B, C] {
        assert_eq!(cluster.reply(write), None);
        cluster.sync(node);
        cluster.run();
    }
    assert!(matches!(cluster.reply(write), Some(ClientResponse::Written { .. })));
}

#[test]
fn followers_accept_and_vote_from_cached_versions_without_a_load() {
    let mut cluster = Cluster::led();
    [B, C].into_iter().for_each(|node| {
        cluster.node(node).shard.reconfigure(|options| options.version_cache_bytes = 1 << 10);
    });
    cluster.put(A, "k", "old");
    cluster.run();
    [B, C].into_iter().for_each(|node| cluster.node(node).holds_reads = true);
    cluster.put(A, "k", "new");
    cluster.run();
    let appends = cluster.appends();
    assert_eq!(cluster.get(A, "k").unwrap(), "new");
    assert_eq!(cluster.appends(), appends, "without votes, the leader would write");
    assert_eq!([B, C].map(|it| cluster.stored(it, "k")), [A, A].map(|it| cluster.stored(it, "k")));
}

#[test]
fn an_idle_partition_sends_nothing_of_its_own() {
    let mut cluster = Cluster::led();
    cluster.collect_for(GRACE);
    cluster.network.log.clear();
    cluster.collect_for(3 * GRACE);
    assert!(cluster.network.log.iter().all(|it| it.kind != Kind::Partition));
}
