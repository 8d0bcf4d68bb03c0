//! Decides which crates a release publishes, in which order, and whether their versions are right.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use semver::Version;

use crate::archives::Files;
use crate::cargo::{self, Dependency, Metadata, Package};

/// The manifest as written. Users get the generated one, which includes what is inherited.
const ORIGINAL_MANIFEST: &str = "Cargo.toml.orig";

/// Some crates with all that they need, or the last released version of each.
#[derive(Default)]
pub(super) struct Workspace {
    pub(super) metadata: Metadata,
    /// The packaged files, by package name.
    pub(super) packages: BTreeMap<String, Files>,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The crates to publish, each after its dependencies.
    pub(super) steps: Vec<Step>,
    pub(super) problems: Vec<String>,
}

pub(super) struct Step {
    pub(super) name: String,
    /// Such as `0.1.0 -> 0.1.1`.
    pub(super) versions: String,
    pub(super) reason: String,
}

/// The versions of a crate that the release publishes.
struct Bump {
    /// None for a new crate.
    old: Option<Version>,
    new: Version,
}

pub(super) fn plan(released: &Workspace, current: &Workspace) -> Result<Plan> {
    let mut plan = Plan::default();
    let mut bumps = BTreeMap::new();
    for package in cargo::in_dependency_order(current.metadata.published())? {
        let name = &package.name;
        let files = &current.packages[name];
        let Some(reason) = reason(package, released.packages.get(name), files, &bumps) else {
            continue;
        };
        let old = released.version(name).map(str::parse).transpose()?;
        let bump = Bump { old, new: package.version.parse()? };
        let changelog = files.get(Path::new("CHANGELOG.md")).map_or(&[][..], Vec::as_slice);
        let changelog = String::from_utf8_lossy(changelog);

        let mut problems = Vec::from_iter(bump.problem(&changelog));
        problems.extend(stale_requirements(package, current));
        if !has_entry(&changelog, &package.version) {
            problems.push(format!("describe it in CHANGELOG.md under `## {}`", package.version));
        }
        plan.problems.extend(problems.iter().map(|problem| format!("{name}: {problem}")));
        let versions = match &bump.old {
            Some(old) => format!("{old} -> {}", bump.new),
            None => bump.new.to_string(),
        };
        plan.steps.push(Step { name: name.clone(), versions, reason });
        bumps.insert(name.as_str(), bump);
    }
    Ok(plan)
}

impl Workspace {
    fn version(&self, name: &str) -> Option<&str> {
        self.metadata.published().find(|it| it.name == name).map(|it| it.version.as_str())
    }
}

impl Bump {
    /// Whether Cargo keeps the users of the old version away from the new one.
    fn is_breaking(&self) -> bool {
        self.old.as_ref().is_some_and(|old| {
            let release = Version::new(self.new.major, self.new.minor, self.new.patch);
            release >= next_breaking(old)
        })
    }

    fn problem(&self, changelog: &str) -> Option<String> {
        let old = self.old.as_ref()?;
        if lists_break_since(changelog, old) && !self.is_breaking() {
            return Some(format!(
                "its changelog has a section `Breaking`, so it needs version {}",
                next_breaking(old)
            ));
        }
        if self.new.cmp_precedence(old).is_le() {
            return Some(format!(
                "it has changed since version {old}; raise its version to {}",
                Version::new(old.major, old.minor, old.patch + 1)
            ));
        }
        None
    }
}

fn next_breaking(version: &Version) -> Version {
    match (version.major, version.minor) {
        (0, 0) => Version::new(0, 0, version.patch + 1),
        (0, minor) => Version::new(0, minor + 1, 0),
        (major, _) => Version::new(major + 1, 0, 0),
    }
}

/// Why a crate must be published, if it must.
fn reason(
    package: &Package,
    old: Option<&Files>,
    new: &Files,
    bumps: &BTreeMap<&str, Bump>,
) -> Option<String> {
    let Some(old) = old else { return Some("new".to_owned()) };
    let paths: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let changed: Vec<_> = (paths.into_iter())
        .filter(|path| *path != Path::new(ORIGINAL_MANIFEST) && old.get(*path) != new.get(*path))
        .collect();
    match &changed[..] {
        [] => (package.dependencies.iter())
            .find(|it| it.is_published_sibling() && bumps.contains_key(it.name.as_str()))
            .map(|dependency| format!("its manifest must require the new {}", dependency.name)),
        [path] => Some(format!("{} changed", path.display())),
        paths => Some(format!("{} files changed", paths.len())),
    }
}

/// A crate is tested only with the current version of its siblings, so it must accept no older one.
/// That includes a sibling which was released alone earlier, and is unchanged now.
fn stale_requirements(package: &Package, current: &Workspace) -> BTreeSet<String> {
    let mut problems = BTreeSet::new();
    for Dependency { name, req, .. } in
        package.dependencies.iter().filter(|dependency| dependency.is_published_sibling())
    {
        let Some(version) = current.version(name) else { continue };
        // Build metadata has no meaning in a requirement.
        let version = version.split_once('+').map_or(version, |(version, _)| version);
        if req.trim_start_matches(['^', '=']) != version {
            problems.insert(format!(
                "require version {version} of {name}, in the workspace's manifest"
            ));
        }
    }
    problems
}

/// Whether the changelog has text under a heading that starts with this version.
fn has_entry(changelog: &str, version: &str) -> bool {
    entries(changelog).any(|entry| entry.version == version && !entry.text.trim().is_empty())
}

/// Whether an entry above that of the `released` version has the heading `### Breaking`.
fn lists_break_since(changelog: &str, released: &Version) -> bool {
    let released = released.to_string();
    let mut newer = entries(changelog).take_while(|entry| entry.version != released);
    newer.any(|entry| entry.text.lines().any(|line| line.trim_end() == "### Breaking"))
}

/// The part of a changelog under one heading of level two.
struct Entry<'a> {
    /// The first word of the heading: a version, or `Unreleased`.
    version: &'a str,
    text: &'a str,
}

/// The entries of a changelog, newest first.
fn entries(changelog: &str) -> impl Iterator<Item = Entry<'_>> {
    changelog.split("\n## ").skip(1).map(|section| {
        let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
        Entry { version: heading.split(' ').next().unwrap_or(heading), text }
    })
}
