//! `cargo xtask release`: prints the plan of the next release, and rehearses it.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::plan::{self, Workspace};
use super::{Checkout, LATEST, NAMES_TAKEN};
use crate::{archives, cargo, verify};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Skip the dry run, which builds every changed crate from its package.
    #[arg(long)]
    skip_dry_run: bool,
    /// Do the dry run without building the packages.
    #[arg(long, conflicts_with = "skip_dry_run")]
    no_verify: bool,
    /// Build the packages in this directory, reusing its contents [default: target/verify]
    #[arg(long, value_name = "DIR", conflicts_with = "skip_dry_run")]
    target_dir: Option<PathBuf>,
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<()> {
    let (released, current) = (read(&Checkout::of(root, LATEST)?.source)?, read(root)?);
    let plan = plan::plan(&released, &current)?;
    if plan.steps.is_empty() {
        println!("no crate has changed since {LATEST}");
        return Ok(());
    }
    println!("changed since {LATEST}, in the order of publishing:");
    for step in &plan.steps {
        println!("  {:<20}{:<18}{}", step.name, step.versions, step.reason);
    }
    crate::report("the release is not ready", &plan.problems)?;

    let mut packages = Vec::new();
    for step in &plan.steps {
        if is_name_taken(&step.name) {
            println!("{} is left out: another project has that name on crates.io", step.name);
        } else {
            packages.push(format!("--package={}", step.name));
        }
    }
    if packages.is_empty() {
        return Ok(());
    }
    if !args.skip_dry_run {
        for package in current.metadata.published() {
            let is_unchanged = plan.steps.iter().all(|step| step.name != package.name);
            if is_unchanged && !is_name_taken(&package.name) && !is_in_registry(root, package)? {
                println!("{} is included: crates.io lacks its current version", package.name);
                packages.push(format!("--package={}", package.name));
            }
        }
        let checkout = verify::checkout(root, &current.metadata, args.target_dir.as_deref())?;
        let mut command = checkout.cargo();
        command.args(["publish", "--dry-run", "--locked", "--allow-dirty"]).args(&packages);
        command.args(args.no_verify.then_some("--no-verify")).env("CARGO_INCREMENTAL", "0");
        crate::step("dry run", || {
            // A dry run only warns of a version that the registry has, which a real one refuses.
            let mut warnings = cargo::warnings(&mut command)?;
            warnings.retain(|line| !line.contains("aborting upload due to dry run"));
            crate::report("resolve these warnings before publishing", &warnings)
        })?;
    }
    println!("to publish, commit and run:\n  cargo publish --locked {}", packages.join(" "));
    Ok(())
}

fn is_name_taken(name: &str) -> bool {
    NAMES_TAKEN.iter().any(|(taken, _)| *taken == name)
}

fn is_in_registry(root: &Path, package: &cargo::Package) -> Result<bool> {
    let version = format!("{}@{}", package.name, package.version);
    match cargo::output(cargo::command(root).args(["info", "--registry=crates-io", &version])) {
        Ok(_) => Ok(true),
        Err(error) if error.to_string().contains("could not find") => Ok(false),
        Err(error) => Err(error),
    }
}

fn read(root: &Path) -> Result<Workspace> {
    let metadata = cargo::metadata(root)?;
    Ok(Workspace { packages: archives::package(root, &metadata)?, metadata })
}
