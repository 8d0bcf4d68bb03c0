use kvorum_wire::v1;
use serde_json::json;

use crate::{BigKeys, Clients, DiskUsage, HotKeys, Stats, samples};

#[test]
fn statistics_name_their_units_and_the_silent_members() {
    let stats = json!(Stats::from(samples::stats()));
    assert_eq!(json!([stats["seen_by"], stats["silent"]]), json!(["n1", ["n2"]]));
    assert_eq!(json!([stats["at"], stats["step_ms"]]), json!([1000, 5000]));
    assert_eq!(stats["total"]["reads_per_second"], 1.5);
    assert_eq!(stats["total"]["latency"], json!({"p50_us": 6, "p99_us": 7, "max_us": 12}));
    let node = &stats["nodes"][0];
    assert_eq!(json!([node["id"], node["answer"]]), json!(["02", "no_answer"]));
    assert_eq!(node["gauges"]["uptime_ms"], 1000);
    let point = &stats["history"][0];
    assert_eq!(json!([point["age_ms"], point["nodes"]]), json!([10_000, 2]));
    let event = json!({"at": 900, "kind": "down", "subject": "n2", "message": "n2 is down"});
    assert_eq!(stats["events"], json!([event]));
}

#[test]
fn a_binary_key_is_base64_and_a_hidden_one_is_null() {
    let mut hot = HotKeys::from(samples::hot_keys());
    let name = |hot: &HotKeys| {
        let key = json!(hot.keys[0]);
        json!([key["key"], key["key_encoding"]])
    };
    assert_eq!(json!(hot)["window_ms"], 12_000);
    assert_eq!(name(&hot), json!(["/wA=", "base64"]));
    hot.keys[0].key = None;
    assert_eq!(name(&hot), json!([null, null]));
}

#[test]
fn a_big_stream_lists_its_groups() {
    let response = v1::BigKeysResponse {
        answered_by: "n1".into(),
        members: vec![samples::respondent()],
        keys: vec![samples::big_key()],
    };
    let group = json!({
        "name": "billing", "name_encoding": "utf8", "consumers": 5, "pending": 6, "lag": 7,
    });
    let key = json!({
        "keyspace": "db0", "key": "events", "key_encoding": "utf8", "value_type": "stream",
        "length": 1, "bytes": 2, "elements_per_second": 3.5, "bytes_per_second": 4.5,
        "groups": [group],
    });
    let expected = json!({"keys": [key], "silent": ["n2"], "seen_by": "n1"});
    assert_eq!(json!(BigKeys::from(response)), expected);
}

#[test]
fn times_of_clients_and_disks_keep_their_units() {
    let response = v1::ClientsResponse {
        answered_by: "n1".into(),
        members: Vec::new(),
        total: 9,
        connections: vec![samples::connection()],
        slow_commands: vec![samples::slow_command()],
    };
    let clients = json!(Clients::from(response));
    assert_eq!(clients["total"], 9);
    let connection = &clients["connections"][0];
    assert_eq!(json!([connection["age_ms"], connection["waited_ms"]]), json!([1, 6]));
    let slow = &clients["slow_commands"][0];
    assert_eq!(json!([slow["at"], slow["duration_us"]]), json!([7, 15_001]));

    let disk = json!(DiskUsage::from(samples::disk()));
    assert_eq!(disk["history"][0]["age_ms"], 5001);
    assert_eq!(disk["nodes"][0]["keyspaces"]["db0"]["live"], 11);
}
