//! Finds the last released package of each crate: that of its newest tag, or else of `LATEST`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use semver::Version;

use super::plan::Workspace;
use super::{Checkout, LATEST, git};
use crate::archives;
use crate::cargo::{self, Metadata};

/// The name of the tag that marks the commit from which this version was published.
pub(super) fn tag(name: &str, version: &str) -> String {
    format!("{name}-v{version}")
}

/// The last released version of each of the `selected` crates that has one.
pub(super) fn read(root: &Path, selected: &Metadata) -> Result<Workspace> {
    let latest = cargo::metadata(&Checkout::of(root, LATEST)?.source)?;
    let tags = cargo::text(git(root).args(["tag", "--list"]))?;
    let mut names_by_revision: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for package in selected.published() {
        let in_latest = latest.published().find(|old| old.name == package.name);
        let version = in_latest.map(|old| old.version.parse()).transpose()?;
        let revision = newer_tag(&tags, &package.name, version).unwrap_or(LATEST);
        names_by_revision.entry(revision).or_default().push(&package.name);
    }

    let mut released = Workspace::default();
    for (revision, names) in names_by_revision {
        let source = Checkout::of(root, revision)?.source;
        let mut metadata = cargo::metadata(&source)?;
        metadata.packages.retain(|old| old.is_published() && names.contains(&old.name.as_str()));
        // Without any package named, Cargo would take the whole workspace.
        if !metadata.packages.is_empty() {
            released.packages.extend(archives::package(&source, &metadata)?);
            released.metadata.packages.extend(metadata.packages);
        }
    }
    Ok(released)
}

/// The crate's tag with the highest version, if that is above `known`. `tags` has one on each line.
fn newer_tag<'a>(tags: &'a str, name: &str, known: Option<Version>) -> Option<&'a str> {
    let prefix = tag(name, "");
    let versions = tags.lines().filter_map(|tag| {
        let version: Version = tag.strip_prefix(&prefix)?.parse().ok()?;
        Some((version, tag))
    });
    let (version, tag) = versions.max()?;
    known.is_none_or(|known| version > known).then_some(tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_tag_of_a_crate_counts_if_it_is_newer_than_the_last_whole_release() {
        let tags = "tls-client-v0.9.0\ntls-v0.1.10\ntls-v0.1.9\ntls-very-old\nv1.0.0";
        assert_eq!(newer_tag(tags, "tls", None), Some("tls-v0.1.10"));
        assert_eq!(newer_tag(tags, "tls", Some(Version::new(0, 1, 9))), Some("tls-v0.1.10"));
        assert_eq!(newer_tag(tags, "tls", Some(Version::new(0, 1, 10))), None);
        assert_eq!(newer_tag(tags, "ring", None), None);
    }
}
