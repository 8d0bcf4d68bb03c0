//! Stock Redis clients work through all nodes while nodes are killed, paused and cut off. Their
//! histories are linearizable, and a client whose own node survives a crash sees no error.

mod load;
mod locks;
mod model;

use rustix::process::Signal;

use super::harness::{start, start_keyed, stock};
use crate::harness::{Cluster, block_on, client};
use load::{Load, Target, Workload};

/// The replicas of `key`. The first one is the preferred leader.
fn replicas(cluster: &Cluster, key: &str) -> Vec<String> {
    let ring = block_on(async { client(cluster, &["n1"]).ring(Some(key.as_bytes())).await });
    ring.unwrap().place.unwrap().replicas
}

fn targets(cluster: &Cluster, nodes: &[impl AsRef<str>]) -> Vec<Target> {
    nodes.iter().map(|node| Target::new(cluster.node(node.as_ref()), 0)).collect()
}

/// Two databases stand in for nodes that each serve a copy of their own.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_check_rejects_the_histories_of_a_split_brain() {
    let cluster = start_keyed(1, &[]);
    for (workload, first) in [(Workload::Counter, 0), (Workload::Mixed, 2)] {
        let targets = [first, first + 1].map(|database| Target::new(cluster.node("n1"), database));
        let load = Load::start(workload, &targets, 4);
        load.wait_for_progress("the clients use two databases");
        let error = load.stop().check().unwrap_err();
        assert!(error.contains("is not linearizable"), "{workload:?}: {error}");
    }
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn no_increment_is_lost_or_doubled_when_a_node_is_killed() {
        let mut cluster = start(3, &[]);
        let nodes = replicas(&cluster, Workload::Counter.keys()[0]);
        // An increment that is in flight on the killed node may or may not count, and could hide a
        // doubled one. So in the later rounds that node has no clients, and the count is exact.
        let survivors = [nodes[0].clone(), nodes[2].clone()];
        let rounds = [(0, &nodes[..]), (0, &nodes[1..]), (1, &survivors[..])];
        for (victim, entries) in rounds {
            let victim = &nodes[victim];
            let load = Load::start(Workload::Counter, &targets(&cluster, entries), 50);
            load.wait_for_progress("all nodes run");
            cluster.node_mut(victim).kill();
            load.wait_for_progress(&format!("{victim} is killed"));
            cluster.node_mut(victim).restart();
            load.wait_for_progress(&format!("{victim} has restarted"));

            let history = load.stop();
            assert_eq!(history.check(), Ok(()));
            assert_eq!(history.errors_except_at(victim), [""; 0]);

            // The next kill follows a flush closely, which has replaced the database's storage.
            cluster.wait_until_up(3);
            redis::cmd("FLUSHDB").exec(&mut stock(&cluster.node(victim).redis)).unwrap();
        }
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn histories_are_linearizable_while_nodes_are_killed_and_paused() {
        let mut cluster = start_keyed(3, &[]);
        let nodes = replicas(&cluster, Workload::Mixed.keys()[0]);
        let load = Load::start(Workload::Mixed, &targets(&cluster, &nodes), 12);
        load.wait_for_progress("all nodes run");
        // The first fault hits the leader of a key, and the second one its successor.
        for (paused, killed) in [(&nodes[0], &nodes[1]), (&nodes[2], &nodes[0])] {
            // Some clients send their next command only when the others have moved on, so that the
            // node finds it on resuming, when its state is stale.
            load.hold_back_some_clients_of(paused);
            cluster.node_mut(paused).process().signal(Signal::STOP);
            load.wait_for_progress(&format!("{paused} is paused"));
            load.release_clients();
            cluster.node_mut(paused).process().signal(Signal::CONT);
            load.wait_for_progress(&format!("{paused} has resumed"));

            cluster.node_mut(killed).kill();
            load.wait_for_progress(&format!("{killed} is killed"));
            cluster.node_mut(killed).restart();
            cluster.wait_until_up(3);
            load.wait_for_progress(&format!("{killed} has restarted"));
        }
        let history = load.stop();
        assert_eq!(history.check(), Ok(()));
        history.assert_every_command_had_every_result();
    }
}
