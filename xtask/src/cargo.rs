//! Runs Cargo, and reads its description of a workspace.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Deserialize;

pub(crate) use crate::process::{output, text};

/// The feature that exposes a crate's internals to its fuzz targets. It is not a stable interface.
pub(crate) const INTERNAL_FEATURES: [&str; 2] = ["fuzzing", "mutants"];

/// The feature that CI leaves out. The `scylla` driver adds 36 crates, and changes the features of
/// `syn`, so that nearly all others would be compiled twice. `cargo xtask features` checks it.
const COSTLY_FEATURE: &str = "cassandra";

/// The parts of `cargo metadata` that the checks use.
#[derive(Default, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    pub(crate) target_directory: PathBuf,
}

#[derive(Clone, Default, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) description: Option<String>,
    pub(crate) documentation: Option<String>,
    pub(crate) repository: Option<String>,
    pub(crate) manifest_path: PathBuf,
    pub(crate) keywords: Vec<String>,
    pub(crate) categories: Vec<String>,
    /// The table `package.metadata`.
    pub(crate) metadata: serde_json::Value,
    pub(crate) dependencies: Vec<Dependency>,
    pub(crate) features: BTreeMap<String, Vec<String>>,
    /// Empty for `publish = false`.
    pub(crate) publish: Option<Vec<String>>,
    pub(crate) targets: Vec<Target>,
}

#[derive(Clone, Default, Deserialize)]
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

#[derive(Clone, Deserialize)]
pub(crate) struct Target {
    kind: Vec<String>,
}

impl Metadata {
    pub(crate) fn published(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| package.is_published())
    }

    /// The published crates with these names or short names, and all of the workspace that they
    /// need. No names stand for all published crates.
    pub(crate) fn with_dependencies(&self, names: &[String]) -> Result<Self> {
        let mut waiting: Vec<&str> = names.iter().map(String::as_str).collect();
        if waiting.is_empty() {
            waiting.extend(self.published().map(|package| package.name.as_str()));
        }
        let mut found = BTreeMap::new();
        while let Some(name) = waiting.pop() {
            let is_named = |package: &&Package| short_name(&package.name) == short_name(name);
            let package = self.published().find(is_named).with_context(|| {
                format!("no published crate is named `{name}`; crates/README.md lists them")
            })?;
            if found.insert(&package.name, package.clone()).is_none() {
                let siblings = package.dependencies.iter().filter(|on| on.is_published_sibling());
                waiting.extend(siblings.map(|sibling| sibling.name.as_str()));
            }
        }
        let target_directory = self.target_directory.clone();
        Ok(Self { packages: found.into_values().collect(), target_directory })
    }

    /// An argument for Cargo that enables every feature that users may rely on, except for the
    /// costly one.
    pub(crate) fn public_features(&self) -> String {
        features_argument(self.published(), &INTERNAL_FEATURES)
    }

    /// Like `--all-features`, except for the costly one.
    pub(crate) fn tested_features(&self) -> String {
        features_argument(self.packages.iter(), &[])
    }

    /// The profile `dev` of the workspace in `root`, without optimisation of its own crates. A
    /// build elsewhere needs it to reuse the third-party crates that the workspace has compiled.
    pub(crate) fn unoptimised_profile(&self, root: &Path) -> Result<toml::Table> {
        let manifest: toml::Table = std::fs::read_to_string(root.join("Cargo.toml"))?.parse()?;
        let profile = manifest.get("profile").and_then(|it| it.get("dev")?.as_table());
        let mut profile = profile.cloned().unwrap_or_default();
        let overrides = profile.get_mut("package").and_then(toml::Value::as_table_mut);
        for (name, settings) in overrides.into_iter().flatten() {
            if self.packages.iter().any(|package| package.name == *name) {
                *settings = toml::toml! { opt-level = 0 }.into();
            }
        }
        Ok(profile)
    }
}

fn features_argument<'a>(packages: impl Iterator<Item = &'a Package>, omitted: &[&str]) -> String {
    let mut features = Vec::new();
    for package in packages {
        for feature in package.features.keys() {
            if feature != COSTLY_FEATURE && !omitted.contains(&feature.as_str()) {
                features.push(format!("{}/{feature}", package.name));
            }
        }
    }
    format!("--features={}", features.join(","))
}

impl Package {
    pub(crate) fn is_published(&self) -> bool {
        self.publish.as_ref().is_none_or(|registries| !registries.is_empty())
    }

    /// Whether the package is a published library, and not one of the internal parts.
    pub(crate) fn is_public_library(&self) -> bool {
        let has_library = self.targets.iter().any(|target| target.kind == ["lib"]);
        let is_internal = self.metadata["internal"] == true;
        self.is_published() && has_library && !is_internal
    }
}

impl Dependency {
    /// Whether this is a crate of the workspace that the published manifest names. Cargo leaves out
    /// development dependencies without a version.
    pub(crate) fn is_published_sibling(&self) -> bool {
        self.path.is_some() && (self.kind.as_deref() != Some("dev") || self.req != "*")
    }
}

