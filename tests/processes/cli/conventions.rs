//! The programs behave as operators expect from other tools: signals, endpoints and JSON output.

use rustix::process::Signal;
use serde_json::{Deserializer, Value};

use crate::harness::{Cluster, assert_success, kvctl, wait_for};

const ALONE: [&str; 4] = ["--partitions", "16", "--replication", "1"];

#[test]
fn a_node_keeps_serving_after_sighup_and_is_reached_by_url() {
    let mut cluster = Cluster::start(1, &ALONE);
    cluster.node_mut("n1").process().signal(Signal::HUP);
    wait_for("the signal is logged", || cluster.node("n1").log().contains("SIGHUP").then_some(()));
    let url = format!("http://{}/", cluster.node("n1").client);
    assert_success(&kvctl(&url, &["put", "k", "v"], b""), url);
}

#[test]
fn every_command_prints_json_on_request() {
    let cluster = Cluster::start(1, &ALONE);
    let file = cluster.path("pairs.tsv").display().to_string();
    let commands = "put k v;put l v;get k;get k l;scan;scan --keys-only;count;export FILE;\
        import FILE;del l;del --prefix z --yes;keyspace create x;keyspace list;\
        keyspace list --names;keyspace show x;keyspace alter x --ttl 1m;keyspace drop x --yes;\
        cluster show;layout show --watch;layout plan replicate 2;layout rate auto;\
        layout replicate 1;node set n1 --weight 2;status;health;version;ring;ring k;trace k;why k;\
        node list;token list;events;top;hotkeys;bigkeys;clients;disk;\
        hints;repair;repair --rate auto;verify;compact;completions bash";
    for command in commands.split(';') {
        let words = command.split(' ').map(|word| if word == "FILE" { &file } else { word });
        let output = cluster.run("n1", &words.chain(["-o", "json"]).collect::<Vec<_>>());
        let values: Result<Vec<Value>, _> = Deserializer::from_str(&output).into_iter().collect();
        assert!(values.is_ok_and(|values| !values.is_empty()), "{command}: {output}");
    }
}
