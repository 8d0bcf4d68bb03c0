//! Checks that the package of every published crate is complete on its own.
//!
//! `manifest` checks what crates.io and docs.rs show, and `links` the Markdown files.

mod manifest;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::archives::{self, Files};
use crate::cargo::{self, Metadata};
use crate::examples;

const DOCUMENTS: [&str; 2] = ["README.md", "CHANGELOG.md"];
const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

pub(crate) fn check(root: &Path) -> Result<()> {
    let metadata = cargo::metadata(root)?;
    let packages = archives::package(root, &metadata)?;
    crate::report("crates that are not ready to publish", &problems(root, &metadata, &packages)?)
}

/// The problems of these `packages`, which may be only some of the workspace.
pub(crate) fn problems(
    root: &Path,
    metadata: &Metadata,
    packages: &BTreeMap<String, Files>,
) -> Result<Vec<String>> {
    let mut licences = Files::new();
    for name in LICENCES {
        licences.insert(name.into(), fs::read(root.join(name))?);
    }
    let mut problems = Vec::new();
    for package in metadata.published() {
        let Some(files) = packages.get(&package.name) else { continue };
        let mut found = manifest::problems(package, metadata);
        found.extend(missing_files(files, &licences));
        found.extend(crate::links::problems(files));
        let project = Path::new(examples::FOLDER).join(cargo::short_name(&package.name));
        if package.is_public_library() && !root.join(&project).is_dir() {
            found.push(format!("add a project that uses it in {}", project.display()));
        }
        problems.extend(found.iter().map(|problem| format!("{}: {problem}", package.name)));
    }
    Ok(problems)
}

fn missing_files(files: &Files, licences: &Files) -> Vec<String> {
    let is_missing = |name: &&str| files.get(Path::new(name)).is_none_or(Vec::is_empty);
    let documents = DOCUMENTS.into_iter().filter(is_missing);
    let licences = licences.iter().filter(|(name, text)| files.get(*name) != Some(text));
    (documents.map(|name| format!("its package has no {name}")))
        .chain(licences.map(|(name, _)| {
            format!("its package needs a copy of the workspace's {}", name.display())
        }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archives::files;

    #[test]
    fn a_package_has_its_documents_and_the_licence_texts() {
        let licences = files(&[("LICENSE-MIT", "terms")]);
        let whole = files(&[("README.md", "a"), ("CHANGELOG.md", "b"), ("LICENSE-MIT", "terms")]);
        assert_eq!(missing_files(&whole, &licences), [""; 0]);
        assert_eq!(
            missing_files(&files(&[("README.md", ""), ("LICENSE-MIT", "../LICENSE")]), &licences),
            [
                "its package has no README.md",
                "its package has no CHANGELOG.md",
                "its package needs a copy of the workspace's LICENSE-MIT"
            ]
        );
    }
}
