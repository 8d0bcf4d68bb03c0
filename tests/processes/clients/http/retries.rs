//! Repeated writes, late writes, and nodes that stop.

use rustix::process::Signal;

use super::{Connection, create_keyspace};
use crate::clients::SMALL;
use crate::harness::{Cluster, wait_for};

fn new_id(http: &mut Connection) -> String {
    format!("idempotency-key: {}", http.ask("POST id", &[], "").expect(200).body.escape_ascii())
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_repeated_put_does_not_undo_a_later_one_in_any_mode() {
    let cluster = Cluster::start(3, &SMALL);
    cluster.wait_until_healthy();
    for mode in ["strong", "causal", "lww"] {
        create_keyspace(&cluster, &format!("{mode} --mode {mode}"));
        let put = format!("PUT kv/{mode}/k");
        let mut http = Connection::to(cluster.node("n1"));
        // A load balancer sends the two requests to different nodes.
        let id = new_id(&mut Connection::to(cluster.node("n2")));
        http.ask(&put, &[&id], "first").expect(204);
        http.ask(&format!("DELETE kv/{mode}/k"), &[], "").expect(204);
        // With another body, it is another write.
        http.ask(&put, &[&id], "second").expect(204);
        for node in &cluster.nodes {
            Connection::to(node).ask(&put, &[&id], "first").expect(204);
        }
        assert_eq!(http.get(&format!("kv/{mode}/k")).body, "second");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_increment_with_an_id_counts_once_through_kills_and_truncations() {
    let mut cluster = Cluster::start(3, &SMALL);
    for placement in ["key", "single"] {
        create_keyspace(&cluster, &format!("{placement} --mode strong --placement {placement}"));
        let increment = format!("POST incr/{placement}/n");
        let mut id = String::new();
        for victim in 0..3 {
            let mut first = Connection::to(&cluster.nodes[victim]);
            id = new_id(&mut first);
            first.send(&increment, &[&id], "");
            cluster.nodes[victim].kill();
            for other in [1, 2] {
                let mut http = Connection::to(&cluster.nodes[(victim + other) % 3]);
                let sum = wait_for("the sum", || {
                    http.ask(&increment, &[&id], "").json()["value"].as_u64()
                });
                assert_eq!(sum, victim as u64 + 1);
            }
            cluster.nodes[victim].restart();
            cluster.wait_until_up(3);
        }
        cluster.run("n1", &["keyspace", "truncate", placement, "--yes"]);
        let mut http = Connection::to(cluster.node("n1"));
        assert_eq!(http.ask(&increment, &[&id], "").expect(504).json()["outcome"], "indeterminate");
        let id = new_id(&mut http);
        assert_eq!(http.ask(&increment, &[&id], "").expect(200).json()["value"], 1);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_write_does_not_start_if_its_client_gave_up_during_a_pause() {
    let mut cluster = Cluster::start(1, &SMALL);
    let [mut waiting, mut leaving] = [(); 2].map(|()| Connection::to(cluster.node("n1")));
    waiting.get("kv/default/k").expect(404);
    leaving.get("kv/default/k").expect(404);
    cluster.node_mut("n1").process().signal(Signal::STOP);
    waiting.send("PUT kv/default/k?timeout=500ms", &[], "expired");
    leaving.send("PUT kv/default/k", &[], "abandoned");
    drop(leaving);
    // The pause itself is the fault, and must outlast the timeout.
    std::thread::sleep(std::time::Duration::from_secs(1));
    cluster.node_mut("n1").process().signal(Signal::CONT);
    assert_eq!(waiting.receive_head().expect(503).headers["kvorum-outcome"], "rejected");
    cluster.run("n1", &["put", "later", "v"]);
    Connection::to(cluster.node("n1")).get("kv/default/k").expect(404);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stopping_node_ends_its_watches_and_waits_for_no_idle_connection() {
    let mut cluster = Cluster::start(1, &SMALL);
    create_keyspace(&cluster, "log --mode strong --placement single");
    let [mut idle, mut watch] = [(); 2].map(|()| Connection::to(cluster.node("n1")));
    idle.get("kv/log/k").expect(404);
    watch.send("GET watch/log", &[], "");
    let head = watch.receive_head().expect(200);
    cluster.node_mut("n1").stop();
    assert_eq!(watch.receive_body(head).events()[0]["code"], "unavailable");
    assert!(!cluster.node("n1").log().contains("did not close"));
}
