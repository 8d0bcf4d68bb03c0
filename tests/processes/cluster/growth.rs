//! Nodes join and are decommissioned under load, and are killed and paused during rebalancing.

use kvorum_wire::v1::admin_client::AdminClient;
use kvorum_wire::{AFTER_EPOCH_HEADER, v1};
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{
    Cluster, Network, Process, assert_success, binary, block_on, client, kvctl, wait_for,
};

impl Cluster {
    fn layout(&self, node: &str) -> Option<Value> {
        let output = self.kvctl(node, &["-o", "json", "layout", "show"]);
        output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap())
    }

    /// Waits until `node` sees no pending partition moves, and `data_nodes` nodes that hold data.
    pub(crate) fn wait_until_rebalanced(&self, node: &str, data_nodes: usize) {
        let (mut left, mut is_done) = (usize::MAX, false);
        while !is_done {
            // The timeout applies to each step of progress, not to the whole rebalancing.
            (left, is_done) = wait_for(&format!("{data_nodes} nodes hold the data"), || {
                let layout = self.layout(node)?;
                let held = |it: &&Value| it["partitions"].as_u64().unwrap() > 0;
                let nodes = layout["nodes"].as_array().unwrap().iter().filter(held).count();
                let now = layout["moves"].as_array().unwrap().len();
                let is_done = now == 0 && nodes == data_nodes;
                (is_done || now > 0 && now != left).then_some((now, is_done))
            });
        }
    }

    /// Imports `entries` entries into all their replicas.
    fn fill(&self, entries: usize) {
        let text: String = (0..entries).map(|n| format!("key-{n}\tvalue-{n}\n")).collect();
        let import = ["import", "-", "-w", "all", "--timeout", "60s"];
        let output = kvctl(&self.node("n1").client, &import, text.as_bytes());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Counts the entries written by `fill` of which `node` is a replica.
    fn entries_on(&self, node: &str, entries: usize) -> usize {
        block_on(async {
            let (client, mut held) = (client(self, &["n1"]), 0);
            for n in 0..entries {
                let ring = client.ring(Some(format!("key-{n}").as_bytes())).await.unwrap();
                let place = ring.place.unwrap();
                held += usize::from(place.replicas.iter().any(|replica| replica == node));
            }
            held
        })
    }

    /// Starts `kvbench` with these arguments against the first three nodes.
    fn kvbench(&self, words: &str) -> Process {
        let endpoints: Vec<&str> = self.nodes[..3].iter().map(|node| &*node.client).collect();
        let mut command = binary("kvbench");
        command.args(words.split(' ')).args(["-e", &endpoints.join(",")]);
        Process::start("kvbench", command)
    }

    fn assert_filled(&self, node: &str, entries: usize) {
        let output = self.kvctl(node, &["export", "--format", "tsv", "-r", "all", "--accept-loss"]);
        assert_success(&output, "export");
        // The values that `kvbench` writes are not UTF-8, and have an expiry, which TSV drops.
        let text = String::from_utf8_lossy(&output.stdout);
        let mut found: Vec<&str> = text.lines().filter(|it| it.starts_with("key-")).collect();
        found.sort_unstable();
        let mut expected: Vec<String> =
            (0..entries).map(|n| format!("key-{n}\tvalue-{n}")).collect();
        expected.sort_unstable();
        assert!(found == expected, "{} of {entries} entries", found.len());
    }
}

