//! The placements `tag` and `single`: ranges, conversions, and the tools that must follow them.

#[cfg(feature = "slow")]
mod acceptance;
mod commands;
mod conversion;
pub(crate) mod ranges;
mod released;
#[cfg(feature = "slow")]
mod restore;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use crate::backup::harness::noise;
use crate::harness::{Cluster, SharedCluster, assert_success, kvctl};

const PLACEMENTS: [&str; 3] = ["key", "tag", "single"];
const PARTITIONS: u32 = 8;

/// Each node has another engine. Only one test may convert here: conversions run one at a time.
static MIXED: SharedCluster = SharedCluster::new(|| {
    let flags: [&[&str]; 3] = [
        &["--engine", "lsm", "--shards", "2"],
        &["--engine", "sled", "--shards", "3"],
        &["--engine", "memory", "--shards", "2"],
    ];
    Cluster::of(&flags, &["--partitions", &PARTITIONS.to_string()], None)
});

/// Runs a `kvctl` command that must succeed.
pub(crate) fn run(cluster: &Cluster, command: &str) -> String {
    cluster.run("n1", &command.split(' ').collect::<Vec<_>>())
}

pub(crate) fn json(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{command} -o json"))).unwrap()
}

pub(crate) fn placement_of(cluster: &Cluster, keyspace: &str) -> Value {
    json(cluster, &format!("keyspace show {keyspace}"))["placement"].take()
}

/// Returns the error message, which must contain `words`.
#[track_caller]
pub(crate) fn assert_refused(cluster: &Cluster, command: &str, words: &str) -> String {
    let output = cluster.kvctl("n1", &command.split(' ').collect::<Vec<_>>());
    let message = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && message.contains(words), "{command}: {message}");
    message
}

/// Sorted lines for the keys `{u0}/0` to `{u9}/9`.
pub(crate) fn entries() -> String {
    (0..100).map(|n| format!("{{u{}}}/{}\tv{n}\n", n / 10, n % 10)).collect()
}

/// Lines of 8 kB that share a tag.
fn large_entries(count: u64) -> String {
    (0..count)
        .map(|n| format!("{{star}}/{n}\t{}\n", BASE64_STANDARD.encode(noise(n, 6000))))
        .collect()
}

fn import(cluster: &Cluster, keyspace: &str, lines: &str) {
    let import = ["-k", keyspace, "import", "-", "-w", "all", "--timeout", "60s"];
    assert_success(&kvctl(&cluster.node("n1").client, &import, lines.as_bytes()), import);
}

/// Creates a keyspace with the [`entries`].
fn create(cluster: &Cluster, keyspace: &str, placement: &str) {
    run(cluster, &format!("keyspace create {keyspace} --placement {placement}"));
    import(cluster, keyspace, &entries());
}

/// Asserts that a keyspace has exactly the [`entries`], each in the partition where a get looks.
#[track_caller]
pub(crate) fn assert_intact(cluster: &Cluster, keyspace: &str) {
    // The callers check expiries themselves.
    let export = format!("-k {keyspace} export --format tsv --accept-loss --timeout 60s");
    let export = run(cluster, &export);
    let mut lines: Vec<&str> = export.split_inclusive('\n').collect();
    lines.sort_unstable();
    assert_eq!(lines.concat(), entries(), "{keyspace}");
    let keys: Vec<&str> = lines.iter().map(|line| line.split_once('\t').unwrap().0).collect();
    let got = run(cluster, &format!("-k {keyspace} get {} --timeout 60s", keys.join(" ")));
    assert_eq!(got, entries(), "{keyspace}");
}
