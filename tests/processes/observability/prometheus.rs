//! `/metrics` as Prometheus' query engine and its OpenMetrics parser read it, and the alert rules
//! and the dashboard in `deploy/`.

mod dashboard;
#[cfg(feature = "slow")]
mod labels;
#[cfg(feature = "slow")]
mod live;
mod rules;
mod server;

use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{Cluster, assert_success, finish, missing, wait_for};

/// The metrics of a node that has served a write.
fn scrape(accept: &str) -> String {
    let cluster = Cluster::start(1, &["--memory", "64MiB"]);
    let node = cluster.node("n1");
    wait_for("a write is counted", || {
        cluster.run("n1", &["put", "k", "v"]);
        node.metric_with("kvorum_phase_seconds_count", "\"write\"").filter(|count| *count > 0.0)
    });
    let response = node.http_with("/metrics", &format!("Accept: {accept}"));
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}

fn succeeds(program: &str, arguments: &[&str]) -> bool {
    Command::new(program).args(arguments).output().is_ok_and(|output| output.status.success())
}

fn require_tool(program: &str) {
    if !succeeds(program, &["--version"]) {
        missing(program);
    }
}

/// The location of a file, given from the root of the repository.
fn project_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn project_file(path: &str) -> String {
    std::fs::read_to_string(project_path(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn histogram_quantile_returns_a_number() {
    require_tool("promtool");
    let mut test = "tests:\n- interval: 1m\n  input_series:\n".to_owned();
    for line in scrape("text/plain").lines().filter(|line| line.starts_with("kvorum_phase")) {
        let (series, value) = line.rsplit_once(' ').unwrap();
        writeln!(test, "  - {{series: '{series}', values: '{value}'}}").unwrap();
    }
    test.push_str(
        r#"  promql_expr_test:
  - expr: histogram_quantile(0.99, kvorum_phase_seconds_bucket{phase="write"}) > bool 0
    eval_time: 0m
    exp_samples: [{labels: '{phase="write"}', value: 1}]
"#,
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, test).unwrap();
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules"]).arg(file.path());
    assert_success(&finish(promtool), "promtool test rules");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_openmetrics_parser_accepts_all_metrics() {
    if !succeeds("python3", &["-c", "import prometheus_client"]) {
        missing("Python's prometheus_client");
    }
    const PARSE: &str = "import sys
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse
assert 'kvorum_phase_seconds' in [family.name for family in parse(open(sys.argv[1]).read())]";
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, scrape("application/openmetrics-text;version=1.0.0")).unwrap();
    let mut python = Command::new("python3");
    python.args(["-c", PARSE]).arg(file.path());
    assert_success(&finish(python), "the OpenMetrics parser");
}
