//! Repeated restarts: once a node reports ready, its writes succeed and their timestamps match the
//! wall clock. `KVORUM_TEST_RESTARTS` sets the number of restarts.

use std::time::Duration;

use kvorum_client::{Client, Written};
use tokio::time::sleep;

use crate::harness::{Cluster, block_on, client, now_ms, wait_for};

const RESTARTS: u32 = 6;
/// How far a write's timestamp may lie outside the wall-clock interval of its request.
const NEAR_MS: u64 = 100;

/// Writes a key, without retrying, and checks its timestamp.
async fn write(client: &Client, key: &str) -> Written {
    let before = now_ms();
    let written =
        client.put(key.to_owned(), "v").await.unwrap_or_else(|error| panic!("{key}: {error}"));
    let (minted, after) = (written.timestamp.millis(), now_ms());
    let is_near = (before.saturating_sub(NEAR_MS)..=after + NEAR_MS).contains(&minted);
    assert!(is_near, "{key} was written between {before} and {after}, but has timestamp {minted}");
    written
}

fn restart_again_and_again(nodes: usize) {
    let restarts =
        std::env::var("KVORUM_TEST_RESTARTS").map_or(RESTARTS, |count| count.parse().unwrap());
    let mut cluster = Cluster::start(nodes, &[]);
    for round in 0..restarts {
        let name = format!("n{}", round as usize % nodes + 1);
        let node = cluster.node_mut(&name);
        if round % 2 == 0 {
            node.kill();
        } else {
            let mut process = node.process.take().unwrap();
            process.signal(rustix::process::Signal::TERM);
            assert!(process.wait().success());
        }
        node.launch();
        wait_for(&format!("{name} is ready"), || node.returns_ok("/readyz").then_some(()));
        let through = client(&cluster, &[&name]);
        block_on(async {
            write(&through, &format!("first-{round}")).await;
            // The other nodes' clocks must not have been pushed ahead either.
            if round + 3 >= restarts {
                sleep(Duration::from_secs(1)).await;
                for node in &cluster.nodes {
                    write(
                        &client(&cluster, &[&node.name]),
                        &format!("later-{round}-{}", node.name),
                    )
                    .await;
                }
            }
        });
        cluster.node_mut(&name).wait_until_ready();
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_restarted_single_node_accepts_writes_once_ready() {
    restart_again_and_again(1);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_restarted_member_accepts_writes_once_ready() {
    restart_again_and_again(3);
}
