//! A real Prometheus that scrapes a secured test cluster with the example configuration.

use std::fmt::Write as _;
use std::fs::File;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use xtask::process::http;

use super::project_file;
use super::rules::{CONFIGURATION, RULES};
use crate::harness::{Cluster, Process, Secrets, free_port, wait_for};

/// What a minute in the rules is shortened to.
const SECONDS_PER_MINUTE: u32 = 3;

pub(super) struct Prometheus {
    address: String,
    process: Process,
    directory: TempDir,
}

impl Prometheus {
    /// Starts Prometheus, and waits until it has scraped every node.
    pub(super) fn start(cluster: &Cluster, secrets: &Secrets, token: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("prometheus.yml"), configuration(cluster)).unwrap();
        std::fs::write(path("alerts.yml"), accelerated_rules()).unwrap();
        std::fs::write(path("prometheus.token"), token).unwrap();
        std::fs::copy(&secrets.ca, path("ca.crt")).unwrap();

        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new("prometheus");
        command
            .args(["--config.file", "prometheus.yml", "--storage.tsdb.path", "data"])
            .args(["--web.listen-address", &address])
            .current_dir(directory.path())
            .stderr(File::create(path("log")).unwrap());
        let prometheus =
            Self { address, process: Process::start("prometheus", command), directory };
        wait_for("Prometheus is ready", || {
            let log = || std::fs::read_to_string(prometheus.directory.path().join("log")).unwrap();
            assert!(prometheus.process.ended().is_none(), "Prometheus has exited:\n{}", log());
            prometheus.get("/-/ready")
        });
        prometheus.wait_for(&format!("sum(up) == {}", cluster.nodes.len()));
        prometheus
    }

    /// The series that an instant query returns, each with `metric` and `value`.
    pub(super) fn query(&self, expression: &str) -> Vec<Value> {
        let mut path = "/api/v1/query?query=".to_owned();
        expression.bytes().for_each(|byte| write!(path, "%{byte:02X}").unwrap());
        let body = self.get(&path).unwrap_or_else(|| panic!("Prometheus rejects {expression}"));
        let answer: Value = serde_json::from_str(&body).unwrap();
        answer["data"]["result"].as_array().unwrap().clone()
    }

    /// Waits until a query returns a series, and returns all of them.
    pub(super) fn wait_for(&self, expression: &str) -> Vec<Value> {
        wait_for(&format!("there is a result for {expression}"), || {
            Some(self.query(expression)).filter(|series| !series.is_empty())
        })
    }

    /// The body of a successful response.
    fn get(&self, path: &str) -> Option<String> {
        let response = http::get(&self.address, path, &[]).ok()?;
        let response = http::Response::read(&mut response.as_bytes()).ok()?;
        (response.status == 200).then(|| String::from_utf8(response.body).unwrap())
    }
}

/// The example with the cluster's addresses, and with its comments on TLS and the token in effect.
fn configuration(cluster: &Cluster) -> String {
    let addresses: Vec<&String> = cluster.nodes.iter().map(|node| &node.http).collect();
    let line = |line: &str| match line.split_once("targets: ") {
        Some((start, _)) => format!("{start}targets: {addresses:?}\n"),
        None if line.starts_with("    #") && !is_prose(line) => line.replacen('#', "", 1) + "\n",
        None => line.replace("15s", "1s") + "\n",
    };
    project_file(CONFIGURATION).lines().map(line).collect()
}

/// Prose follows its `#` after exactly one space, and a setting after none or its indentation.
fn is_prose(comment: &str) -> bool {
    comment.trim_start().strip_prefix("# ").is_some_and(|text| !text.starts_with(' '))
}

/// The rules with shorter waits and windows, since no alert could fire during a test otherwise.
fn accelerated_rules() -> String {
    (1..60).fold(project_file(RULES), |rules, minutes| {
        let seconds = minutes * SECONDS_PER_MINUTE;
        rules
            .replace(&format!("for: {minutes}m"), &format!("for: {seconds}s"))
            .replace(&format!("[{minutes}m]"), &format!("[{seconds}s]"))
    })
}
