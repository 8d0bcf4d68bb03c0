//! Leaders are even, and nothing is sent to more nodes than need it.

use crate::harness::{Cluster, Network, Port, REDIS, wait_for};
use crate::placement::{assert_refused, json, run};
use crate::redis::harness::{Raw, Value};

fn leads(cluster: &Cluster) -> Vec<u64> {
    let layout = json(cluster, "layout show");
    let nodes = layout["workload"].as_array().unwrap();
    nodes.iter().map(|node| node["leads"].as_u64().unwrap()).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_cluster_that_grows_from_one_node_gets_the_leaders_that_its_plan_has_shown() {
    let mut cluster = Cluster::bootstrap(1, &["--partitions", "8"], &[]);
    cluster.join(&["--join", "manual"]);
    cluster.wait_until_up(2);
    let plan = run(&cluster, "layout plan add n2");
    assert!(plan.contains("leads 100.0% of the requests now (n1), and then 50.0%"), "{plan}");
    run(&cluster, "node add n2 --wait");
    assert_eq!(leads(&cluster), [4, 4]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_named_centre_leads_and_writes_get_past_a_dead_relay() {
    let near = ["--dc", "near"];
    let far = ["--dc", "far"];
    let first = ["--partitions", "4", "--replication", "near=1,far=3"];
    let mut cluster = Cluster::of(&[&near, &far, &far, &far], &first, None);
    cluster.wait_until_healthy();
    assert_refused(&cluster, "layout leaders neer", "name one of far, near, or `any`");
    assert!(run(&cluster, "layout leaders near").contains("leaders in near"));
    assert_eq!(leads(&cluster), [4, 0, 0, 0]);

    let value = "x".repeat(8000);
    for placement in ["key", "tag"] {
        run(
            &cluster,
            &format!("keyspace create {placement} --mode strong --placement {placement}"),
        );
    }
    for is_dead in [false, true] {
        if is_dead {
            cluster.node_mut("n2").kill();
        }
        for key in 0..4 {
            run(&cluster, &format!("-k key put {key} {value}"));
            run(&cluster, &format!("-k tag put {key} {value}"));
        }
    }
    run(&cluster, "layout leaders any");
    assert_eq!(leads(&cluster), [1, 1, 1, 1]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn messages_stay_on_their_node_until_another_has_a_subscriber() {
    let network = Network::new();
    let flags = [REDIS, ["--shards", "2"], ["--partitions", "4"]].concat();
    let cluster = Cluster::behind(&network, 3, &flags);
    let mut publisher = Raw::connect(&cluster.node("n1").redis);
    assert_eq!(publisher.run("SET created 1"), Value::ok());
    let padding = "unwanted".repeat(1000);
    let script = "redis.call('publish',ARGV[1],ARGV[2])";
    wait_for("the publisher's shard has filters", || {
        let sent = network.capture(|| drop(publisher.call(&["PUBLISH", "nobody", &padding])));
        Some(()).filter(|()| !sent.contains(Port::Peer, "unwanted"))
    });
    for round in 0..12 {
        publisher.call(&["EVAL", script, "0", "nobody", &padding]);
        let channel = format!("room{round:04}");
        let mut subscriber = Raw::connect(&cluster.nodes[round % 3].redis);
        match round % 2 {
            0 => subscriber.run(&format!("SUBSCRIBE {channel}")),
            _ => subscriber.run(&format!("PSUBSCRIBE {channel}*")),
        };
        let replies = publisher.pipeline(&[
            "PUBLISH nobody 0".to_owned(),
            format!("PUBLISH {channel} 1"),
            format!("EVAL {script} 0 {channel} 2"),
            format!("PUBLISH {channel} 3"),
        ]);
        assert_eq!(replies[..2], [Value::Integer(0), Value::Integer(1)]);
        for expected in ["1", "2", "3"] {
            assert_eq!(subscriber.read().items().last(), Some(&Value::bulk(expected)));
        }
    }
}
