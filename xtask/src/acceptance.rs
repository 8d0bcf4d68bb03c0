//! Checks that are too slow for CI, to be run before a release.
//!
//! To add a part, write a module with a function `run(&Context)`, and give it a variant in `Part`.
//! `cluster` and `process` start real programs for it.

mod backup;
mod benches;
mod centres;
mod churn;
mod docker_context;
mod follow;
mod gossip;
mod install;
mod large;
pub(crate) mod long;
mod moves;
mod packages;
mod upgrade;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use crate::process::Programs;
use crate::release::{self, Checkout};
use crate::{cargo, ci, examples, features};

/// The commits of the releases that have a rolling upgrade.
const RELEASES: [&str; 4] = ["2819341", "b6c8fef", "9bfa14d", release::LATEST];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The part to run [default: all]
    part: Option<Part>,
    /// The released commits to upgrade from; each is built once, in target/released.
    #[arg(long, value_name = "COMMIT", default_values = RELEASES)]
    from: Vec<String>,
    /// Take the released kvnode, kvctl and kvbench from this directory instead of building them.
    #[arg(long, value_name = "DIR", conflicts_with = "from")]
    old_programs: Option<PathBuf>,
    /// Test the programs in this directory instead of a build of the working tree.
    #[arg(long, value_name = "DIR")]
    new_programs: Option<PathBuf>,
    /// For `install` and `docker-context`: build with the profile dev.
    #[arg(long)]
    dev: bool,
    /// For `install` and `docker-context`: build in this directory, reusing its contents
    /// [default: target/verify]
    #[arg(long, value_name = "DIR")]
    target_dir: Option<PathBuf>,
    /// For `large`: the size, where 1 is 5 GB per node and then 10 million Redis keys.
    #[arg(long, default_value_t = 0.1)]
    scale: f64,
    /// For `large`: the data sets to run. They have values of 2 kB, 9 kB and 20 bytes.
    #[arg(long, value_parser = large::KEYSPACES, default_values = large::KEYSPACES)]
    keyspace: Vec<String>,
    /// For `upgrade`: flags for the nodes of both versions, such as `--shards 4`.
    #[arg(last = true)]
    node_flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Upgrades a cluster of each released commit node by node, under `kvbench verify`; needs
    /// root for network namespaces.
    Upgrade,
    /// Runs the other tests in modules named `acceptance`, with optimised programs.
    Tests,
    /// Runs the tests in modules named `long`, and the longest simulations.
    Long,
    /// Runs the tests of placement `single` on `range`, while ranges move all the time.
    Moves,
    /// Cuts off one of two data centres that are 80 ms apart, and measures its return; needs root.
    Centres,
    /// Backs up and restores a million pairs, and a gigabyte, with optimised programs.
    Backup,
    /// Follows a Redis with a million keys through failures, and exports them again.
    Follow,
    /// Writes expiring keys for twenty minutes; disk use, memory and scan time must stay level.
    Churn,
    /// Overwrites, crashes, replaces and grows nodes with far more data than memory.
    Large,
    /// Compiles each crate alone, and runs its example project against its package.
    Crates,
    /// Forms a gossip group with kvorum-tokio across network namespaces; needs root.
    Gossip,
    /// Compiles and lints the packages in benches/; needs a C++ compiler and libclang.
    Benches,
    /// Installs the Debian package and runs the image, in a private root directory; needs root.
    Packages,
    /// Compiles the image's programs from the files that .dockerignore admits; needs buildah.
    DockerContext,
    /// Verifies all crates' packages, installs the programs from them and from Git, and runs the
    /// quick start.
    Install,
}

/// The inputs of a part.
struct Context<'a> {
    root: &'a Path,
    args: &'a Args,
    /// An empty directory for data and logs. It is kept until the part runs again.
    directory: PathBuf,
}

impl Context<'_> {
    fn old_programs(&self) -> Result<Vec<Programs>> {
        let build = |commit: &String| Checkout::of(self.root, commit)?.build_programs();
        match &self.args.old_programs {
            Some(directory) => Ok(vec![Programs::in_directory(directory)?]),
            None => self.args.from.iter().map(build).collect(),
        }
    }

    fn new_programs(&self) -> Result<Programs> {
        match &self.args.new_programs {
            Some(directory) => Programs::in_directory(directory),
            None => Checkout::current(self.root)?.build_programs(),
        }
    }

    /// For checks of time and memory, whose bounds are those of the programs that ship.
    fn optimised_programs(&self) -> Result<Programs> {
        match &self.args.new_programs {
            Some(directory) => Programs::in_directory(directory),
            None => Checkout::current(self.root)?.build_optimised_programs(),
        }
    }

    /// Runs the tests of a module one by one with optimised programs, and shows their figures.
    fn run_measuring_tests(&self, module: &str) -> Result<()> {
        let programs = self.optimised_programs()?;
        cargo::run(
            ci::ignored_tests(self.root, &[])?
                .args(["--nocapture", "--test-threads=1", module])
                .env("TESTS_PROGRAMS", programs.directory())
                // The data takes several gigabytes, and the usual directory may be in memory.
                .env("TMPDIR", &self.directory),
        )
    }
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let parts = args.part.as_ref().map_or(Part::value_variants(), std::slice::from_ref);
    for part in parts {
        let name = part.to_possible_value().context("every part has a name")?;
        let directory = Checkout::current(root)?.target.join("acceptance").join(name.get_name());
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        fs::create_dir_all(&directory)?;
        let context = Context { root, args, directory };
        let run = match part {
            Part::Upgrade => upgrade::run,
            Part::Tests => tests,
            Part::Long => long::run,
            Part::Moves => moves::run,
            Part::Centres => centres::run,
            Part::Backup => backup::run,
            Part::Follow => follow::run,
            Part::Churn => churn::run,
            Part::Large => large::run,
            Part::Crates => crates,
            Part::Gossip => gossip::run,
            Part::Benches => benches::run,
            Part::Packages => packages::run,
            Part::DockerContext => docker_context::run,
            Part::Install => install::run,
        };
        println!("data and logs: {}", context.directory.display());
        crate::step(name.get_name(), || run(&context))?;
    }
    Ok(())
}

fn crates(context: &Context<'_>) -> Result<()> {
    features::check(context.root, &[])?;
    let programs = context.args.new_programs.clone();
    examples::check(context.root, &examples::Args { programs, ..Default::default() })
}

fn tests(context: &Context<'_>) -> Result<()> {
    // Its acceptance tests search thousands of seeds, which takes too long without optimisation.
    let optimised = ["kvorum-journal"];
    let filter = [
        "acceptance::",
        "--skip",
        backup::MODULE,
        "--skip",
        follow::MODULE,
        &ci::one_thread_per_cpu(),
    ];
    let programs = context.optimised_programs()?;
    let mut tests = ci::ignored_tests(context.root, &optimised)?;
    cargo::run(tests.env("TESTS_PROGRAMS", programs.directory()).args(filter))?;
    cargo::run(ci::simulations(context.root, &optimised).args(filter))
}
