//! Clock skew.

use crate::harness::{Cluster, wait_for};

/// Whether `text` says that n2's clock is a minute ahead. The figure is accurate to a second: a
/// delayed message raises it, and a node does not republish smaller changes.
fn reports_skew(text: &str) -> bool {
    let seconds = || text.split_once("n2's clock is ")?.1.split_once(" s ahead")?.0.parse().ok();
    seconds().is_some_and(|seconds: f64| (59.0..=61.0).contains(&seconds))
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_with_clock_skew_coordinates_no_writes() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.run("n1", &["put", "k", "before", "-w", "all"]);
    let wrong = cluster.node_mut("n2");
    wrong.kill();
    wrong.variables = vec![("KVORUM_TEST_CLOCK_OFFSET_MS", "60000".to_owned())];
    wrong.restart();

    wait_for("n2 reports its clock skew", || {
        let refused = cluster.kvctl("n2", &["put", "k", "from the future"]);
        let message = String::from_utf8(refused.stderr).unwrap();
        assert_eq!(refused.status.code(), Some(3), "n2 must not coordinate writes: {message}");
        reports_skew(&message).then_some(())
    });
    cluster.wait_until_up(3);
    cluster.run("n1", &["put", "k", "meanwhile"]);
    assert_eq!(cluster.run("n2", &["get", "k"]), "meanwhile\n", "n2 must still serve reads");
    assert_eq!(cluster.run("n3", &["get", "k", "-r", "all"]), "meanwhile\n");
    cluster.run("n3", &["put", "everywhere", "v", "-w", "all"]);
    wait_for("status warns of the skew", || {
        reports_skew(&cluster.run("n2", &["status"])).then_some(())
    });
    assert!(cluster.node("n2").metric("kvorum_clock_refusals_total") >= 1.0);
    let offset = cluster.node("n2").metric("kvorum_clock_offset_ms");
    assert!((55_000.0..65_000.0).contains(&offset), "{offset}");

    let mended = cluster.node_mut("n2");
    mended.kill();
    mended.variables.clear();
    mended.restart();
    // The earlier skew does not keep n2 from coordinating writes now.
    cluster.run("n2", &["put", "k", "after"]);
    for node in ["n1", "n2", "n3"] {
        assert_eq!(cluster.run(node, &["get", "k"]), "after\n");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn writes_succeed_immediately_after_all_clocks_are_set_back() {
    let mut cluster = Cluster::start(3, &[]);
    let names = ["n1", "n2", "n3"];
    for offset in ["3600000", ""] {
        for name in names {
            let node = cluster.node_mut(name);
            node.kill();
            node.variables.clear();
            if !offset.is_empty() {
                node.variables.push(("KVORUM_TEST_CLOCK_OFFSET_MS", offset.to_owned()));
            }
            node.launch();
        }
        names.iter().for_each(|name| cluster.node_mut(name).wait_until_ready());
        cluster.wait_until_up(3);
        for (n, name) in names.iter().enumerate() {
            for value in ["first", "second"] {
                let value = format!("{value} by {name}, offset {offset:?}");
                cluster.run(name, &["put", "k", &value, "-w", "all"]);
                assert_eq!(cluster.run(names[(n + 1) % 3], &["get", "k"]), format!("{value}\n"));
            }
        }
    }
    wait_for("status warns of no skew", || {
        (!cluster.run("n1", &["status"]).contains("clock")).then_some(())
    });
}
