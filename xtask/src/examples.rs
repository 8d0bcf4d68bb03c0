//! Builds the projects in `examples/crates` from the packaged crates alone, and runs them.
//!
//! `project` holds the rules for one project, and `workspace` generates the workspace in which all
//! are built. `released` checks the programs of an earlier commit instead.

mod project;
pub(crate) mod released;
mod workspace;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::project::Project;
use crate::archives;
use crate::cargo::{self, Metadata};
use crate::cluster::Cluster;
use crate::process::{self, Programs};
use crate::release::Checkout;

/// The folder of the projects, each named after its crate.
pub(crate) const FOLDER: &str = "examples/crates";
const ENDPOINTS: &str = "KVORUM_ENDPOINT";
const KVNODE: &str = "KVNODE";

#[derive(Debug, Default, clap::Args)]
pub(crate) struct Args {
    /// The crates whose projects to check, such as ring [default: all]
    #[arg(value_name = "CRATE")]
    pub(crate) crates: Vec<String>,
    /// Take kvnode and kvctl from this directory instead of a build of the working tree.
    #[arg(long, value_name = "DIR")]
    pub(crate) programs: Option<PathBuf>,
    /// Also check that each project compiles with only the features that it asks for. Slow.
    #[arg(long)]
    pub(crate) alone: bool,
    /// Only check that the examples and the user docs of this commit compile with the working tree.
    #[arg(long, value_name = "COMMIT", conflicts_with_all = ["crates", "programs", "alone"])]
    pub(crate) from: Option<String>,
}

pub(crate) fn check(root: &Path, args: &Args) -> Result<()> {
    if let Some(commit) = &args.from {
        return released::check(root, commit);
    }
    let metadata = cargo::metadata(root)?;
    let directory = metadata.target_directory.join("outside");
    archives::unpack(&archives::package(root, &metadata)?, &directory.join("packages"))?;
    let projects = read_projects(&root.join(FOLDER), &args.crates)?;
    let problems: Vec<_> = projects.iter().flat_map(|it| it.problems(&metadata)).collect();
    crate::report(&format!("projects that break the rules of {FOLDER}/README.md"), &problems)?;

    let sources = projects.iter().map(|it| format!("{FOLDER}/{}/src/main.rs", it.name));
    let mut rustfmt = process::command(Path::new("rustfmt"));
    cargo::run(rustfmt.current_dir(root).args(["--check", "--edition=2024"]).args(sources))
        .context("a project is not formatted: run this command without --check")?;
    build(root, &metadata, &projects, &directory, args.alone)?;
    run(root, args, &projects, &metadata.target_directory.join("debug"))
}

fn read_projects(folder: &Path, crates: &[String]) -> Result<Vec<Project>> {
    let mut names: Vec<_> = crates.iter().map(|name| cargo::short_name(name).to_owned()).collect();
    if names.is_empty() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            if entry.path().is_dir() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
    }
    names.sort();
    names.dedup();
    let read_project = |name: String| {
        let read = |file: &str| {
            let path = folder.join(&name).join(file);
            fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
        };
        Ok(Project {
            manifest: (read("Cargo.toml")?.parse())
                .with_context(|| format!("cannot parse {FOLDER}/{name}/Cargo.toml"))?,
            source: read("src/main.rs")?,
            expected: read("expected.txt")?,
            name,
        })
    };
    names.into_iter().map(read_project).collect()
}

fn build(
    root: &Path,
    metadata: &Metadata,
    projects: &[Project],
    directory: &Path,
    is_alone_too: bool,
) -> Result<()> {
    archives::mirror(&workspace::members(metadata, projects)?, &directory.join("members"))?;
    let profile = metadata.unoptimised_profile(root)?;
    fs::write(directory.join("Cargo.toml"), workspace::manifest(metadata, projects, profile)?)?;
    fs::copy(root.join("Cargo.lock"), directory.join("Cargo.lock"))?;

    // Sharing the target directory is sound: Cargo identifies a local crate by its path in the
    // workspace, and `packages/kvorum-ring` is not `crates/ring`.
    let checkout =
        Checkout { source: directory.to_owned(), target: metadata.target_directory.clone() };
    let cargo = |task: &str| {
        let mut command = checkout.cargo();
        // Without `--quiet`, Cargo warns of each patch that the selected projects do not use.
        command.args([task, "--quiet"]).env("CARGO_INCREMENTAL", "0");
        command
    };
    let programs = projects.iter().map(|project| format!("--bin={}", project.program()));
    cargo::run(cargo("build").args(["--workspace", "--keep-going"]).args(programs))?;
    for project in projects.iter().filter(|_| is_alone_too) {
        cargo::run(cargo("check").args(["--package", &project.program()]))?;
    }
    Ok(())
}

fn run(root: &Path, args: &Args, projects: &[Project], built: &Path) -> Result<()> {
    let is_read = |variable| projects.iter().any(|project| project.reads(variable));
    let programs = match &args.programs {
        Some(directory) => Some(Programs::in_directory(directory)?),
        None if is_read(ENDPOINTS) || is_read(KVNODE) => {
            Some(Checkout::current(root)?.build_programs()?)
        }
        None => None,
    };
    let work = tempfile::tempdir()?;
    let cluster = (programs.as_ref().filter(|_| is_read(ENDPOINTS)))
        .map(|programs| Cluster::start(programs, 3, work.path(), &[]))
        .transpose()?;

    let mut problems = Vec::new();
    for project in projects {
        let empty = tempfile::tempdir()?;
        let mut command = process::command(&built.join(project.program()));
        command.current_dir(empty.path());
        if let Some(cluster) = cluster.as_ref().filter(|_| project.reads(ENDPOINTS)) {
            command.env(ENDPOINTS, cluster.endpoints());
        }
        if let Some(programs) = &programs {
            command.env(KVNODE, programs.directory().join("kvnode"));
        }
        let result =
            process::complete(&mut command, &work.path().join(&project.name)).and_then(|output| {
                let expected = &project.expected;
                ensure!(
                    output == *expected,
                    "it printed\n{output}but expected.txt has\n{expected}"
                );
                Ok(())
            });
        match result {
            Ok(()) => println!("{}: ok", project.name),
            Err(error) => problems.push(format!("{}: {error:#}", project.name)),
        }
    }
    crate::report("projects that failed", &problems)
}
