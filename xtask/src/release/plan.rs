//! Decides which crates a release publishes, in which order, and whether their versions are right.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use semver::{Version, VersionReq};

use crate::api::Comparison;
use crate::archives::Files;
use crate::cargo::{self, Metadata, Package};

/// The manifest as written. Users get the generated one, which includes what is inherited.
const ORIGINAL_MANIFEST: &str = "Cargo.toml.orig";

/// The crates of one commit.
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

/// `apis` has the libraries by crate name, with underscores.
pub(super) fn plan(
    released: &Workspace,
    current: &Workspace,
    apis: &BTreeMap<String, Comparison>,
) -> Result<Plan> {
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
        let api = package.published_library().and_then(|library| apis.get(&library));

        let mut problems = Vec::from_iter(bump.problem(api.and_then(|it| breakage(it, &bumps))));
        problems.extend(stale_requirements(package, &bumps));
        if !has_entry(files, &package.version) {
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

    fn problem(&self, breakage: Option<String>) -> Option<String> {
        let old = self.old.as_ref()?;
        match breakage {
            Some(breakage) if !self.is_breaking() => Some(format!(
                "a breaking change needs version {}, or must be undone: {breakage}",
                next_breaking(old)
            )),
            _ if self.new.cmp_precedence(old).is_le() => Some(format!(
                "it has changed since version {old}; raise its version to {}",
                Version::new(old.major, old.minor, old.patch + 1)
            )),
            _ => None,
        }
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

/// What breaks the users of a library: its own API, or a new incompatible version of a crate whose
/// types are in that API.
fn breakage(api: &Comparison, bumps: &BTreeMap<&str, Bump>) -> Option<String> {
    if !api.breaks.is_empty() {
        return Some(api.breaks.join("\n"));
    }
    let is_exposed = |name: &str| api.released.contains(&format!("{}::", name.replace('-', "_")));
    let (name, bump) = bumps.iter().find(|(name, bump)| bump.is_breaking() && is_exposed(name))?;
    Some(format!("its API has types of {name}, whose version {} is incompatible", bump.new))
}

/// A crate is tested only with the current version of its siblings, so it must accept no older one.
fn stale_requirements(package: &Package, bumps: &BTreeMap<&str, Bump>) -> BTreeSet<String> {
    let siblings = package.dependencies.iter().filter(|it| it.is_published_sibling());
    siblings
        .filter_map(|dependency| {
            let Bump { old, new } = bumps.get(dependency.name.as_str())?;
            let requirement = VersionReq::parse(&dependency.req).unwrap_or(VersionReq::STAR);
            let accepts_old = old.as_ref().is_some_and(|it| it != new && requirement.matches(it));
            (accepts_old || !requirement.matches(new)).then(|| {
                format!("require version {new} of {}, in the workspace's manifest", dependency.name)
            })
        })
        .collect()
}

/// Whether the changelog has text under a heading that starts with this version.
fn has_entry(files: &Files, version: &str) -> bool {
    let Some(changelog) = files.get(Path::new("CHANGELOG.md")) else { return false };
    String::from_utf8_lossy(changelog).split("\n## ").skip(1).any(|section| {
        let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
        heading.split(' ').next() == Some(version) && !text.trim().is_empty()
    })
}
