//! Checks that shipped code uses each package that Kvorum's design prescribes.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::imports;
use crate::cargo;

/// Each package, and a folder in `crates` where it has a job.
const REQUIRED: [(&str, &str); 9] = [
    ("blake3", "ring"),
    ("clap", "cli"),
    ("hashring", "ring"),
    ("moka", "redis-leader"),
    ("prost", "wire"),
    ("sled", "engine"),
    ("tokio", "server"),
    ("tonic", "wire"),
    ("tracing", "server"),
];

pub(super) fn violations(root: &Path) -> Result<Vec<String>> {
    let linked = cargo::tree(root, "kvnode", &["--edges=normal", "--format={lib}"])?;
    unused(&root.join("crates"), &REQUIRED, &linked.iter().map(String::as_str).collect())
}

/// A package is in use if it is `linked`, and its crate names it outside tests.
fn unused(
    crates: &Path,
    required: &[(&str, &str)],
    linked: &BTreeSet<&str>,
) -> Result<Vec<String>> {
    let mut unused = Vec::new();
    for &(package, user) in required {
        let imports = imports::collect(&crates.join(user).join("src"))?;
        let is_named = imports.all.iter().any(|import| import.path[0] == package);
        if !is_named || !linked.contains(package) {
            unused.push(format!(
                "kvnode does not use {package} in crates/{user}; give it a job, and name that \
                 crate in xtask/src/layers/required.rs"
            ));
        }
    }
    Ok(unused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_that_is_only_declared_or_tested_or_optional_is_unused() {
        let crates = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(crates.path().join("a/src")).unwrap();
        let source = "use used::A; use optional::B; #[cfg(test)] use tested::C;";
        std::fs::write(crates.path().join("a/src/lib.rs"), source).unwrap();
        let linked = BTreeSet::from(["used", "declared", "tested"]);
        let is_used = |name| unused(crates.path(), &[(name, "a")], &linked).unwrap().is_empty();
        assert!(is_used("used"));
        assert_eq!(["declared", "tested", "optional"].map(is_used), [false; 3]);
    }
}
