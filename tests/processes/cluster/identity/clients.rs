//! A client stays in its cluster, wherever an address leads.

use std::time::Duration;

use kvorum_client::{Client, Config, Error, Retry, Route};

use super::cluster_id;
use crate::harness::{Cluster, Node, assert_success, binary, block_on, finish, kvctl, wait_for};

const MEMORY: &[&str] = &["--engine", "memory"];
/// Enough requests for sessions to switch to the raw TCP transport.
const KEYS: usize = 200;

fn count(cluster: &Cluster) -> usize {
    cluster.run("n1", &["count"]).trim().parse().unwrap()
}

fn config(endpoints: &[&Cluster]) -> Config {
    let endpoints = endpoints.iter().map(|cluster| cluster.node("n1").client.clone());
    Config::new(endpoints).timeout(Duration::from_secs(20))
}

async fn fill(client: &Client) {
    for key in 0..KEYS {
        client.put(format!("k{key}"), "v").await.unwrap();
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_advertised_address_in_another_cluster_counts_as_unreachable() {
    let near = Cluster::start(1, MEMORY);
    let far = Cluster::start(1, &["--engine", "memory", "--advertise", &near.node("n1").client]);
    block_on(async { fill(&Client::connect(config(&[&far])).await.unwrap()).await });
    assert_eq!((count(&far), count(&near)), (KEYS, 0));
    // Both nodes are called n1, so only the cluster id tells them apart.
    far.run("n1", &["repair", "--rate", "3MiB"]);
    let rate = |cluster: &Cluster| {
        cluster.json("n1", &["repair"])["nodes"][0]["bytes_per_second"].as_u64()
    };
    assert_eq!((rate(&far), rate(&near)), (Some(3 << 20), Some(0)));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn endpoints_of_two_clusters_do_not_split_the_writes() {
    let [first, second] = [(); 2].map(|()| Cluster::start(1, MEMORY));
    let both = config(&[&first, &second]).route(Route::Endpoints);
    block_on(async { fill(&Client::lazy(both.clone()).unwrap()).await });
    assert_eq!((count(&first), count(&second)), (KEYS, 0));

    let endpoints = format!("{},{}", first.node("n1").client, second.node("n1").client);
    let mut load = binary("kvbench");
    load.args([
        "run",
        "-e",
        &endpoints,
        "--load",
        "--records",
        "50",
        "--ops",
        "200",
        "--value-size",
        "100",
    ]);
    load.args(["--clients", "4", "--own-connections", "--workload", "a", "--warm-up", "0s"]);
    assert_success(&finish(load), "kvbench run");
    assert_eq!((count(&first), count(&second)), (KEYS + 50, 0));

    let named = both.cluster(&cluster_id(second.node("n1"))[..6]);
    block_on(async {
        let client = Client::lazy(named).unwrap();
        client.admin().create_keyspace(&kvorum_client::NewKeyspace::new("carts")).await.unwrap();
        client.trace("traced", None).await.unwrap();
        fill(&client).await;
    });
    assert_eq!(count(&second), KEYS);
    assert_eq!(first.run("n1", &["keyspace", "list", "--names"]), "default\n");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_client_does_not_follow_its_endpoint_into_a_new_cluster() {
    let mut cluster = Cluster::start(1, MEMORY);
    let config = config(&[&cluster]).retry(Retry::OnceAround);
    block_on(async {
        let client = Client::connect(config).await.unwrap();
        fill(&client).await;
        let node = cluster.node_mut("n1");
        node.kill();
        std::fs::remove_dir_all(node.data()).unwrap();
        node.restart();
        // The first calls may still fail on the broken session.
        for attempt in 0.. {
            let error = client.put("k", "v").await.unwrap_err();
            if matches!(error, Error::Connect { .. }) && error.to_string().contains("belongs to") {
                break;
            }
            assert!(attempt < 1000, "{error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    assert_eq!(count(&cluster), 0);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_session_with_a_node_that_joins_another_cluster_later_is_not_used() {
    let home = Cluster::start(1, MEMORY);
    let temp = tempfile::tempdir().unwrap();
    let mut first = Node::configured(temp.path(), "b1", MEMORY);
    let mut late = Node::configured(temp.path(), "b2", &["--seeds", &first.peer]);
    late.launch();
    wait_for("the node's ports are open", || late.returns_ok("/livez").then_some(()));
    let config = Config::new([&late.client, &home.node("n1").client]).route(Route::InOrder);
    block_on(async {
        let client = Client::lazy(config.timeout(Duration::from_secs(20))).unwrap();
        client.put("before", "v").await.unwrap();
        first.restart();
        wait_for("the other cluster accepts writes through the node", || {
            kvctl(&late.client, &["put", "probe", "v"], b"").status.success().then_some(())
        });
        client.put("after", "v").await.unwrap();
    });
    assert_eq!(count(&home), 2);
    assert_eq!(kvctl(&first.client, &["get", "after"], b"").status.code(), Some(1));
}
