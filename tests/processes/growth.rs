//! Nodes come and go while clients work: real processes, that are killed and paused in the middle
//! of it.

use kvorum_wire::v1::admin_client::AdminClient;
use kvorum_wire::{AFTER_EPOCH_HEADER, v1};
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Network, Process, binary, block_on, kvctl, wait_for};

impl Cluster {
    fn layout(&self, node: &str) -> Option<Value> {
        let output = self.kvctl(node, &["-o", "json", "layout", "show"]);
        output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap())
    }

    /// Waits until every partition is where it is wanted, as a node sees it, and so many hold some.
    fn wait_until_moved(&self, node: &str, holders: usize) {
        let (mut left, mut is_done) = (usize::MAX, false);
        while !is_done {
            // However long all of it takes, something is done all the time.
            (left, is_done) = wait_for(&format!("{holders} nodes hold the data"), || {
                let layout = self.layout(node)?;
                let held = |it: &&Value| it["partitions"].as_u64().unwrap() > 0;
                let nodes = layout["nodes"].as_array().unwrap().iter().filter(held).count();
                let now = layout["moves"].as_array().unwrap().len();
                let is_done = now == 0 && nodes == holders;
                (is_done || now > 0 && now < left).then_some((now, is_done))
            });
        }
    }

    /// So many pairs.
    fn fill(&self, pairs: usize) {
        let text: String = (0..pairs).map(|n| format!("key-{n}\tvalue-{n}\n")).collect();
        let output = kvctl(&self.node("n1").client, &["import", "-"], text.as_bytes());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn assert_filled(&self, node: &str, pairs: usize) {
        let text = self.run(node, &["export", "-r", "all"]);
        let mut found: Vec<&str> = text.lines().filter(|it| it.starts_with("key-")).collect();
        found.sort_unstable();
        let mut expected: Vec<String> = (0..pairs).map(|n| format!("key-{n}\tvalue-{n}")).collect();
        expected.sort_unstable();
        assert!(found == expected, "{} of {pairs} pairs", found.len());
    }
}

#[test]
fn a_new_node_takes_its_share_and_one_that_leaves_hands_it_on() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.fill(500);
    let plan = cluster.run("n1", &["layout", "plan", "set", "n1", "--weight", "1"]);
    assert!(plan.contains("nothing moves"), "{plan}");
    cluster.join(&[]);
    cluster.wait_until_moved("n1", 4);
    let layout = cluster.layout("n4").unwrap();
    let shares = layout["nodes"].as_array().unwrap().iter().map(|node| &node["partitions"]);
    assert!(shares.clone().all(|share| *share == 192), "{layout}");
    cluster.assert_filled("n4", 500);

    let leave = cluster.run("n1", &["layout", "plan", "leave", "n2"]);
    assert!(leave.contains("192 replicas to move") && leave.contains("from n2 to"), "{leave}");
    cluster.run("n3", &["node", "leave", "n2"]);
    cluster.wait_until_moved("n1", 3);
    let states = || cluster.states("n1").unwrap();
    assert!(states().contains(&("n2".to_owned(), "left".to_owned())), "{:?}", states());
    // It still answers, by handing requests on.
    assert_eq!(cluster.run("n2", &["get", "key-7"]), "value-7\n");
    cluster.node_mut("n2").kill();
    cluster.assert_filled("n1", 500);
    for (change, code) in [
        (&["node", "leave", "n9"][..], 1),
        (&["node", "leave", "n1"], 4),
        (&["node", "set", "n1", "--dc", "a=b"], 4),
        (&["layout", "replicate", "rome=3"], 4),
    ] {
        let refused = cluster.kvctl("n1", change);
        assert_eq!(refused.status.code(), Some(code), "{refused:?}");
    }
}

#[test]
fn who_asks_for_the_next_topology_is_answered_when_there_is_one_or_the_node_stops() {
    let mut cluster = Cluster::found(1, &["--partitions", "16"], &[]);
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
        assert!(next.epoch > last.epoch, "each change of the holders has an epoch");
        last = next;
    }
    assert!(!never.is_finished());
    cluster.node_mut("n1").process().signal(Signal::TERM);
    assert!(never.join().unwrap().unwrap().epoch > first.epoch);
}

#[test]
fn a_dead_node_is_replaced_by_an_empty_one() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.fill(300);
    cluster.node_mut("n3").kill();
    cluster.join(&["--join", "manual"]);
    wait_for("n3 is down", || {
        cluster.states("n1")?.contains(&("n3".to_owned(), "down".to_owned())).then_some(())
    });
    let refused = cluster.kvctl("n1", &["node", "leave", "n3"]);
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    cluster.run("n1", &["node", "replace", "n3", "n4"]);
    cluster.wait_until_moved("n1", 3);
    cluster.assert_filled("n4", 300);
    let layout = cluster.layout("n1").unwrap();
    let names = layout["nodes"].as_array().unwrap().iter().map(|node| &node["name"]);
    assert_eq!(names.collect::<Vec<_>>(), ["n1", "n2", "n4"]);
}

/// Tests that take long: `cargo test` leaves them out, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    /// Three nodes become six and three again. Whoever comes is killed twice on its way; others are
    /// killed, paused and cut off.
    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn nodes_come_and_go_under_load_and_no_write_is_lost_whoever_is_killed() {
        let network = Network::new();
        let mut cluster = Cluster::behind(&network, 3, &["--transfer-rate", "2MiB"]);
        cluster.fill(5000);
        let endpoints: Vec<&str> = cluster.nodes.iter().map(|node| &*node.client).collect();
        let mut command = binary("kvbench");
        command.args(["verify", "-o", "json", "--timeout", "5s", "--duration", "45s"]);
        command.args(["-e", &endpoints.join(",")]);
        let mut verify = Process::start("kvbench", command);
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
        cluster.wait_until_moved("n1", 6);
        cluster.run("n1", &["node", "leave", "n4", "n5", "n6"]);
        std::thread::sleep(std::time::Duration::from_secs(1));
        cluster.node_mut("n3").kill();
        cluster.node_mut("n3").restart();
        cluster.wait_until_moved("n1", 3);
        let mut json = String::new();
        while !json.ends_with("}\n") {
            json += &(verify.line("") + "\n");
        }
        assert_eq!(verify.wait().code(), Some(0), "{json}");
        cluster.assert_filled("n1", 5000);
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn of_five_nodes_two_lose_their_disks_at_once_and_nothing_is_lost() {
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
        wait_for("nobody is in doubt", || {
            let status = cluster.run("n1", &["-o", "json", "status"]);
            let status: Value = serde_json::from_str(&status).unwrap();
            let members = status["members"].as_array().unwrap().clone();
            members.iter().all(|member| member["in_doubt"] == false).then_some(())
        });
        cluster.assert_filled("n4", 1000);
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_data_centre_is_added_and_taken_away_again() {
        let mut cluster = Cluster::start(3, &["--dc", "paris"]);
        cluster.fill(500);
        cluster.run("n1", &["layout", "replicate", "paris=3,rome=2"]);
        for _ in 0..2 {
            cluster.join(&["--dc", "rome"]);
        }
        cluster.wait_until_moved("n1", 5);
        cluster.assert_filled("n5", 500);
        cluster.run("n4", &["put", "here", "v", "-w", "each_quorum"]);
        cluster.run("n4", &["del", "here"]);
        cluster.run("n1", &["node", "leave", "n4", "n5"]);
        cluster.wait_until_moved("n1", 3);
        cluster.assert_filled("n1", 500);
    }
}
