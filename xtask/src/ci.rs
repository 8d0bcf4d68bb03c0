//! The steps of CI, in an order in which each reuses what the earlier ones compiled.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::{api, cargo, columns, crates, examples, features, layers, purity, step};

/// The one selection that clippy and all tests use. Another would compile the libraries again.
const EVERYTHING: [&str; 3] = ["--workspace", "--all-features", "--locked"];

pub(crate) fn run(root: &Path) -> Result<()> {
    let metadata = cargo::metadata(root)?;
    step("format", || cargo(root, &["fmt", "--all", "--check"], &[]))?;
    step("layers", || layers::check(root))?;
    step("purity", || purity::check(root))?;
    step("columns", || columns::check(root))?;
    step("crates", || crates::check(root))?;
    step("clippy", || {
        cargo::run(everything(root, "clippy").args(["--all-targets", "--", "-D", "warnings"]))
    })?;
    step("docs", || {
        let features = metadata.public_features();
        let arguments = ["doc", "--workspace", "--no-deps", "--locked", &features];
        cargo(root, &arguments, &[("RUSTDOCFLAGS", "-D warnings")])
    })?;
    // After the docs, whose checked dependencies they reuse.
    step("api", || api::check(root, None))?;
    step("features", || features::check(root, &[]))?;
    step("tests", || cargo::run(&mut tests(root)?))?;
    step("long tests", || ignored_tests(root, &["long::"]))?;
    step("examples", || {
        let programs = Some(programs(root)?);
        examples::check(root, &examples::Args { programs, ..Default::default() })
    })
}

/// Runs the tests of modules that `cargo test` skips. They are CPU-bound, so at most one runs per
/// CPU.
pub(crate) fn ignored_tests(root: &Path, filter: &[&str]) -> Result<()> {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from).to_string();
    let mut command = tests(root)?;
    command.args(["--tests", "--", "--ignored"]).args(filter);
    cargo::run(command.env("RUST_TEST_THREADS", cpus))
}

/// The command that runs the tests. Left to themselves, the process tests would build the programs
/// with the default features.
fn tests(root: &Path) -> Result<Command> {
    const VARIABLE: &str = "TESTS_PROGRAMS";
    let mut command = everything(root, "test");
    if std::env::var_os(VARIABLE).is_none() {
        command.env(VARIABLE, programs(root)?);
    }
    Ok(command)
}

/// Builds the programs from the same libraries as the tests, and returns their directory.
fn programs(root: &Path) -> Result<PathBuf> {
    let programs = crate::process::NAMES.map(|name| format!("--bin={name}"));
    cargo::run(everything(root, "build").arg("--tests").args(programs))?;
    Ok(cargo::metadata(root)?.target_directory.join("debug"))
}

fn everything(root: &Path, task: &str) -> Command {
    let mut command = cargo::command(root);
    command.arg(task).args(EVERYTHING);
    command
}
