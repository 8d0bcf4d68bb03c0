//! `kvctl why` against real processes: a hint for a killed replica is shown with the node that
//! stores it, until it is delivered.

use serde_json::{Value, json};

use crate::harness::{Cluster, wait_for};

/// The output of `why -o json` through a node.
fn why(cluster: &Cluster, node: &str, key: &str) -> Value {
    cluster.json(node, &["why", key])
}

/// The entry for one replica.
fn replica<'a>(why: &'a Value, name: &str) -> &'a Value {
    why["replicas"].as_array().unwrap().iter().find(|replica| replica["name"] == name).unwrap()
}

fn hints(why: &Value) -> Vec<(&str, &Value)> {
    let of = |replica: &Value| replica["hints"].as_array().unwrap().len();
    let replicas = why["replicas"].as_array().unwrap().iter().filter(|replica| of(replica) > 0);
    replicas.map(|replica| (replica["name"].as_str().unwrap(), &replica["hints"])).collect()
}

#[test]
fn why_shows_a_hint_until_it_is_delivered() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    cluster.run("n1", &["put", "k", "before", "-w", "all"]);
    // A replica that is slow to respond gets a hint too.
    let report = wait_for("all members report that they have no hint", || {
        let report = why(&cluster, "n2", "k");
        (hints(&report).is_empty() && report["silent"] == json!([])).then_some(report)
    });
    assert_eq!(report["unasked"], 0);

    cluster.node_mut("n3").kill();
    cluster.run("n1", &["put", "k", "after", "-w", "two"]);
    let report = wait_for("the hint is stored", || {
        Some(why(&cluster, "n2", "k")).filter(|report| !hints(report).is_empty())
    });
    let holders = hints(&report);
    let [("n3", kept)] = holders[..] else { panic!("{report}") };
    let [hint] = &kept.as_array().unwrap()[..] else {
        panic!("expected exactly one hint: {report}")
    };
    let holder = hint["holder"].as_str().unwrap();
    assert!(["n1", "n2"].contains(&holder), "{report}");
    assert_eq!(hint["owed"], false, "the write met W without the hint");
    assert_eq!(
        hint["versions"],
        replica(&report, holder)["versions"],
        "the hint must have the version of the live replicas"
    );
    assert_eq!(hint["versions"][0]["bytes"], 5);
    assert_eq!(report["silent"], json!(["n3"]), "the hints stored on n3 are unknown");
    for node in ["n1", "n2"] {
        let output = cluster.kvctl(node, &["why", "k"]);
        let (shown, note) =
            (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        let row = shown
            .lines()
            .find(|line| line.contains("hint on"))
            .unwrap_or_else(|| panic!("{shown}"));
        assert!(
            row.starts_with("n3 ") && row.contains(&format!("hint on {holder}: value ")),
            "{shown}"
        );
        assert!(
            output.status.success() && note.contains("no response about hints from `n3`"),
            "{note}"
        );
    }

    cluster.node_mut("n3").restart();
    wait_for("the hint is delivered", || {
        let report = why(&cluster, "n1", "k");
        let is_over = hints(&report).is_empty() && report["silent"] == json!([]);
        (is_over && replica(&report, "n3")["versions"] == hint["versions"]).then_some(())
    });
}
