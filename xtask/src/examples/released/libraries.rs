//! Finds the libraries that the workspace's tests are compiled with.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::{cargo, ci};

/// The parts of a line of `cargo build --message-format=json` that describe a compiled target.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    target: Target,
    filenames: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

/// The arguments that offer `rustc` every library of the workspace, and all their dependencies.
/// Libraries that are out of date are built first.
pub(super) fn rustc_arguments(root: &Path) -> Result<Vec<String>> {
    let mut build = ci::everything(root, "build")?;
    // Selecting a test gives the libraries the features that they have in all tests.
    build.args(["--lib", "--test=processes", "--message-format=json-render-diagnostics"]);
    let messages = cargo::text(build.stderr(Stdio::inherit()))?;

    let mut builds: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    let mut wire_metadata = String::new();
    // Cargo gives each crate a directory of its own.
    let mut directories = BTreeSet::new();
    for line in messages.lines() {
        // The other messages are about build scripts, and the end of the build.
        let Ok(artifact) = serde_json::from_str::<Artifact>(line) else { continue };
        let parents = artifact.filenames.iter().filter_map(|file| file.parent());
        directories.extend(parents.map(|parent| format!("-Ldependency={}", parent.display())));
        if artifact.target.kind != ["lib"] {
            continue;
        }
        let metadata = artifact
            .filenames
            .into_iter()
            .find(|file| file.extension().is_some_and(|extension| extension == "rmeta"))
            .with_context(|| format!("Cargo names no metadata for {}", artifact.target.name))?;
        if artifact.manifest_path.starts_with(root.join("crates/wire")) {
            wire_metadata = String::from_utf8_lossy(&fs::read(&metadata)?).into_owned();
        }
        builds.entry(artifact.target.name).or_default().push(metadata);
    }

    let mut arguments = Vec::from_iter(directories);
    for (name, files) in &builds {
        let file = files.iter().find(|file| is_named_in(&wire_metadata, file)).unwrap_or(&files[0]);
        arguments.push(format!("--extern={name}={}", file.display()));
    }
    Ok(arguments)
}

/// Whether a crate with this metadata was compiled against the library in `file`.
///
/// Build scripts get their own builds of `bytes` and `prost`, whose types differ from those in our
/// API, and Cargo's messages do not say which build is which. But a crate's metadata lists the hash
/// in the file name of each dependency, and `kvorum-wire` depends on both.
fn is_named_in(metadata: &str, file: &Path) -> bool {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    stem.rsplit_once('-').is_some_and(|(_, hash)| metadata.contains(hash))
}
