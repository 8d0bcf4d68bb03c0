//! `cargo xtask release`: checks the chosen crates, rehearses their release, and prints its
//! commands.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::commands::{self, Upload};
use super::plan::{self, Plan, Workspace};
use super::{NAMES_TAKEN, baseline, listing};
use crate::cargo::{self, Metadata, Package};
use crate::{archives, crates, verify};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The crates to release with their dependencies, such as ring [default: all]
    #[arg(value_name = "CRATE")]
    crates: Vec<String>,
    /// First edit these crates for crates.io: put versions instead of paths into their READMEs, and
    /// let them inherit the workspace's `repository`.
    #[arg(long)]
    fix: bool,
    /// Stop after the checks, without asking crates.io or building the packages.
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
    let workspace = cargo::metadata(root)?;
    let selected = workspace.with_dependencies(&args.crates)?;
    let mut problems = check_listings(root, &selected, &workspace, args.fix)?;
    let current = Workspace { packages: archives::package(root, &selected)?, metadata: selected };
    let plan = plan::plan(&baseline::read(root, &current.metadata)?, &current)?;
    if plan.steps.is_empty() {
        println!("none of these crates has changed since its last release");
    } else {
        println!("changed since their last release, in the order of publishing:");
    }
    for step in &plan.steps {
        println!("  {:<20}{:<18}{}", step.name, step.versions, step.reason);
    }
    problems.extend(plan.problems.iter().cloned());
    problems.extend(crates::problems(root, &workspace, &current.packages)?);
    crate::report("the release is not ready", &problems)?;
    if args.skip_dry_run {
        println!("the checks have passed; run this without --skip-dry-run to get the commands");
        return Ok(());
    }

    let uploads = uploads(root, &current.metadata, &plan)?;
    if uploads.is_empty() {
        println!("there is nothing to publish");
        return Ok(());
    }
    crate::step("dry run", || dry_run(root, args, &workspace, &uploads))?;
    println!("to publish, commit and run:");
    for line in commands::lines(&uploads) {
        println!("  {line}");
    }
    Ok(())
}

/// Returns the edits that the crates still need for crates.io, or makes them if `fix` is set.
fn check_listings(
    root: &Path,
    selected: &Metadata,
    workspace: &Metadata,
    fix: bool,
) -> Result<Vec<String>> {
    let repository = listing::repository(root)?;
    if repository.is_none() {
        println!(
            "crates.io will show no repository: Cargo.toml has no `repository` under \
             [workspace.package]"
        );
    }
    let mut problems = Vec::new();
    for package in selected.published().filter(|package| !is_name_taken(package)) {
        for edit in listing::edits(package, workspace, repository.as_deref())? {
            let path = edit.path.strip_prefix(root).unwrap_or(&edit.path).display();
            if fix {
                fs::write(&edit.path, edit.text).with_context(|| format!("cannot write {path}"))?;
                println!("edited {path}");
            } else {
                problems.push(format!("{path}: {}; --fix does that", edit.purpose));
            }
        }
    }
    Ok(problems)
}

/// The changed crates, and the others that crates.io lacks, each after its dependencies.
fn uploads(root: &Path, selected: &Metadata, plan: &Plan) -> Result<Vec<Upload>> {
    let mut uploads = Vec::new();
    for package in cargo::in_dependency_order(selected.published())? {
        let Package { name, version, .. } = package;
        if is_name_taken(package) {
            println!("{name} is left out: another project has that name on crates.io");
            continue;
        }
        let is_new_name = !is_in_registry(root, name)?;
        if plan.steps.iter().all(|step| step.name != *name) {
            if !is_new_name && is_in_registry(root, &format!("{name}@{version}"))? {
                continue;
            }
            println!("{name} is included: crates.io lacks its current version");
        }
        uploads.push(Upload { name: name.clone(), version: version.clone(), is_new_name });
    }
    Ok(uploads)
}

fn dry_run(root: &Path, args: &Args, workspace: &Metadata, uploads: &[Upload]) -> Result<()> {
    let checkout = verify::checkout(root, workspace, args.target_dir.as_deref())?;
    let mut command = checkout.cargo();
    command.args(["publish", "--dry-run", "--locked", "--allow-dirty"]);
    command.args(uploads.iter().map(|upload| format!("--package={}", upload.name)));
    command.args(args.no_verify.then_some("--no-verify")).env("CARGO_INCREMENTAL", "0");
    // A dry run only warns of a version that the registry has, which a real one refuses.
    let mut warnings = cargo::warnings(&mut command)?;
    warnings.retain(|line| !line.contains("aborting upload due to dry run"));
    crate::report("resolve these warnings before publishing", &warnings)
}

fn is_name_taken(package: &Package) -> bool {
    NAMES_TAKEN.iter().any(|(taken, _)| *taken == package.name)
}

/// Whether crates.io has the package `NAME` or `NAME@VERSION`.
fn is_in_registry(root: &Path, package: &str) -> Result<bool> {
    match cargo::output(cargo::command(root).args(["info", "--registry=crates-io", package])) {
        Ok(_) => Ok(true),
        Err(error) if error.to_string().contains("could not find") => Ok(false),
        Err(error) => Err(error),
    }
}
