//! The rules and the dashboard on a real Prometheus that scrapes a real cluster.

use rustix::process::Signal;

use super::server::Prometheus;
use super::{dashboard, labels, require_tool};
use crate::harness::{
    Cluster, Process, REDIS, Secrets, assert_success, binary, block_on, client, finish, wait_for,
};

const PAGES: &str = r#"ALERTS{severity="critical", alertstate="firing"}"#;

/// Starts a light load of reads and writes over one protocol. It lasts until it is dropped.
fn load(target: &str, endpoint: &str) -> Process {
    let kvbench = |action: &str| {
        let mut command = binary("kvbench");
        command.args([action, "--target", target, "-e", endpoint, "--records", "20"]);
        command.args(["--value-size", "100", "--clients", "2"]);
        command
    };
    assert_success(&finish(kvbench("load")), "kvbench load");
    let mut run = kvbench("run");
    run.args(["--rate", "20", "--duration", "1h"]).stderr(std::process::Stdio::null());
    Process::start("kvbench", run)
}

fn assert_every_panel_shows_numbers(prometheus: &Prometheus) {
    for dashboard::Query { panel, expression, legend } in dashboard::queries() {
        // A quantile or a ratio is not a number until two scrapes differ.
        let shown = wait_for(&format!("{panel} shows numbers for {expression}"), || {
            let shown = prometheus.wait_for(&expression);
            let mut values = shown.iter().map(|series| series["value"][1].as_str().unwrap());
            values.all(|value| value.parse::<f64>().unwrap().is_finite()).then_some(shown)
        });
        for series in shown {
            for label in &legend {
                assert!(series["metric"][label].is_string(), "{panel} lacks {label}: {series}");
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_dashboard_has_numbers_and_a_lost_quorum_pages_but_a_rolling_restart_does_not() {
    require_tool("prometheus");
    let secrets = Secrets::new();
    let flags =
        [&secrets.node_flags()[..], &REDIS, &["--gc-grace", "10s", "--partitions", "16"]].concat();
    let mut cluster = Cluster::start(3, &flags);
    let create = secrets.as_admin(&["user", "create", "prometheus", "--monitor"]);
    let prometheus = Prometheus::start(&cluster, &secrets, &cluster.run("n1", &create));
    let backup = kvorum_client::BackupRecord::new("old", 1, 2);
    block_on(async { client(&cluster, &["n1"]).record_backup(&backup).await }).unwrap();
    // Redis connections go to the node that restarts last.
    let redis = cluster.node("n3").redis.clone();
    let _load = [load("kvorum", &cluster.node("n1").client), load("redis", &redis)];
    let mut connection = redis::Client::open(format!("redis://{redis}")).unwrap();
    for (command, argument) in
        [("PFDEBUG", "places"), ("CLUSTER", "SLOTS"), ("SENTINEL", "MASTERS")]
    {
        redis::cmd(command).arg(argument).exec(&mut connection).unwrap_err();
    }

    assert_every_panel_shows_numbers(&prometheus);

    for name in ["n1", "n2", "n3"] {
        let node = cluster.node_mut(name);
        node.process().signal(Signal::TERM);
        assert!(node.process().wait().success());
        prometheus.wait_for(&format!(r#"up{{instance="{}"}} == 0"#, node.http));
        prometheus.wait_for(r#"kvorum_health_problems{kind="node_down"} > 0"#);
        node.restart();
        cluster.wait_until_up(3);
        prometheus.wait_for("sum(kvorum_ready) == 3 and sum(kvorum_health_problems) == 0");
    }
    // An alert that the restarts have left pending must resolve without firing.
    prometheus.wait_for(r#"absent(ALERTS{severity="critical"})"#);
    let pages = prometheus.query(&format!("last_over_time({PAGES}[1h])"));
    assert!(pages.is_empty(), "a rolling restart pages: {pages:?}");
    let restarts = prometheus.query("changes(process_start_time_seconds[1h]) == 1");
    assert_eq!(restarts.len(), 3, "each restart counts once");

    cluster.node_mut("n2").kill();
    cluster.node_mut("n3").kill();
    let lost = prometheus.wait_for(&PAGES.replace('{', r#"{alertname="KvorumQuorumLost", "#));
    assert_eq!(lost.len(), 1, "{lost:?}");

    // Some metrics exist only while a member is down.
    labels::assert_selectors_match_exported_series(&prometheus);
    labels::assert_rule_tests_use_exported_series(&prometheus);
    prometheus.wait_for("sum(job:kvorum_failed_requests:rate2m) > 0");
    let failures = prometheus.wait_for("count(job:kvorum_requests:rate2m)");
    assert_eq!(failures[0]["value"][1], "1", "one series for the cluster");
}