/// The packages, each after those among them that it depends on, and otherwise by name.
pub(crate) fn in_dependency_order<'a>(
    packages: impl IntoIterator<Item = &'a Package>,
) -> Result<Vec<&'a Package>> {
    let mut waiting: BTreeMap<_, _> = packages.into_iter().map(|it| (&it.name, it)).collect();
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let is_awaited =
            |it: &Dependency| it.is_published_sibling() && waiting.contains_key(&it.name);
        let Some(&next) = waiting.values().find(|it| !it.dependencies.iter().any(is_awaited))
        else {
            bail!(
                "a cycle of dependencies holds up {:?}; remove the version from a development \
                 dependency in it",
                waiting.keys()
            );
        };
        waiting.remove(&next.name);
        ordered.push(next);
    }
    Ok(ordered)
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

/// The lines of `cargo tree` for a default build of `program` alone, one for each use of a package.
pub(crate) fn tree(root: &Path, program: &str, options: &[&str]) -> Result<Vec<String>> {
    let mut tree = command(root);
    tree.args(["tree", "--locked", "--prefix=none", "--package", program]).args(options);
    Ok(text(&mut tree)?.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

/// Runs a command on this program's terminal, and fails unless it succeeds.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot start {command:?}"))?;
    if !status.success() {
        bail!("{command:?} ended with {status}");
    }
    Ok(())
}

/// Like [`run`] for a Cargo command, and returns the first line of each warning.
pub(crate) fn warnings(command: &mut Command) -> Result<Vec<String>> {
    let mut child = command.arg("--color=never").stderr(Stdio::piped()).spawn()?;
    let mut warnings = Vec::new();
    for line in BufReader::new(child.stderr.take().context("stderr is piped")?).lines() {
        let line = line?;
        eprintln!("{line}");
        warnings.extend(line.starts_with("warning").then_some(line));
    }
    let status = child.wait()?;
    if !status.success() {
        bail!("{command:?} ended with {status}");
    }
    Ok(warnings)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A package whose dependencies are crates of the workspace, with their requirements.
    pub(crate) fn package(name: &str, version: &str, dependencies: &[(&str, &str)]) -> Package {
        let dependencies = dependencies.iter().map(|&(name, req)| Dependency {
            name: name.into(),
            req: req.into(),
            path: Some(name.into()),
            ..Dependency::default()
        });
        Package {
            name: name.into(),
            version: version.into(),
            dependencies: dependencies.collect(),
            targets: vec![Target { kind: vec!["lib".into()] }],
            ..Package::default()
        }
    }

    #[test]
    fn packages_follow_their_dependencies_and_a_cycle_is_an_error() {
        let mut packages = [
            package("a", "1.0.0", &[("c", "^1"), ("absent", "^1")]),
            package("b", "1.0.0", &[("a", "*")]),
            package("c", "1.0.0", &[("b", "^1")]),
        ];
        assert!(in_dependency_order(&packages).is_err());

        packages[1].dependencies[0].kind = Some("dev".into());
        let order = in_dependency_order(&packages).unwrap();
        assert_eq!(Vec::from_iter(order.iter().map(|it| &it.name)), ["b", "c", "a"]);
    }

    #[test]
    fn a_selection_has_all_that_its_crates_need_and_nothing_else() {
        let packages = vec![
            package("kvorum-app", "1.0.0", &[("kvorum-middle", "^1")]),
            package("kvorum-base", "1.0.0", &[]),
            package("kvorum-middle", "1.0.0", &[("kvorum-base", "^1")]),
            package("kvorum-other", "1.0.0", &[("kvorum-base", "^1")]),
            Package { publish: Some(Vec::new()), ..package("private", "1.0.0", &[]) },
        ];
        let workspace = Metadata { packages, ..Metadata::default() };
        let select = |name: &str| {
            let selected = workspace.with_dependencies(&[name.to_owned()])?.packages;
            anyhow::Ok(Vec::from_iter(selected.into_iter().map(|package| package.name)))
        };
        assert_eq!(select("app").unwrap(), ["kvorum-app", "kvorum-base", "kvorum-middle"]);
        assert_eq!(select("kvorum-base").unwrap(), ["kvorum-base"]);
        assert!(select("private").is_err() && select("typo").is_err());
        assert_eq!(workspace.with_dependencies(&[]).unwrap().packages.len(), 4);
    }

    #[test]
    fn the_feature_for_fuzzing_is_not_public_and_the_costly_one_is_not_built() {
        let features =
            ["cassandra", "edn", "fuzzing", "serde"].map(|name| (name.into(), Vec::new())).into();
        let packages = vec![Package { features, ..package("a", "1.0.0", &[]) }];
        let metadata = Metadata { packages, ..Metadata::default() };
        assert_eq!(metadata.public_features(), "--features=a/edn,a/serde");
        assert_eq!(metadata.tested_features(), "--features=a/edn,a/fuzzing,a/serde");
    }
}
