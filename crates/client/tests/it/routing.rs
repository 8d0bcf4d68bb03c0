//! Which node a request is sent to.

use std::time::Duration;

use kvorum_client::{Client, Config, Route};
use kvorum_ring::Token;
use kvorum_wire::v1;

use crate::fake::{Fake, Reply, unused_address};

/// Two partitions: `low` holds the lower half of the ring, and `high` the upper half.
fn halves(low: &str, high: &str) -> v1::TopologyResponse {
    let node =
        |client: &str| v1::TopologyNode { client: client.into(), up: true, ..Default::default() };
    v1::TopologyResponse {
        epoch: 1,
        partitions: 2,
        nodes: vec![node(low), node(high)],
        rows: vec![v1::TopologyRow { nodes: vec![0] }, v1::TopologyRow { nodes: vec![1] }],
        ..Default::default()
    }
}

fn is_high(key: &str) -> bool {
    Token::of(key.as_bytes()).0 >= 1 << 63
}

fn keys() -> impl Iterator<Item = String> {
    (0..40).map(|number| number.to_string())
}

/// Reads until a request reaches `replica`, then checks that the following ones all go there. The
/// deadline is shorter than the client's periodic refresh, which would hide a missing trigger.
async fn assert_switches_to(client: &Client, replica: &Fake) {
    let switches = async {
        while replica.log().count() == 0 {
            client.get("key").await.unwrap();
        }
    };
    let switched = tokio::time::timeout(Duration::from_secs(20), switches).await;
    assert!(switched.is_ok(), "no request reached the replica {}", replica.address);
    let before = replica.log().count();
    for key in keys() {
        client.get(key).await.unwrap();
    }
    assert_eq!(replica.log().count() - before, keys().count(), "some requests went elsewhere");
}

#[tokio::test]
async fn a_request_goes_to_a_replica_of_its_key() {
    let (low, high) = (Fake::healthy().await, Fake::healthy().await);
    low.topology(halves(&low.address, &high.address));
    let client = Client::connect(Config::new([&low.address])).await.unwrap();
    for key in keys() {
        client.get(key).await.unwrap();
    }
    let expected = keys().filter(|key| is_high(key)).count();
    assert!(expected > 5);
    assert_eq!((low.log().count(), high.log().count()), (40 - expected, expected));
}

#[tokio::test]
async fn routing_skips_a_node_without_an_address() {
    let (endpoint, high) = (Fake::healthy().await, Fake::healthy().await);
    let mut topology = halves("", &high.address);
    topology.rows[1].nodes.push(0);
    endpoint.topology(topology);
    let client = Client::connect(Config::new([&endpoint.address])).await.unwrap();
    for key in keys().filter(|key| is_high(key)) {
        client.get(key).await.unwrap();
    }
    assert_eq!(endpoint.log().count(), 0);
    // The other keys have no known replica.
    client.get(keys().find(|key| !is_high(key)).unwrap()).await.unwrap();
}

#[tokio::test]
async fn endpoint_routing_is_round_robin() {
    let (low, high) = (Fake::healthy().await, Fake::healthy().await);
    low.topology(halves(&high.address, &high.address));
    let config = Config::new([&low.address]).route(Route::Endpoints);
    let client = Client::connect(config).await.unwrap();
    for key in keys() {
        client.get(key).await.unwrap();
    }
    assert_eq!((low.log().count(), high.log().count()), (40, 0));
    assert_eq!(low.log().topologies, 0);
    let both = Config::new([&low.address, &high.address]).route(Route::Endpoints);
    let client = Client::connect(both).await.unwrap();
    for key in keys() {
        client.get(key).await.unwrap();
    }
    assert_eq!((low.log().count(), high.log().count()), (60, 20));
}

#[tokio::test]
async fn a_request_fails_over_when_the_replica_is_down() {
    let low = Fake::healthy().await;
    low.topology(halves(&low.address, &unused_address().await));
    let client = Client::connect(Config::new([&low.address])).await.unwrap();
    for key in keys() {
        client.put(key, "value").await.unwrap();
    }
    assert_eq!(low.log().count(), 40);
}

#[tokio::test]
async fn a_broken_session_refreshes_the_topology() {
    let (endpoint, old, new) =
        (Fake::healthy().await, Fake::healthy().await, Fake::healthy().await);
    endpoint.topology(halves(&old.address, &old.address));
    let client = Client::connect(Config::new([&endpoint.address])).await.unwrap();
    client.get("key").await.unwrap();
    assert_eq!(old.log().count(), 1);
    endpoint.topology(halves(&new.address, &new.address));
    assert_eq!(endpoint.log().topologies, 1);
    old.break_sessions();
    endpoint.until("another topology request", |log| log.topologies == 2).await;
    // The request is logged before its response arrives, and the old node keeps serving.
    assert_switches_to(&client, &new).await;
}

#[tokio::test]
async fn a_client_follows_moved_partitions_before_its_next_refresh() {
    let (old, new) = (Fake::healthy().await, Fake::healthy().await);
    old.topology(halves(&old.address, &old.address));
    let client = Client::connect(Config::new([&old.address])).await.unwrap();
    old.topology(v1::TopologyResponse { epoch: 2, ..halves(&new.address, &new.address) });
    assert_switches_to(&client, &new).await;
    // Like older nodes, the fakes end a long poll immediately. The client must not keep polling
    // them.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(old.log().topologies, 2, "one initial fetch and one long poll");
    assert!(new.log().topologies <= 2, "the node is listed twice, and each entry is polled once");
}

#[tokio::test]
async fn a_lazy_client_fetches_the_topology_automatically() {
    let (low, high) = (Fake::healthy().await, Fake::healthy().await);
    low.topology(halves(&high.address, &high.address));
    let client = Client::lazy(Config::new([&low.address])).unwrap();
    assert_switches_to(&client, &high).await;
}

#[tokio::test]
async fn a_cluster_without_a_layout_is_reached_through_its_endpoints() {
    let fake = Fake::healthy().await;
    let client = Client::connect(Config::new([&fake.address])).await.unwrap();
    client.put("key", "value").await.unwrap();
    assert_eq!(fake.log().count(), 1);
}

#[tokio::test]
async fn sessions_end_with_the_last_clone_of_the_client() {
    let fake = Fake::start(|_| Reply::Silence).await;
    let client =
        Client::connect(Config::new([&fake.address]).route(Route::Endpoints)).await.unwrap();
    let waiting = tokio::spawn({
        let client = client.clone();
        async move { client.get("key").await }
    });
    fake.until("the get", |log| log.count() == 1).await;
    assert_eq!(fake.log().ended, 0);
    drop(client);
    waiting.abort();
    fake.until("the end", |log| log.ended == 1).await;
}
