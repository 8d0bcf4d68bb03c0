//! What a crate's page on crates.io needs, and the repository lacks until the crate is published:
//! dependencies by version in its README, and the address of the repository.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use semver::Version;

use crate::cargo::{Metadata, Package};

const INHERITED_LICENCE: &str = "license.workspace = true\n";
const INHERITED_REPOSITORY: &str = "repository.workspace = true\n";

/// The new content of a file.
pub(super) struct Edit {
    pub(super) path: PathBuf,
    pub(super) text: String,
    /// What the edit achieves, as an instruction.
    pub(super) purpose: &'static str,
}

/// The setting `repository` under `[workspace.package]`, if there is one.
pub(super) fn repository(root: &Path) -> Result<Option<String>> {
    let manifest: toml::Table = read(&root.join("Cargo.toml"))?.parse()?;
    let setting = manifest["workspace"].get("package").and_then(|table| table.get("repository"));
    Ok(setting.and_then(toml::Value::as_str).map(str::to_owned))
}

/// The edits that `package` still needs.
pub(super) fn edits(
    package: &Package,
    workspace: &Metadata,
    repository: Option<&str>,
) -> Result<Vec<Edit>> {
    let mut edits = Vec::new();
    let path = package.manifest_path.with_file_name("README.md");
    let readme = read(&path)?;
    let text = with_versions(&readme, workspace)?;
    if text != readme {
        edits.push(Edit { path, text, purpose: "name our crates by their current versions" });
    }
    if repository.is_some() && package.repository.is_none() {
        let path = package.manifest_path.clone();
        let text = with_repository(&read(&path)?)
            .with_context(|| format!("add `repository.workspace = true` to {}", path.display()))?;
        edits.push(Edit { path, text, purpose: "inherit the workspace's `repository`" });
    }
    Ok(edits)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn with_repository(manifest: &str) -> Option<String> {
    let (before, after) = manifest.split_once(INHERITED_LICENCE)?;
    Some([before, INHERITED_LICENCE, INHERITED_REPOSITORY, after].concat())
}

/// The README, with the current version in each line that depends on a crate of the workspace.
fn with_versions(readme: &str, workspace: &Metadata) -> Result<String> {
    let mut text = String::new();
    for line in readme.split_inclusive('\n') {
        let name = line.split_once(" = ").map(|(name, _)| name);
        match workspace.published().find(|package| Some(package.name.as_str()) == name) {
            Some(package) => text += &with_version(line, &package.version.parse()?),
            None => text += line,
        }
    }
    Ok(text)
}

/// Replaces the path or the requirement in a dependency's line, and keeps features and comments.
fn with_version(line: &str, version: &Version) -> String {
    // The shortest requirement that admits this version, so that only a break outdates it.
    let requirement = match (version.major, version.minor) {
        _ if !version.pre.is_empty() => version.to_string(),
        (0, 0) => version.to_string(),
        (0, minor) => format!("0.{minor}"),
        (major, _) => major.to_string(),
    };
    let line = line.replacen("path = \"", "version = \"", 1);
    let opening = if line.contains("version = \"") { "version = \"" } else { " = \"" };
    let Some((before, rest)) = line.split_once(opening) else { return line };
    let Some((_, after)) = rest.split_once('"') else { return line };
    let line = format!("{before}{opening}{requirement}\"{after}");
    line.replace(&format!("{{ version = \"{requirement}\" }}"), &format!("\"{requirement}\""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo::tests::package;

    #[test]
    fn paths_and_outdated_requirements_become_current_versions() {
        let packages = vec![package("a", "0.2.3", &[]), package("b", "1.4.0", &[])];
        let workspace = Metadata { packages, ..Metadata::default() };
        for (line, expected) in [
            (r#"a = { path = "../a" } # why"#, r#"a = "0.2" # why"#),
            (
                r#"b = { path = "b", features = ["x"] }"#,
                r#"b = { version = "1", features = ["x"] }"#,
            ),
            (r#"a = "0.1""#, r#"a = "0.2""#),
            (r#"other = { path = "../a" }"#, r#"other = { path = "../a" }"#),
            ("a = b + 1", "a = b + 1"),
        ] {
            let text = with_versions(&format!("Text.\n{line}\n"), &workspace).unwrap();
            assert_eq!(text, format!("Text.\n{expected}\n"));
            assert_eq!(with_versions(&text, &workspace).unwrap(), text);
        }
    }

    #[test]
    fn a_crate_inherits_the_repository_only_once_the_workspace_has_one() {
        let folder = tempfile::tempdir().unwrap();
        let manifest_path = folder.path().join("Cargo.toml");
        fs::write(&manifest_path, "[package]\nlicense.workspace = true\n[lib]\n").unwrap();
        fs::write(folder.path().join("README.md"), "Text.\n").unwrap();
        let package = Package { manifest_path, ..package("a", "1.0.0", &[]) };
        let workspace = Metadata::default();

        assert!(edits(&package, &workspace, None).unwrap().is_empty());
        let found = edits(&package, &workspace, Some("https://git.example/a")).unwrap();
        let expected = "[package]\nlicense.workspace = true\nrepository.workspace = true\n[lib]\n";
        assert_eq!(found[0].text, expected);
    }
}
