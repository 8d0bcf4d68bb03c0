//! Compiles the packages in `benches`. They are outside the workspace, so no other check notices
//! when a change to a crate breaks one of them.

use std::fs;

use anyhow::{Result, ensure};

use super::Context;
use crate::cargo;
use crate::release::Checkout;

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let mut packages = Vec::new();
    for entry in fs::read_dir(context.root.join("benches"))? {
        let folder = entry?.path();
        if folder.join("Cargo.toml").is_file() {
            packages.push(folder);
        }
    }
    ensure!(!packages.is_empty(), "there is no package in benches");
    packages.sort();

    // The part's own directory is emptied for each run, which would compile RocksDB every time.
    let target = Checkout::current(context.root)?.target.join("benches");
    let mut failures = Vec::new();
    for source in packages {
        let mut clippy = Checkout { source, target: target.clone() }.cargo();
        clippy.args(["clippy", "--locked", "--all-targets", "--", "-D", "warnings"]);
        if let Err(error) = cargo::run(&mut clippy) {
            failures.push(format!("{error:#}"));
        }
    }
    crate::report("benchmarks that do not compile without warnings", &failures)
}
