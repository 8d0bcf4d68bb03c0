//! Changes of a keyspace's replicas under `kvbench verify`, while nodes are killed.

use std::thread;

use rustix::process::Signal;
use serde_json::Value;

use super::{own_replication, replicas};
use crate::harness::{Cluster, Process, assert_success, binary, finish, wait_for};
use crate::placement::run;

fn start_verifier(cluster: &Cluster, keyspace: &str) -> Process {
    let endpoints: Vec<_> = cluster.nodes.iter().map(|node| node.client.as_str()).collect();
    let mut command = binary("kvbench");
    command.args("verify --clients 1 --duration 30m --timeout 20s -o json".split(' '));
    command.args(["-k", keyspace, "-e", &endpoints.join(",")]);
    let verifier = Process::start("kvbench", command);
    wait_for("kvbench writes", || {
        Some(()).filter(|()| !run(cluster, &format!("-k {keyspace} scan --limit 1")).is_empty())
    });
    verifier
}

fn verdict(verifier: &Process) -> Value {
    verifier.signal(Signal::INT);
    verifier.json()
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn keyspaces_go_from_three_copies_to_five_and_back_while_nodes_are_killed() {
    const KEYSPACES: [&str; 2] = ["lww", "strong"];
    let first = ["--partitions", "2", "--replication", "2"];
    let mut cluster = Cluster::bootstrap(5, &first, &["--shards", "1"]);
    for mode in KEYSPACES {
        run(&cluster, &format!("keyspace create {mode} --mode {mode} --replication 3"));
    }
    let verifiers = KEYSPACES.map(|keyspace| start_verifier(&cluster, keyspace));
    for (copies, bystander, contact) in [(5, "n2", "n3"), (3, "n4", "n5")] {
        // No change can end without the bystander, so the contact dies in the middle of both.
        cluster.node_mut(bystander).kill();
        let copies_text = copies.to_string();
        let alters = KEYSPACES.map(|keyspace| {
            let mut kvctl = binary("kvctl");
            kvctl.args(["-e", &cluster.node(contact).client, "keyspace", "alter", keyspace]);
            kvctl.args(["--replication", &copies_text]);
            // Moves yield to requests, so on a busy machine they outlast an ordinary wait.
            thread::spawn(move || finish(kvctl))
        });
        for keyspace in KEYSPACES {
            wait_for("the change has begun", || {
                own_replication(&cluster, keyspace).filter(|own| *own == copies_text)
            });
        }
        cluster.node_mut(contact).kill();
        cluster.node_mut(bystander).restart();
        cluster.node_mut(contact).restart();
        for (alter, keyspace) in alters.into_iter().zip(KEYSPACES) {
            assert_success(&alter.join().unwrap(), keyspace);
            assert_eq!(replicas(&cluster, keyspace), copies, "{keyspace}");
        }
        cluster.wait_until_up(5);
    }
    for verifier in &verifiers {
        let verdict = verdict(verifier);
        assert_eq!(verdict["clean"], true, "{verdict}");
    }
}
