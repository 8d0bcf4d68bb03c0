//! Runs Cargo, and reads its description of a workspace.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde::Deserialize;

/// The parts of `cargo metadata` that the checks use.
#[derive(Deserialize)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    pub(crate) target_directory: PathBuf,
}

#[derive(Default, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) dependencies: Vec<Dependency>,
    pub(crate) features: BTreeMap<String, Vec<String>>,
    /// Empty for `publish = false`.
    pub(crate) publish: Option<Vec<String>>,
    pub(crate) targets: Vec<Target>,
}

#[derive(Default, Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// The version requirement; `*` if there is none.
    pub(crate) req: String,
    /// `dev`, `build`, or none for a normal one.
    pub(crate) kind: Option<String>,
    /// Set for crates of the workspace.
    pub(crate) path: Option<String>,
    pub(crate) features: Vec<String>,
    pub(crate) uses_default_features: bool,
    /// The platforms that have this dependency, if not all do.
    pub(crate) target: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Target {
    kind: Vec<String>,
}

impl Metadata {
    pub(crate) fn published(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| package.is_published())
    }
}

impl Package {
    pub(crate) fn is_published(&self) -> bool {
        self.publish.as_ref().is_none_or(|registries| !registries.is_empty())
    }

    /// The crate name of the package's library, if it has one and may be published.
    pub(crate) fn published_library(&self) -> Option<String> {
        let has_library = self.targets.iter().any(|target| target.kind == ["lib"]);
        (self.is_published() && has_library).then(|| self.name.replace('-', "_"))
    }
}

/// The name of a package without the prefix `kvorum-`.
pub(crate) fn short_name(name: &str) -> &str {
    name.strip_prefix("kvorum-").unwrap_or(name)
}

/// The Cargo that started this program, in the workspace `root`.
pub(crate) fn command(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    command
}

pub(crate) fn metadata(root: &Path) -> Result<Metadata> {
    let json = output(command(root).args(["metadata", "--no-deps", "--format-version", "1"]))?;
    serde_json::from_slice(&json).context("cannot parse the output of `cargo metadata`")
}

/// Runs a command on this program's terminal, and fails unless it succeeds.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot start {command:?}"))?;
    if !status.success() {
        bail!("{command:?} ended with {status}");
    }
    Ok(())
}

/// The standard output of a command that must succeed.
pub(crate) fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    if !output.status.success() {
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|s| String::from_utf8_lossy(s));
        bail!("{command:?} ended with {}:\n{stdout}{stderr}", output.status);
    }
    Ok(output.stdout)
}
