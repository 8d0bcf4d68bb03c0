//! Project checks. CI runs `cargo xtask ci`.

mod acceptance;
mod archives;
mod cargo;
mod ci;
mod cluster;
mod columns;
mod crates;
mod examples;
mod features;
mod layers;
mod links;
mod package;
mod pgo;
mod purity;
mod release;
mod seeds;
mod verify;

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use xtask::process;

/// Runs the project's checks.
#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask",
    after_help = "\
Examples:
  cargo xtask ci          run all CI checks
  cargo xtask layers      check dependencies and folder sizes
  cargo xtask columns     check line lengths
  cargo xtask crates      check the crates' metadata, files and links
  cargo xtask examples    run a small project for each packaged crate
  cargo xtask seeds       record the seeds that the simulator's tests try first
  cargo xtask release     check and rehearse the release of some or all crates
  cargo xtask package     build the Debian package
  cargo xtask pgo         build a faster kvnode, with profile-guided optimisation
  cargo xtask acceptance  run the checks that are too slow for CI"
)]
struct Args {
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Run all CI checks: format, layers, purity, columns, links, crates, clippy, docs, tests,
    /// the programs of the last release's docs, and simulations.
    Ci,
    /// Check the dependency layers between and inside crates, and folder sizes.
    Layers,
    /// Check that pure crates ban clocks, threads and sockets, and forbid unsafe code.
    Purity,
    /// Check that no line is longer than 100 characters, unless it cannot be wrapped.
    Columns,
    /// Check the relative links and anchors of all Markdown files.
    Links,
    /// Check the metadata, files and links in the package of every published crate.
    Crates,
    /// Check that each published crate compiles alone, with no default features and with all.
    Features {
        /// The crates to check, such as ring [default: all]
        #[arg(value_name = "CRATE")]
        crates: Vec<String>,
    },
    /// Build the projects in examples/crates from the packaged crates, and check their output. With
    /// --from, check that the programs in the docs of a release still compile.
    Examples(examples::Args),
    /// Run the simulations, and record the seeds that their searches find.
    Seeds,
    /// Run the checks that are too slow for CI, such as a rolling upgrade from a released commit.
    Acceptance(acceptance::Args),
    /// Measure how the capacity of a cluster grows with its nodes, and print a table and a plot.
    Capacity(cluster::capacity::Args),
    /// Build a Debian package with kvnode, kvctl and the systemd unit, and print its path.
    Package(package::Args),
    /// Build the programs, kvnode with profile-guided optimisation, and print their directory.
    Pgo(pgo::Args),
    /// Check and package crates with their dependencies, do a dry run of publishing them, and print
    /// the commands in order. Publishes nothing.
    Release(release::prepare::Args),
    /// Check that every standalone crate can be packaged and built from its package.
    PublishCheck,
}

/// The publishable crates without workspace dependencies, which build from their package before any
/// other crate is published.
const STANDALONE: [&str; 19] = [
    "kvorum-ring",
    "kvorum-vclock",
    "kvorum-quorum",
    "kvorum-gossip",
    "kvorum-hints",
    "kvorum-background",
    "kvorum-history",
    "kvorum-lsm",
    "kvorum-merkle",
    "kvorum-stats",
    "kvorum-paxos",
    "kvorum-checkpoint",
    "kvorum-commit",
    "kvorum-register",
    "kvorum-btree",
    "kvorum-rdb",
    "kvorum-auth",
    "kvorum-tls-client",
    "kvorum-textfile",
];

fn main() -> Result<()> {
    let root = root()?;
    match Args::parse().task {
        Task::Ci => ci::run(&root),
        Task::Layers => layers::check(&root),
        Task::Purity => purity::check(&root),
        Task::Columns => columns::check(&root),
        Task::Links => links::check(&root),
        Task::Crates => crates::check(&root),
        Task::Features { crates } => features::check(&root, &crates),
        Task::Release(args) => release::prepare::run(&root, &args),
        Task::Examples(args) => examples::check(&root, &args),
        Task::Seeds => seeds::record(&root),
        Task::Acceptance(args) => acceptance::run(&root, &args),
        Task::Capacity(args) => cluster::capacity::run(&args),
        Task::Package(args) => {
            package::build(&root, &args).map(|path| println!("{}", path.display()))
        }
        Task::Pgo(args) => pgo::build(&root, &args).map(|path| println!("{}", path.display())),
        Task::PublishCheck => publish_check(&root),
    }
}

fn root() -> Result<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().map(Path::to_owned).context("xtask must be in the workspace root")
}

fn publish_check(root: &Path) -> Result<()> {
    for package in STANDALONE {
        step(package, || cargo(root, &["package", "--package", package, "--allow-dirty"], &[]))?;
    }
    Ok(())
}

fn step(name: &str, run: impl FnOnce() -> Result<()>) -> Result<()> {
    println!("=== {name}");
    let start = Instant::now();
    run().with_context(|| format!("{name} failed"))?;
    println!("=== {name}: passed in {:.0} s", start.elapsed().as_secs_f64());
    Ok(())
}

/// Fails with the list of `problems`, if there are any.
fn report(heading: &str, problems: &[String]) -> Result<()> {
    ensure!(problems.is_empty(), "{heading}:\n  {}", problems.join("\n  "));
    Ok(())
}

fn cargo(root: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Result<()> {
    cargo::run(cargo::command(root).args(arguments).envs(variables.iter().copied()))
}
