//! Clients increment one key and contend for one lock through all nodes, while nodes fail and the
//! cluster changes. Each increment counts once, and the lock has one holder at a time.

mod load;
mod outcomes;

use rustix::process::Signal;

use crate::harness::{Cluster, block_on, client};
use load::{COUNTER, KEYSPACE, Load};

const FLAGS: [&str; 2] = ["--partitions", "16"];

fn start_load(cluster: &Cluster) -> Load {
    cluster.run("n1", &["keyspace", "create", KEYSPACE, "--mode", "strong"]);
    let load = Load::start(cluster, &["n1", "n2", "n3"]);
    load.wait_for_progress("there is no fault");
    load
}

/// The counter's replicas as `node` sees them. The first one is the preferred leader.
fn replicas(cluster: &Cluster, node: &str) -> Vec<String> {
    let ring = block_on(async { client(cluster, &[node]).ring(Some(COUNTER.as_bytes())).await });
    ring.unwrap().place.unwrap().replicas
}

fn kill(cluster: &mut Cluster, load: &Load, node: &str) {
    cluster.node_mut(node).kill();
    load.wait_for_progress(&format!("{node} is killed"));
    cluster.node_mut(node).restart();
    load.wait_for_progress(&format!("{node} has restarted"));
}

fn pause(cluster: &mut Cluster, load: &Load, node: &str) {
    cluster.node_mut(node).process().signal(Signal::STOP);
    load.wait_for_progress(&format!("{node} is paused"));
    cluster.node_mut(node).process().signal(Signal::CONT);
    load.wait_for_progress(&format!("{node} has resumed"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_update_that_a_paused_leader_holds_runs_once_also_after_a_truncation() {
    let mut cluster = Cluster::start(3, &FLAGS);
    cluster.run("n1", &["keyspace", "create", KEYSPACE, "--mode", "strong"]);
    let leader = replicas(&cluster, "n1").remove(0);
    block_on(async {
        let client = client(&cluster, &["n1", "n2", "n3"]).in_keyspace(KEYSPACE);
        let increment = async || client.increment(COUNTER, 1).await.unwrap().value;
        for round in 0..2 {
            if round == 1 {
                // The anchors of the open sessions are stale now.
                client.truncate_keyspaces([KEYSPACE]).await.unwrap();
            }
            // The key has more updates than receipts.
            for count in 1..=40 {
                assert_eq!(increment().await, count);
            }
        }
        cluster.node_mut(&leader).process().signal(Signal::STOP);
        assert_eq!(increment().await, 41);
        cluster.node_mut(&leader).process().signal(Signal::CONT);
        assert_eq!(increment().await, 42);
    });
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_counter_and_a_lock_survive_a_killed_and_a_paused_leader() {
        let mut cluster = Cluster::start(3, &FLAGS);
        let load = start_load(&cluster);
        let replicas = replicas(&cluster, "n1");
        kill(&mut cluster, &load, &replicas[0]);
        // The second replica has taken over.
        pause(&mut cluster, &load, &replicas[1]);
        load.stop_and_check();
    }
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;
    use crate::harness::{Network, Node};

    fn cut(network: &Network, load: &Load, node: &str, others: &[&str]) {
        network.cut(&[node], others);
        load.wait_for_progress(&format!("{node} is cut off from {others:?}"));
        network.heal();
        load.wait_for_progress(&format!("{node} is connected again"));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_counter_and_a_lock_survive_faults_and_membership_changes() {
        let network = Network::new();
        let mut cluster = Cluster::behind(&network, 3, &FLAGS);
        let load = start_load(&cluster);

        // Each fault visits every node, so it hits the leaders of both keys.
        let first = replicas(&cluster, "n1");
        let mut members: Vec<&str> = first.iter().map(String::as_str).collect();
        members.iter().for_each(|node| kill(&mut cluster, &load, node));
        members.iter().for_each(|node| pause(&mut cluster, &load, node));
        for index in 0..3 {
            let others = [members[(index + 1) % 3], members[(index + 2) % 3]];
            cut(&network, &load, members[index], &others[..1]);
            cut(&network, &load, members[index], &others);
        }

        cluster.nodes.iter_mut().for_each(Node::kill);
        cluster.nodes.iter_mut().for_each(Node::launch);
        cluster.nodes.iter_mut().for_each(Node::wait_until_ready);
        load.wait_for_progress("all nodes have restarted");
        cluster.wait_until_up(3);

        for node in ["n4", "n5"] {
            cluster.join(&FLAGS);
            members.push(node);
            load.connect(&cluster, &members);
            load.wait_for_progress(&format!("{node} is joining"));
        }
        cluster.wait_until_rebalanced(members[0], 5);

        let leaving = replicas(&cluster, "n4").remove(0);
        members.retain(|member| *member != leaving);
        cluster.run(members[0], &["node", "leave", &leaving, "--wait"]);
        load.wait_for_progress(&format!("{leaving} has left"));

        let lost = replicas(&cluster, members[0]).remove(0);
        members.retain(|member| *member != lost);
        cluster.node_mut(&lost).kill();
        load.wait_for_progress(&format!("{lost} is lost"));
        crate::harness::wait_for(&format!("{lost} is down"), || {
            cluster.states(members[0])?.contains(&(lost.clone(), "down".into())).then_some(())
        });
        cluster.run(members[0], &["node", "remove", "--lost", &lost, "--wait"]);
        load.connect(&cluster, &members);
        load.wait_for_progress(&format!("{lost} is removed"));

        // The counter now depends on the replicas that received it by a move.
        members.iter().for_each(|node| kill(&mut cluster, &load, node));
        load.stop_and_check();
    }
}