#[test]
fn joining_and_decommissioning_rebalance_the_data() {
    let mut cluster = Cluster::start(3, &["--partitions", "64"]);
    cluster.fill(500);
    let plan = cluster.run("n1", &["layout", "plan", "set", "n1", "--weight", "1"]);
    assert!(plan.contains("no rebalancing in progress"), "{plan}");
    cluster.join(&[]);
    for node in ["n1", "n4"] {
        cluster.wait_until_rebalanced(node, 4);
    }
    let layout = cluster.layout("n4").unwrap();
    let shares = layout["nodes"].as_array().unwrap().iter().map(|node| &node["partitions"]);
    assert!(shares.clone().all(|share| *share == 48), "{layout}");
    cluster.assert_filled("n4", 500);
    // Each entry was streamed once, although three nodes had it.
    let held = cluster.entries_on("n4", 500) as f64;
    let fetched = wait_for("n4 has reported the streamed entries", || {
        Some(cluster.node("n4").metric("kvorum_repair_keys_total")).filter(|it| *it >= held)
    });
    assert_eq!(fetched, held);

    cluster.run("n1", &["layout", "rate", "8MiB"]);
    let leave = cluster.run("n1", &["layout", "plan", "leave", "n2"]);
    assert!(leave.contains("rebalancing takes about ") && leave.contains("8MiB/s"), "{leave}");
    for (replication, warning) in [
        ("1", "losing a disk loses data"),
        ("dc1=3,rome=1", "data centre rome is configured to have replicas"),
    ] {
        let plan = cluster.run("n1", &["layout", "plan", "replicate", replication, "--force"]);
        assert!(plan.contains(warning), "{plan}");
    }
    assert!(leave.contains("48 replicas to move") && leave.contains("from n2 to"), "{leave}");
    cluster.run("n3", &["node", "leave", "n2"]);
    cluster.wait_until_rebalanced("n1", 3);
    // The total is right at once, although the members' reports still count the old replicas.
    let status = wait_for("n1 shows background verification", || {
        Some(cluster.run("n1", &["status"])).filter(|status| status.contains("verification: "))
    });
    assert!(status.contains(" of 192 replicas due"), "{status}");
    for node in ["n1", "n2", "n3", "n4"] {
        wait_for(&format!("{node} knows that n2 has left"), || {
            cluster.states(node)?.contains(&("n2".to_owned(), "left".to_owned())).then_some(())
        });
    }
    // The decommissioned node still serves requests, by forwarding them.
    assert_eq!(cluster.run("n2", &["get", "key-7"]), "value-7\n");
    cluster.node_mut("n2").kill();
    cluster.assert_filled("n1", 500);
    for (change, code) in [
        (&["node", "leave", "n9"][..], 1),
        (&["node", "leave", "n1"], 4),
        (&["node", "set", "n1", "--dc", "a=b"], 4),
        (&["node", "set", "n1"], 2),
        (&["node", "replace", "n1", "n3"], 4),
        (&["layout", "replicate", "rome=3"], 4),
    ] {
        let refused = cluster.kvctl("n1", change);
        assert_eq!(refused.status.code(), Some(code), "{refused:?}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_topology_long_poll_returns_on_a_change_or_shutdown() {
    let mut cluster = Cluster::bootstrap(1, &["--partitions", "16"], &[]);
    let address = format!("http://{}", cluster.node("n1").client);
    let ask = |after: &str| {
        let (address, mut request) = (address.clone(), tonic::Request::new(v1::TopologyRequest {}));
        request.metadata_mut().insert(AFTER_EPOCH_HEADER, after.parse().unwrap());
        let channel = tonic::transport::Channel::from_shared(address).unwrap();
        let call = async move {
            AdminClient::new(channel.connect().await.unwrap()).topology(request).await
        };
        std::thread::spawn(|| block_on(call).map(tonic::Response::into_inner))
    };
    assert_eq!(ask("soon").join().unwrap().unwrap_err().code(), tonic::Code::InvalidArgument);
    let first = ask("0").join().unwrap().unwrap();
    let (next, never) = (ask(&first.epoch.to_string()), ask(&u64::MAX.to_string()));
    cluster.join(&[]);
    let mut last = next.join().unwrap().unwrap();
    assert_eq!((first.nodes.len(), last.nodes.len()), (1, 2));
    while last.rows.iter().any(|row| row.nodes.len() < 2) {
        let next = ask(&last.epoch.to_string()).join().unwrap().unwrap();
        assert!(next.epoch > last.epoch, "each change of the replica sets must raise the epoch");
        last = next;
    }
    assert!(!never.is_finished());
    cluster.node_mut("n1").process().signal(Signal::TERM);
    assert!(never.join().unwrap().unwrap().epoch > first.epoch);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_dead_node_is_replaced_by_an_empty_one() {
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "16"], &[]);
    cluster.fill(300);
    cluster.node_mut("n3").kill();
    cluster.join(&["--join", "manual"]);
    wait_for("n3 is down", || {
        cluster.states("n1")?.contains(&("n3".to_owned(), "down".to_owned())).then_some(())
    });
    wait_for("n4 is up", || {
        cluster.states("n1")?.contains(&("n4".to_owned(), "up".to_owned())).then_some(())
    });
    let refused = cluster.kvctl("n1", &["node", "leave", "n3"]);
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    let refused = cluster.kvctl("n1", &["node", "replace", "n3", "n4"]);
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    cluster.run("n1", &["node", "replace", "n3", "n4", "--lost"]);
    cluster.wait_until_rebalanced("n1", 3);
    cluster.assert_filled("n4", 300);
    let layout = cluster.layout("n1").unwrap();
    let names = layout["nodes"].as_array().unwrap().iter().map(|node| &node["name"]);
    assert_eq!(names.collect::<Vec<_>>(), ["n1", "n2", "n4"]);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;

    const VERIFY: &str = "verify -o json --duration 30m";

    fn assert_nothing_is_lost_or_stale(mut verify: Process) {
        verify.signal(Signal::INT);
        let json = verify.json();
        assert_eq!(verify.wait().code(), Some(0), "{json}");
    }

    /// Scales from three nodes to six and back, at half the throughput of three. One joining node
    /// is killed twice; other nodes are killed, paused and partitioned.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn scaling_under_load_and_faults_loses_no_write() {
        let network = Network::new();
        let mut cluster = Cluster::behind(&network, 3, &["--transfer-rate", "2MiB"]);
        cluster.fill(5000);
        assert!(cluster.kvbench("load --records 1000 --value-size 100").wait().success());
        let run = "run --workload a --records 1000 --value-size 100 --clients 16";
        let report = cluster.path("report.json");
        let most = format!("{run} --duration 2s --report {}", report.display());
        assert!(cluster.kvbench(&most).wait().success());
        let report: Value = serde_json::from_slice(&std::fs::read(report).unwrap()).unwrap();
        let rate = report["throughput"].as_f64().unwrap() / 2.0;
        let load = cluster.kvbench(&format!("{run} --duration 30m --rate {rate:.0}"));
        let verify = cluster.kvbench(VERIFY);
        for _ in 0..3 {
            cluster.join(&["--transfer-rate", "2MiB"]);
        }
        for _ in 0..2 {
            std::thread::sleep(std::time::Duration::from_secs(2));
            cluster.node_mut("n4").kill();
            cluster.node_mut("n4").restart();
        }
        cluster.node_mut("n2").process().signal(Signal::STOP);
        std::thread::sleep(std::time::Duration::from_secs(3));
        cluster.node_mut("n2").process().signal(Signal::CONT);
        network.cut(&["n5"], &["n1", "n2", "n3", "n4", "n6"]);
        std::thread::sleep(std::time::Duration::from_secs(5));
        network.heal();
        cluster.wait_until_rebalanced("n1", 6);
        cluster.run("n1", &["node", "leave", "n4", "n5", "n6"]);
        std::thread::sleep(std::time::Duration::from_secs(1));
        cluster.node_mut("n3").kill();
        cluster.node_mut("n3").restart();
        cluster.wait_until_rebalanced("n1", 3);
        assert!(load.ended().is_none(), "the load must still be running");
        drop(load);
        assert_nothing_is_lost_or_stale(verify);
        cluster.assert_filled("n1", 5000);
    }

    /// The joining node is killed twice while it streams, and is then replaced. The node that
    /// handles the replacement is killed too. Another node takes over the replicas, and the first
    /// deletes its partial data.
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_joining_node_that_dies_can_be_replaced() {
        let mut cluster = Cluster::bootstrap(3, &["--partitions", "16"], &[]);
        cluster.fill(5000);
        let verify = cluster.kvbench(VERIFY);
        cluster.join(&["--join", "manual", "--transfer-rate", "2KiB"]);
        wait_for("n4 is added", || {
            cluster.kvctl("n1", &["node", "add", "n4"]).status.success().then_some(())
        });
        let mut received = 0.0_f64;
        for is_last in [false, true] {
            let fetched = || cluster.node("n4").metric("kvorum_repair_keys_total");
            wait_for("n4 has received keys", || (fetched() > 0.0).then_some(()));
            received = received.max(fetched());
            cluster.node_mut("n4").kill();
            if !is_last {
                cluster.node_mut("n4").restart();
            }
        }
        assert_ne!(cluster.layout("n1").unwrap()["moves"], Value::Array(Vec::new()));
        cluster.join(&["--join", "manual"]);
        wait_for("n4 is down, and n5 is up", || {
            let states = cluster.states("n1")?;
            let is = |name: &str, state: &str| states.contains(&(name.into(), state.into()));
            (is("n4", "down") && is("n5", "up")).then_some(())
        });
        cluster.run("n1", &["node", "replace", "n4", "n5", "--lost"]);
        cluster.node_mut("n1").kill();
        cluster.node_mut("n1").restart();
        cluster.wait_until_rebalanced("n2", 4);
        assert_nothing_is_lost_or_stale(verify);
        cluster.assert_filled("n5", 5000);

        // Each deletion is an engine operation, as is the record of the store's opening.
        cluster.node_mut("n4").restart();
        let erased = || cluster.node("n4").metric("kvorum_lsm_operations_total");
        wait_for("n4 deletes its partial data", || (erased() > received).then_some(()));
        cluster.assert_filled("n4", 5000);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn two_of_five_nodes_recover_from_simultaneous_disk_loss() {
        let mut cluster = Cluster::start(5, &[]);
        cluster.fill(1000);
        for name in ["n4", "n5"] {
            cluster.node_mut(name).kill();
            std::fs::remove_dir_all(cluster.node(name).data()).unwrap();
        }
        for name in ["n4", "n5"] {
            cluster.node_mut(name).restart();
        }
        cluster.wait_until_up(5);
        wait_for("no node is recovering", || {
            let status = cluster.run("n1", &["-o", "json", "status"]);
            let status: Value = serde_json::from_str(&status).unwrap();
            let members = status["members"].as_array().unwrap().clone();
            members.iter().all(|member| member["in_doubt"] == false).then_some(())
        });
        cluster.assert_filled("n4", 1000);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_data_centre_is_added_and_decommissioned() {
        let mut cluster = Cluster::start(3, &["--dc", "paris"]);
        cluster.fill(500);
        cluster.run("n1", &["layout", "replicate", "paris=3,rome=2"]);
        for _ in 0..2 {
            cluster.join(&["--dc", "rome"]);
        }
        cluster.wait_until_rebalanced("n1", 5);
        cluster.assert_filled("n5", 500);
        cluster.run("n4", &["put", "here", "v", "-w", "each_quorum"]);
        cluster.run("n4", &["del", "here"]);
        cluster.run("n1", &["node", "leave", "n4", "n5"]);
        cluster.wait_until_rebalanced("n1", 3);
        cluster.assert_filled("n1", 500);
    }
}
