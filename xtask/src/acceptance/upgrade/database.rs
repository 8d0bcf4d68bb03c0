//! An upgrade changes the placement of no Redis database, and new ones get `single`. Once
//! converted, `db0` runs Celery.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cargo;
use crate::cluster::Cluster;
use crate::process::{Programs, complete};

/// `released` is the placement that `db0` has from the release, or else gets now.
pub(super) fn check(
    cluster: &Cluster,
    new: &Programs,
    directory: &Path,
    released: &str,
) -> Result<()> {
    let libraries = directory.join("python");
    let install = ["-m", "pip", "install", "--quiet", "celery[redis]~=5.7", "--target"];
    cargo::run(Command::new("python3").args(install).arg(&libraries))?;
    let address = cluster.redis_addresses().next().context("the cluster has no node")?;
    let script = |step: &str| {
        let mut python = Command::new("python3");
        python.args(["-c", include_str!("database.py"), step, &address]);
        complete(python.env("PYTHONPATH", &libraries), &directory.join(step))
    };
    let ensure_placement = |database: &str, expected: &str| -> Result<()> {
        let shown = cluster.kvctl(new, 0, &["keyspace", "show", database, "-o", "json"])?;
        let placement = &serde_json::from_str::<Value>(&shown)?["placement"];
        ensure!(placement == expected, "{database} has placement {placement}, not {expected}");
        Ok(())
    };

    script("fill")?;
    ensure_placement("db0", released)?;
    ensure_placement("db1", "single")?;
    let before = script("dump")?;
    cluster.kvctl(new, 0, &["keyspace", "convert", "db0", "--placement", "single", "--yes"])?;
    ensure_placement("db0", "single")?;
    let after = script("dump")?;
    ensure!(!after.is_empty() && after == before, "db0 held:\n{before}and now holds:\n{after}");
    script("celery")?;
    println!("db0 has placement single and its {} keys, and runs Celery", after.lines().count());
    Ok(())
}
