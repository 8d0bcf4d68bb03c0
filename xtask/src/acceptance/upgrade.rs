//! Upgrades from released commits, as docs/operating/upgrades.md describes them.
//!
//! A release that speaks this version's oldest peer protocol is upgraded node by node under a hold,
//! rolled back, and upgraded again. The old and the new `kvbench verify` run throughout, and so do
//! loads on strong keyspaces and on three Redis databases, which must be linearizable: a plain one,
//! a cache that evicts, and one with placement `range`. Each node also misses writes and deletes
//! while it is down, so that hints cross between the versions. `open` does that once more with
//! addresses beyond loopback. `stopped` upgrades the older releases.

mod database;
mod open;
mod placement;
mod redis;
mod stopped;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Context;
use crate::cluster::Cluster;
use crate::process::{Process, Programs, retry};
use redis::Increments;

const NODES: usize = 3;
/// The keyspaces for this check's own data, each named after its mode.
const KEYSPACES: [&str; 2] = ["lww", "causal"];
const IMPORTED_KEYS: usize = 500;
/// How many operations of each load must succeed in every stage of the upgrade.
const OPERATIONS_PER_STAGE: usize = 500;
/// The peer protocol of 0.3.0, which is the oldest that this version speaks.
const OLDEST_PROTOCOL: u64 = 15;
const RANGE_DATABASE: u8 = 5;
const CACHE_DATABASE: u8 = 9;

/// The expected contents of each keyspace.
type Entries = BTreeMap<String, String>;

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let new = context.new_programs()?;
    let flags: Vec<&str> = context.args.node_flags.iter().map(String::as_str).collect();
    for (index, old) in context.old_programs()?.iter().enumerate() {
        let directory = context.directory.join(index.to_string());
        fs::create_dir(&directory)?;
        upgrade(old, &new, &directory, &flags)?;
    }
    Ok(())
}

fn upgrade(old: &Programs, new: &Programs, directory: &Path, flags: &[&str]) -> Result<()> {
    println!("starting {NODES} nodes from {}", old.directory().display());
    let mut cluster = Cluster::start(old, NODES, directory, flags)?;
    let mut expected = import(&cluster, old, directory)?;
    let before = retry("the release's peer protocol", || check_protocol(&cluster, new))?;
    if before < OLDEST_PROTOCOL {
        return stopped::upgrade(cluster, old, new, directory, expected, before);
    }
    let start =
        |programs, name, flags: &str| Load::start(&cluster, programs, flags, &directory.join(name));
    let mut loads =
        vec![start(old, "old-register", "--mode register")?, start(new, "new-set", "--mode set")?];

    for (programs, name, mode) in
        [(old, "old-counter", "counter"), (new, "new-counter", "counter"), (new, "new-cas", "cas")]
    {
        cluster.kvctl(old, 0, &["keyspace", "create", name, "--mode", "strong"])?;
        loads.push(start(programs, name, &format!("-k {name} --mode {mode} --retry"))?);
    }
    for create in [
        format!("keyspace create db{RANGE_DATABASE} --mode strong --placement range --split-at c"),
        // The counters have no TTL, so they stay.
        format!("keyspace create db{CACHE_DATABASE} --max-size 1MB --eviction volatile-lru"),
    ] {
        cluster.kvctl(old, 0, &Vec::from_iter(create.split(' ')))?;
    }
    let mut increments = Vec::new();
    for database in [0, RANGE_DATABASE, CACHE_DATABASE] {
        increments.push(Increments::start(&cluster, database, directory)?);
    }
    for (programs, name, placement) in [(old, "old-single", "single"), (new, "new-tag", "tag")] {
        let create = ["keyspace", "create", name, "--mode", "strong", "--placement", placement];
        cluster.kvctl(old, 0, &create)?;
        loads.push(start(programs, name, &format!("-k {name} --mode counter --retry"))?);
    }
    let create = "keyspace create old-range --mode strong --placement range --split-at m";
    cluster.kvctl(old, 0, &Vec::from_iter(create.split(' ')))?;
    loads.push(start(old, "old-range", "-k old-range --mode counter --retry")?);
    wait_for_progress(&mut loads, &increments)?;

    cluster.kvctl(new, 0, &["cluster", "upgrade", "hold"])?;
    let rounds = [new, old, new];
    for step in 0..rounds.len() * NODES {
        let programs = rounds[step / NODES];
        let node = step % NODES;
        println!("restarting n{} from {}", node + 1, programs.directory().display());
        cluster.stop_node(node)?;
        let other = (node + 1) % NODES;
        let added = format!("missed{step}");
        let deleted = key(step);
        for keyspace in KEYSPACES {
            cluster.kvctl(old, other, &["-k", keyspace, "put", &added, "value"])?;
            cluster.kvctl(new, other, &["-k", keyspace, "del", &deleted])?;
        }
        expected.insert(added, "value".to_owned());
        expected.remove(&deleted);
        wait_for_progress(&mut loads, &increments)?;

        cluster.start_node(node, programs)?;
        cluster.wait_until_caught_up(new)?;
        wait_for_progress(&mut loads, &increments)?;
        check_data(&cluster, old, node, &expected)?;
        // Each version rewrites the cluster state and the tables, which the other must then read.
        cluster.kvctl(new, node, &["keyspace", "create", &format!("step{step}")])?;
        cluster.kvctl(new, node, &["compact"])?;
    }
    let in_use = &cluster_state(&cluster, new)?["protocol"];
    ensure!(*in_use == before, "the cluster has switched to {in_use} under a hold");
    cluster.kvctl(new, NODES - 1, &["cluster", "upgrade", "finish"])?;

    let after = retry("the newest common peer protocol", || check_protocol(&cluster, new))?;
    println!("the peer protocol was {before}, and is {after}");
    wait_for_progress(&mut loads, &increments)?;
    increments.into_iter().try_for_each(|increments| increments.finish(new))?;
    redis::check_evicted(&cluster, CACHE_DATABASE)?;
    loads.into_iter().try_for_each(Load::finish)?;
    cluster.wait_until_settled(old)?;
    cluster.kvctl(new, 0, &["verify"])?;
    (0..NODES).try_for_each(|node| check_data(&cluster, new, node, &expected))?;
    println!("the cluster is healthy, and every node returns all {} keys", expected.len());
    database::check(&cluster, new, directory, "single")?;
    (0..NODES).try_for_each(|node| cluster.stop_node(node))?;
    open::check(old, new, &directory.join("open"))
}

