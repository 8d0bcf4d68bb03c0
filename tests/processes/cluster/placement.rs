//! Operator mistakes that would change where replicas are: wrong data centres and racks, mistyped
//! commands, and nodes that come back after they were removed or decommissioned.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, assert_success, kvctl, wait_for};

const SMALL: [&str; 2] = ["--partitions", "16"];

/// A node's current and target replica counts; `None` if the layout does not list it.
fn replicas(cluster: &Cluster, name: &str) -> Option<(u64, u64)> {
    let layout = cluster.json("n1", &["layout", "show"]);
    let node = layout["nodes"].as_array().unwrap().iter().find(|node| node["name"] == name)?;
    Some((node["partitions"].as_u64().unwrap(), node["wanted"].as_u64().unwrap()))
}

fn wait_until_it_holds(cluster: &Cluster, name: &str, partitions: u64) {
    wait_for(&format!("{name} holds {partitions} partitions"), || {
        (replicas(cluster, name)? == (partitions, partitions)).then_some(())
    });
}

fn wait_for_log(cluster: &Cluster, name: &str, text: &str) {
    wait_for(&format!("{name} logs `{text}`"), || {
        cluster.node(name).log().contains(text).then_some(())
    });
}

/// The output of a command through n1, with wrapped lines joined.
fn shown(cluster: &Cluster, command: &[&str]) -> String {
    cluster.run("n1", command).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Asserts that a change and its plan are rejected for the same reason.
fn assert_rejected(cluster: &Cluster, command: &str, reason: &str) {
    let (_, planned) = command.split_once(' ').unwrap();
    for command in [command.to_owned(), format!("layout plan {planned}")] {
        let output = cluster.kvctl("n1", &command.split(' ').collect::<Vec<_>>());
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(4), "{command}: {message}");
        assert!(message.contains(reason) && message.contains("--force"), "{command}: {message}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_in_an_unknown_data_centre_waits_and_never_acknowledges_a_write_alone() {
    let mut cluster =
        Cluster::bootstrap(2, &["--partitions", "16", "--replication", "2"], &["--dc", "paris"]);
    cluster.run("n1", &["keyspace", "create", "safe", "--min-w", "2"]);
    cluster.join(&[]);
    let reason = "n3 is in data centre dc1, which the cluster does not have";
    wait_for_log(&cluster, "n3", reason);
    wait_for("status explains it", || shown(&cluster, &["status"]).contains(reason).then_some(()));
    let health = cluster.kvctl("n1", &["health"]);
    assert!(String::from_utf8_lossy(&health.stderr).contains(reason), "{health:?}");
    assert_eq!(replicas(&cluster, "n3"), None);

    cluster.run("n1", &["layout", "replicate", "dc1=2,paris=2"]);
    wait_until_it_holds(&cluster, "n3", 16);
    for keyspace in ["default", "safe"] {
        let put = cluster.run("n3", &["-o", "json", "put", "-k", keyspace, "k", "v", "--strict"]);
        let put: Value = serde_json::from_str(&put).unwrap();
        assert_eq!(put["replicas"]["wanted"], 2, "{keyspace}: {put}");
    }
}

#[test]
fn changes_that_lose_replicas_and_their_plans_require_force() {
    let (paris, rome) = (&["--dc", "paris"][..], &["--dc", "rome"][..]);
    let first = ["--partitions", "16", "--replication", "paris=2,rome=1"];
    let cluster = Cluster::of(&[paris, paris, rome], &first, None);
    for (command, reason) in [
        ("layout replicate paris=2,roma=1", "rome would lose all its replicas"),
        ("layout replicate 1", "in paris would drop from 2 to 1"),
        ("node leave n2", "in paris would drop from 2 to 1"),
        ("node set n2 --weight 0", "in paris would drop from 2 to 1"),
        ("node set n3 --dc roma", "no data centre roma"),
    ] {
        assert_rejected(&cluster, command, reason);
    }
    assert_eq!(replicas(&cluster, "n3"), Some((16, 16)));
    cluster.run("n1", &["layout", "plan", "replicate", "paris=2", "--force"]);
    cluster.run("n1", &["layout", "replicate", "paris=2", "--force", "--wait"]);
    assert_eq!(replicas(&cluster, "n3"), Some((0, 0)));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_data_centre_that_strong_keyspaces_cannot_lose_is_named_beforehand() {
    let cluster = Cluster::of(
        &[&["--dc", "paris"], &["--dc", "rome"], &["--dc", "oslo"]],
        &["--partitions", "4", "--replication", "1"],
        None,
    );
    let warns = |command: &str| {
        let output = cluster.kvctl("n1", &Vec::from_iter(command.split(' ')));
        assert_success(&output, command);
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let unwrapped = Vec::from_iter(printed.split_whitespace()).join(" ");
        unwrapped.contains("strong keyspaces and the Redis port stop if data centre paris or rome")
    };
    assert!(!warns("status") && !warns("keyspace create locks --mode strong"));
    for command in [
        "layout plan set n3 --dc rome --force",
        "node set n3 --dc rome --force --wait",
        "layout show",
        "layout show -o json",
        "status",
        "status -o json",
        "keyspace create bank --mode strong",
    ] {
        assert!(warns(command), "{command}");
    }
    assert!(!warns("keyspace create carts --mode causal"));
    let plan = cluster.json("n1", &["layout", "plan", "replicate", "1"]).to_string();
    assert!(plan.contains("These keyspaces stop too: `default`, `carts`."), "{plan}");
    cluster.wait_until_healthy();
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_alone_in_its_rack_is_reported_until_the_suggested_command_moves_it() {
    let (rack, first) = (["--rack", "a"], ["--partitions", "16", "--replication", "2"]);
    let mut cluster = Cluster::bootstrap(3, &first, &rack);
    cluster.join(&[]);
    let fix = "`kvctl node set n4 --rack RACK`";
    for command in [&["layout", "show"][..], &["status"]] {
        wait_for("the rack is reported", || shown(&cluster, command).contains(fix).then_some(()));
    }
    cluster.run("n1", &["node", "set", "n4", "--rack", "a"]);
    assert!(!shown(&cluster, &["status"]).contains(fix));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_transfer_rate_reaches_nodes_that_are_down_or_start_later() {
    let mut cluster = Cluster::bootstrap(2, &SMALL, &[]);
    cluster.node_mut("n2").kill();
    let set = cluster.run("n1", &["-o", "json", "layout", "rate", "3MiB"]);
    assert_eq!(serde_json::from_str::<Value>(&set).unwrap()["bytes_per_second"], 3 << 20);
    cluster.node_mut("n2").restart();
    cluster.join(&["--join", "manual"]);
    cluster.join(&["--join", "manual", "--transfer-rate", "5MiB"]);
    let wait_for_rates = |expected: [u64; 4]| {
        wait_for(&format!("the rates are {expected:?}"), || {
            let repairs = crate::harness::block_on(async {
                crate::harness::client(&cluster, &["n1"]).repair(Default::default()).await
            });
            let rates = repairs.ok()?.nodes.into_iter().map(|it| it.transfer_bytes_per_second);
            rates.eq(expected).then_some(())
        });
    };
    wait_for_rates([3 << 20, 3 << 20, 3 << 20, 5 << 20]);
    cluster.run("n1", &["layout", "rate", "auto"]);
    wait_for_rates([0; 4]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_removed_node_keeps_the_last_copy_and_brings_it_back_when_it_is_added() {
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "16", "--replication", "1"], &[]);
    let pairs: String = (0..300).map(|n| format!("key-{n}\tv\n")).collect();
    assert_success(&kvctl(&cluster.node("n1").client, &["import", "-"], pairs.as_bytes()), 0);
    let count = |cluster: &Cluster| cluster.run("n1", &["count"]).trim().parse::<u32>().unwrap();
    cluster.node_mut("n3").kill();
    wait_for("n3 can be removed", || {
        let remove = ["node", "remove", "--lost", "n3", "--force", "--wait"];
        cluster.kvctl("n1", &remove).status.success().then_some(())
    });
    assert!(count(&cluster) < 300);
    // The shares change meanwhile, so balancing alone would not give n3 its old partitions.
    cluster.run("n1", &["node", "set", "n1", "--weight", "6", "--wait"]);
    for _ in 0..2 {
        cluster.node_mut("n3").restart();
        wait_for_log(&cluster, "n3", "run `kvctl node add n3`");
        // Longer than a node waits before it deletes partitions that it no longer replicates.
        std::thread::sleep(Duration::from_secs(7));
        assert_eq!(replicas(&cluster, "n3"), None);
        cluster.wait_until_healthy();
        cluster.node_mut("n3").kill();
    }
    cluster.node_mut("n3").restart();
    wait_for("n3 can be added", || {
        cluster.kvctl("n1", &["node", "add", "n3", "--wait"]).status.success().then_some(())
    });
    assert_eq!(count(&cluster), 300);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_decommissioned_node_rejoins_after_a_quick_restart_unless_it_is_kept_out() {
    let mut cluster = Cluster::bootstrap(2, &["--partitions", "16", "--replication", "1"], &[]);
    let restart = |cluster: &mut Cluster| {
        let node = cluster.node_mut("n2");
        node.process().signal(Signal::TERM);
        node.process().wait();
        node.restart();
    };
    cluster.run("n1", &["node", "leave", "n2", "--wait"]);
    restart(&mut cluster);
    wait_until_it_holds(&cluster, "n2", 8);

    cluster.run("n1", &["node", "leave", "n2", "--keep-out", "--wait"]);
    restart(&mut cluster);
    wait_for_log(&cluster, "n2", "n2 was decommissioned with --keep-out");
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(replicas(&cluster, "n2").unwrap_or_default(), (0, 0));
    cluster.wait_until_healthy();
    cluster.run("n1", &["node", "add", "n2", "--wait"]);
    assert_eq!(replicas(&cluster, "n2"), Some((8, 8)));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn data_centres_that_are_added_later_can_decide_without_the_first() {
    let mut cluster = Cluster::bootstrap(3, &SMALL, &["--dc", "paris"]);
    cluster.run("n1", &["layout", "replicate", "paris=3,rome=1,oslo=1"]);
    cluster.join(&["--dc", "rome"]);
    cluster.join(&["--dc", "oslo"]);
    wait_for("paris has one voter of three", || {
        let state = cluster.run("n4", &["-o", "json", "cluster", "show"]);
        let state: Value = serde_json::from_str(&state).unwrap();
        let members = state["members"].as_array().unwrap().iter();
        let votes: Vec<bool> = members.map(|member| member["voter"] == true).collect();
        (votes.iter().filter(|is_voter| **is_voter).count() == 3 && votes[3..] == [true; 2])
            .then_some(())
    });
    for name in ["n1", "n2", "n3"] {
        cluster.node_mut(name).kill();
    }
    wait_for("a keyspace can be created", || {
        cluster.kvctl("n4", &["keyspace", "create", "after"]).status.success().then_some(())
    });
}
