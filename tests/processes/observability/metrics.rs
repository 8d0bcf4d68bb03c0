//! The `/metrics` endpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::{Cluster, assert_success, kvctl, missing, wait_for};

/// A metric family: type, help, and samples with their labels.
struct Family {
    kind: String,
    help: String,
    samples: Vec<(String, f64)>,
}

/// The metrics of the process have the names that are usual in Prometheus.
const PREFIXES: [&str; 2] = ["kvorum_", "process_"];

/// The suffixes of a histogram's series.
const HISTOGRAM: [&str; 3] = ["_bucket", "_sum", "_count"];

/// Parses OpenMetrics 1.0 strictly: each family is described once, before its samples, and the text
/// ends with `# EOF`.
fn parse(text: &str) -> BTreeMap<String, Family> {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    let mut current = String::new();
    let mut lines = text.lines();
    assert_eq!(lines.next_back(), Some("# EOF"));
    for line in lines {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').unwrap();
            let family = Family { kind: String::new(), help: help.to_owned(), samples: Vec::new() };
            assert!(
                families.insert(name.to_owned(), family).is_none(),
                "{name} is described twice"
            );
            current = name.to_owned();
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap();
            assert_eq!(name, current, "{line}");
            families.get_mut(name).unwrap().kind = kind.to_owned();
        } else if let Some(rest) = line.strip_prefix("# UNIT ") {
            let (name, unit) = rest.split_once(' ').unwrap();
            assert!(name == current && name.ends_with(&format!("_{unit}")), "{line}");
        } else {
            let (name, number) = line.rsplit_once(' ').unwrap();
            let (name, labels) = name.split_once('{').unwrap_or((name, ""));
            let family =
                families.get_mut(&current).unwrap_or_else(|| panic!("{line} is not described"));
            let suffixes: &[&str] = match family.kind.as_str() {
                "counter" => &["_total"],
                "info" => &["_info"],
                "gauge" => &[""],
                "histogram" => &HISTOGRAM,
                other => panic!("{current} is a {other}"),
            };
            let suffix = name.strip_prefix(&current).filter(|suffix| suffixes.contains(suffix));
            let suffix = suffix.unwrap_or_else(|| panic!("{line}"));
            if suffix != "_bucket" && suffix != "_sum" {
                family.samples.push((labels.to_owned(), number.parse().unwrap()));
            }
        }
    }
    families
}