fn key(number: usize) -> String {
    format!("key{number}")
}

fn import(cluster: &Cluster, programs: &Programs, directory: &Path) -> Result<Entries> {
    let entries: Entries = (0..IMPORTED_KEYS).map(|n| (key(n), format!("value{n}"))).collect();
    let line = |(key, value)| format!("{}\n", json!({ "key": key, "value": value }));
    let file = directory.join("pairs.jsonl");
    fs::write(&file, entries.iter().map(line).collect::<String>())?;
    for keyspace in KEYSPACES {
        cluster.kvctl(programs, 0, &["keyspace", "create", keyspace, "--mode", keyspace])?;
        cluster.kvctl(programs, 0, &["-k", keyspace, "import", &file.to_string_lossy()])?;
    }
    Ok(entries)
}

fn check_data(
    cluster: &Cluster,
    programs: &Programs,
    node: usize,
    expected: &Entries,
) -> Result<()> {
    for keyspace in KEYSPACES {
        let export = ["-k", keyspace, "export", "--format", "jsonl", "-r", "all"];
        compare(&cluster.kvctl(programs, node, &export)?, expected)
            .with_context(|| format!("n{} exports wrong data for `{keyspace}`", node + 1))?;
    }
    Ok(())
}

fn compare(export: &str, expected: &Entries) -> Result<()> {
    #[derive(Deserialize)]
    struct Entry {
        key: String,
        value: String,
    }
    let mut missing = expected.clone();
    for line in export.lines() {
        let entry: Entry =
            serde_json::from_str(line).with_context(|| format!("unexpected {line}"))?;
        ensure!(missing.remove(&entry.key) == Some(entry.value), "unexpected {line}");
    }
    ensure!(missing.is_empty(), "missing keys: {:?}", missing.keys());
    Ok(())
}

fn cluster_state(cluster: &Cluster, programs: &Programs) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.kvctl(programs, 0, &["cluster", "show", "-o", "json"])?)?)
}

/// Returns the peer protocol in use, if it is the newest of every member.
fn check_protocol(cluster: &Cluster, programs: &Programs) -> Result<u64> {
    let state = cluster_state(cluster, programs)?;
    let members = state["members"].as_array().context("`cluster show` lists no members")?;
    let in_use = &state["protocol"];
    ensure!(members.iter().all(|member| member["protocol"] == *in_use), "{state}");
    in_use.as_u64().context("`cluster show` names no protocol")
}

/// Waits for successful operations: a load that only gets errors would verify nothing.
fn wait_for_progress(loads: &mut [Load], increments: &[Increments]) -> Result<()> {
    let successes = |history: &PathBuf| {
        let history = fs::read(history).unwrap_or_default();
        String::from_utf8_lossy(&history).matches(r#""type":"ok""#).count()
    };
    let mut histories: Vec<PathBuf> = loads.iter().map(|load| load.history.clone()).collect();
    histories.extend(increments.iter().map(|increments| increments.history.clone()));
    let before: Vec<usize> = histories.iter().map(successes).collect();
    let mut ensure_running = || loads.iter_mut().try_for_each(|load| load.process.ensure_running());
    for (history, before) in histories.iter().zip(before) {
        retry(&format!("progress in {}", history.display()), || {
            let has_progressed = successes(history) >= before + OPERATIONS_PER_STAGE;
            ensure!(has_progressed || ensure_running().is_err(), "too few operations succeed");
            Ok(())
        })?;
    }
    ensure_running()
}

/// A running `kvbench verify`.
struct Load {
    process: Process,
    history: PathBuf,
}

impl Load {
    fn start(cluster: &Cluster, programs: &Programs, flags: &str, files: &Path) -> Result<Self> {
        let history = files.with_extension("jsonl");
        let mut command = programs.command("kvbench");
        command.args(["verify", "--clients", "3", "--duration", "1h"]).args(flags.split(' '));
        command.args(["-o", "json", "-e", &cluster.endpoints(), "--record"]).arg(&history);
        Ok(Self { process: Process::start(&mut command, files)?, history })
    }

    fn finish(self) -> Result<()> {
        let verdict: Value = serde_json::from_str(&self.process.stop()?)?;
        ensure!(verdict["clean"] == true, "`kvbench verify` is not clean: {verdict:#}");
        println!("kvbench verify: {verdict}");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_changed_and_resurrected_entries_are_found() {
        let expected = Entries::from([("a".to_owned(), "1".to_owned())]);
        let good = r#"{"key":"a","value":"1"}"#;
        compare(good, &expected).unwrap();
        let resurrected = format!("{good}\n{}", good.replace("\"a\"", "\"b\""));
        for bad in ["", &good.replace('1', "2"), &resurrected] {
            assert!(compare(bad, &expected).is_err(), "{bad}");
        }
    }
}
