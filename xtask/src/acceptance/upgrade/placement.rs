//! A `kvctl` from before placements gets right results or a clear error from placed keyspaces, and
//! damages nothing.

use std::path::Path;

use anyhow::{Result, bail, ensure};

use super::{Entries, compare};
use crate::cluster::Cluster;
use crate::process::Programs;

/// Converts the keyspace `lww`, which holds `expected`, and uses it with the old `kvctl`.
pub(super) fn check_old_client(
    cluster: &Cluster,
    old: &Programs,
    new: &Programs,
    directory: &Path,
    expected: &Entries,
) -> Result<()> {
    let kvctl = |programs: &Programs, args: &[&str]| {
        cluster.kvctl(programs, 0, &[args, &["-k", "lww"]].concat())
    };
    let location = directory.join("backups").display().to_string();
    let export = ["export", "--format", "jsonl"];
    let backup = ["backup", "create", &location];
    let restore = ["restore", &location, "--replace", "--yes"];
    let has_backups = cluster.kvctl(old, 0, &["backup", "--help"]).is_ok();
    let convert = |placement: &str| {
        cluster.kvctl(
            new,
            0,
            &["keyspace", "convert", "lww", "--placement", placement, "--yes"],
        )?;
        kvctl(old, &["put", "{a}1", "value"])?;
        ensure!(kvctl(old, &["get", "{a}1"])? == "value\n", "a get misses the put");
        let range = kvctl(new, &["range", "--prefix", "{a}"])?;
        ensure!(range == "{a}1\tvalue\n", "unexpected {range}");
        kvctl(old, &["del", "{a}1"])
    };

    convert("single")?;
    ensure!(kvctl(old, &["scan"])?.lines().count() == expected.len(), "the scan is wrong");
    compare(&kvctl(old, &export)?, expected)?;
    if has_backups {
        cluster.kvctl(old, 0, &backup)?;
        kvctl(old, &["put", "added", "value"])?;
        kvctl(old, &["del", "key1"])?;
        kvctl(old, &restore)?;
    }
    compare(&kvctl(new, &export)?, expected)?;

    convert("tag")?;
    ensure_refused(kvctl(old, &["scan"]))?;
    ensure_refused(kvctl(old, &export))?;
    if has_backups {
        ensure_refused(kvctl(old, &restore))?;
        ensure_refused(cluster.kvctl(old, 0, &backup))?;
    }
    compare(&kvctl(new, &export)?, expected)
}

fn ensure_refused(result: Result<String>) -> Result<()> {
    match result {
        Ok(output) => bail!("a command that needs an upgrade succeeded: {output}"),
        // Without the space, the name of this check's directory would match.
        Err(error) if error.to_string().contains(" upgrade") => Ok(()),
        Err(error) => Err(error.context("the error does not advise an upgrade")),
    }
}
