//! The generated workspace in which the projects are built.
//!
//! Cargo reuses a compiled dependency only if its version, profile and features are the same. The
//! workspace therefore has Kvorum's lock file and profile, and a member that is never compiled but
//! asks for every third-party crate with the features that Kvorum's tests give it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use toml::{Table, toml};

use super::project::Project;
use crate::archives::Files;
use crate::cargo::Metadata;

const FEATURES_MEMBER: &str = "shared-features";

/// The root manifest, with this profile `dev`.
pub(super) fn manifest(
    metadata: &Metadata,
    projects: &[Project],
    profile: Table,
) -> Result<String> {
    let names = projects.iter().map(|project| project.name.as_str()).chain([FEATURES_MEMBER]);
    let members: Vec<_> = names.map(|name| format!("members/{name}")).collect();
    let mut patches = Table::new();
    for package in metadata.published() {
        let path = format!("packages/{}", package.name);
        patches.insert(package.name.clone(), toml! { path = path }.into());
    }
    let manifest = toml! {
        [workspace]
        resolver = "3"
        members = members
        exclude = ["packages"]
        [patch]
        crates-io = patches
        [profile]
        dev = profile
    };
    Ok(toml::to_string(&manifest)?)
}

/// The files of the folder `members`.
pub(super) fn members(metadata: &Metadata, projects: &[Project]) -> Result<Files> {
    let mut files = Files::new();
    let mut add = |member: &str, path, text: String| {
        files.insert(Path::new(member).join(path), text.into_bytes());
    };
    for project in projects {
        let mut manifest = project.manifest.clone();
        manifest.insert("lints".to_owned(), toml! { rust.warnings = "deny" }.into());
        add(&project.name, "Cargo.toml", toml::to_string(&manifest)?);
        add(&project.name, "src/main.rs", project.source.clone());
    }
    add(FEATURES_MEMBER, "Cargo.toml", toml::to_string(&shared_features(metadata))?);
    add(FEATURES_MEMBER, "src/lib.rs", String::new());
    add(FEATURES_MEMBER, "build.rs", "fn main() {}\n".to_owned());
    Ok(files)
}

/// A manifest with the union of the workspace's third-party dependencies.
fn shared_features(metadata: &Metadata) -> Table {
    let mut wanted: BTreeMap<_, (&str, bool, BTreeSet<&str>)> = BTreeMap::new();
    for package in &metadata.packages {
        for it in package.dependencies.iter().filter(|it| it.path.is_none() && it.target.is_none())
        {
            let is_for_build = it.kind.as_deref() == Some("build");
            let (requirement, has_defaults, features) =
                wanted.entry((is_for_build, &it.name)).or_default();
            *requirement = &it.req;
            *has_defaults |= it.uses_default_features;
            features.extend(it.features.iter().map(String::as_str));
            features.extend(package.features.values().flatten().filter_map(|enabled| {
                let (dependency, feature) = enabled.split_once('/')?;
                (dependency.trim_end_matches('?') == it.name).then_some(feature)
            }));
        }
    }
    let (mut normal, mut build) = (Table::new(), Table::new());
    for ((is_for_build, name), (requirement, has_defaults, features)) in wanted {
        let features = Vec::from_iter(features);
        let dependency = toml! {
            version = requirement
            default-features = has_defaults
            features = features
        };
        if is_for_build { &mut build } else { &mut normal }.insert(name.clone(), dependency.into());
    }
    toml! {
        dependencies = normal
        build-dependencies = build
        [package]
        name = FEATURES_MEMBER
        edition = "2024"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo::{Dependency, Package};
    use crate::examples::project::tests::project;

    #[test]
    fn third_party_features_are_united_and_own_crates_left_out() {
        let tokio = |feature: &str, kind: Option<&str>| Dependency {
            name: "tokio".into(),
            req: "^1".into(),
            kind: kind.map(Into::into),
            features: vec![feature.into()],
            ..Dependency::default()
        };
        let own = Dependency { name: "own".into(), path: Some("x".into()), ..Default::default() };
        let package = Package {
            dependencies: vec![
                tokio("rt", None),
                tokio("macros", Some("dev")),
                tokio("fs", Some("build")),
                own,
            ],
            features: [("x".into(), vec!["tokio?/net".into(), "own/serde".into()])].into(),
            ..Package::default()
        };
        let found =
            shared_features(&Metadata { packages: vec![package], target_directory: "".into() });
        let expected = toml! {
            tokio = { version = "^1", default-features = false, features = ["macros", "net", "rt"] }
        };
        assert_eq!(found["dependencies"], expected.into());
        assert_eq!(found["build-dependencies"]["tokio"]["features"], vec!["fs", "net"].into());
    }

    #[test]
    fn an_internal_crate_comes_from_its_package_too() {
        let metadata = serde_json::json!({ "internal": true });
        let packages = vec![Package { name: "part".into(), metadata, ..Package::default() }];
        let text = manifest(&Metadata { packages, ..Metadata::default() }, &[], Table::new());
        let manifest: Table = text.unwrap().parse().unwrap();
        assert_eq!(manifest["patch"], toml! { crates-io.part.path = "packages/part" }.into());
    }

    #[test]
    fn a_project_is_built_with_warnings_denied() {
        let metadata = Metadata { packages: Vec::new(), target_directory: "".into() };
        let files = members(&metadata, &[project("")]).unwrap();
        let manifest: Table = toml::from_slice(&files[Path::new("ring/Cargo.toml")]).unwrap();
        assert_eq!(manifest["lints"]["rust"]["warnings"].as_str(), Some("deny"));
    }
}