#[test]
fn store_metrics_are_valid_openmetrics_and_track_activity() {
    let mut cluster = Cluster::start(1, &["--memory", "64MiB"]);
    let scrape = |cluster: &Cluster| {
        let answer = cluster
            .node("n1")
            .http_with("/metrics", "Accept: application/openmetrics-text;version=1.0.0");
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200"), "{head}");
        assert!(
            head.to_lowercase()
                .contains("content-type: application/openmetrics-text; version=1.0.0"),
            "{head}"
        );
        parse(body)
    };
    let sum = |families: &BTreeMap<String, Family>, name: &str| -> f64 {
        let family = families.get(name).unwrap_or_else(|| panic!("there is no {name}"));
        family.samples.iter().map(|(_, number)| number).sum()
    };
    let before = scrape(&cluster);
    for (name, family) in &before {
        assert!(
            PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && family.help.len() > 10
                && !family.samples.is_empty(),
            "{name}"
        );
    }
    assert!(before["kvorum_node"].samples[0].0.contains("engine=\"lsm\""));
    assert_eq!(before["kvorum_lsm_level_tables"].samples.len(), 7);
    assert_eq!(sum(&before, "kvorum_store_failed"), 0.0);
    assert_eq!(sum(&before, "kvorum_memory_budget_bytes"), 64.0 * f64::from(1 << 20));
    assert!(sum(&before, "kvorum_memory_resident_bytes") > 1e6);

    let value = "v".repeat(5000);
    let lines: String = (0..2000).map(|n| format!("k{n}\t{value}\n")).collect();
    assert_success(
        &kvctl(&cluster.node("n1").client, &["import", "-", "--timeout", "1m"], lines.as_bytes()),
        "import",
    );
    let loaded = wait_for("a memtable is flushed", || {
        let families = scrape(&cluster);
        let names = ["kvorum_lsm_flushes", "kvorum_lsm_level_written_bytes", "kvorum_store_bytes"];
        names.iter().all(|name| sum(&families, name) > 0.0).then_some(families)
    });
    assert!(sum(&loaded, "kvorum_lsm_operations") >= 2000.0);
    assert!(sum(&loaded, "kvorum_lsm_user_bytes") >= 2000.0 * 5000.0);
    let groups = sum(&loaded, "kvorum_lsm_log_groups");
    assert!((1.0..=sum(&loaded, "kvorum_lsm_batches")).contains(&groups), "{groups} groups");
    assert!(sum(&loaded, "kvorum_lsm_log_syncs") >= 1.0);
    assert!(sum(&loaded, "kvorum_phase_seconds") >= 3.0 * groups, "each group has three phases");

    // After a restart, the first read of a key goes to disk.
    let node = cluster.node_mut("n1");
    node.kill();
    node.restart();
    for _ in 0..3 {
        assert_eq!(cluster.run("n1", &["get", "k7"]).len(), 5001);
    }
    let read = scrape(&cluster);
    assert!(sum(&read, "kvorum_lsm_block_reads") >= 1.0);
    assert!(sum(&read, "kvorum_hot_records_misses") <= 2.0, "repeated reads must hit the cache");
    // The recovered data is compacted meanwhile, which evicts the blocks of deleted tables from the
    // cache.
    let mut others = (8..2000).map(|n| format!("k{n}"));
    wait_for("a block stays in the cache", || {
        cluster.run("n1", &["get", &others.next().unwrap()]);
        (cluster.node("n1").metric("kvorum_lsm_cache_bytes") > 0.0).then_some(())
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_memory_engine_exports_only_common_metrics() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    cluster.run("n1", &["put", "k", "v"]);
    let answer = cluster.node("n1").http_with("/metrics", "Accept: application/openmetrics-text");
    let families = parse(answer.split_once("\r\n\r\n").unwrap().1);
    assert!(families["kvorum_store_bytes"].samples[0].1 > 0.0);
    assert!(!families.contains_key("kvorum_lsm_batches"));
}

/// Metric names that promtool objects to, but that are released and cannot change.
const RELEASED: [&str; 1] = ["kvorum_clock_offset_ms"];

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn promtool_accepts_all_metrics() {
    if Command::new("promtool").arg("--version").output().is_err() {
        missing("promtool");
    }
    let cluster = Cluster::start(3, &["--memory", "64MiB"]);
    let answer = cluster.node("n1").http("/metrics");
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.to_lowercase().contains("content-type: text/plain; version=0.0.4"), "{head}");
    let mut promtool = Command::new("promtool");
    promtool
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = promtool.spawn().unwrap();
    child.stdin.take().unwrap().write_all(body.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let is_released = |line: &&str| RELEASED.iter().any(|name| line.starts_with(name));
    let findings: Vec<&str> = printed.lines().filter(|line| !is_released(line)).collect();
    assert!(findings.is_empty(), "{findings:#?}");
    // promtool exits with 3 if the input is valid but has lint findings.
    assert!(matches!(output.status.code(), Some(0 | 3)), "{}: {printed}", output.status);
}

/// The rest of the reference page is generated.
const TABLE_HEADING: &str = "## Always present\n\n| metric | type | meaning |\n|---|---|---|\n";

#[test]
fn the_reference_of_the_metrics_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
    let stored = std::fs::read_to_string(path).unwrap();
    let (occasional, _) = stored.split_once(TABLE_HEADING).unwrap();

    let cluster = Cluster::start(1, &crate::harness::REDIS);
    cluster.run("n1", &["keyspace", "create", "cache", "--max-size", "1MB"]);
    let text = wait_for("the keyspaces are measured", || {
        Some(cluster.node("n1").http("/metrics")).filter(|text| {
            let measured = ["keyspace_bytes", "cache_used_bytes", "keyspace_part_bytes"];
            measured.iter().all(|name| text.contains(&format!("\nkvorum_{name}")))
        })
    });
    let described = |prefix: &'static str| {
        text.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(' '))
    };
    let mut rows = BTreeSet::new();
    for ((name, help), (_, kind)) in described("# HELP ").zip(described("# TYPE ")) {
        if !occasional.contains(&format!("`{name}`")) {
            rows.insert(format!("| `{name}` | {kind} | {help} |\n"));
        }
    }
    let page = format!("{occasional}{TABLE_HEADING}{}", String::from_iter(rows));
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(path, page).unwrap();
    }
    assert_eq!(stored, page, "metrics.md is out of date; run this test with UPDATE_DOCS=1");
}
