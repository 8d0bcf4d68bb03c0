//! Prepares a target directory in which Cargo can verify packages that depend on each other.
//!
//! Cargo serves such packages from a temporary registry, and assumes, as of any registry, that a
//! version never changes. A second verification would compile against the first one's files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cargo::{self, Metadata};
use crate::release::Checkout;

/// The working tree, built in `target` or else in `target/verify`. Third-party crates stay compiled
/// there; what an earlier verification left of the workspace's crates is removed.
pub(crate) fn checkout(
    root: &Path,
    metadata: &Metadata,
    target: Option<&Path>,
) -> Result<Checkout> {
    let target = target.map_or_else(|| metadata.target_directory.join("verify"), Path::to_owned);
    let checkout = Checkout { source: root.to_owned(), target: std::path::absolute(target)? };
    if checkout.target.join("package/tmp-registry").exists() {
        let packages = metadata.packages.iter().map(|it| format!("--package={}", it.name));
        cargo::run(checkout.cargo().args(["clean", "--quiet"]).args(packages))?;
    }
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    remove_copies(&home.context("cannot find Cargo's home; set CARGO_HOME")?, metadata)?;
    Ok(checkout)
}

/// Removes the workspace's crates from Cargo's cache of files unpacked from local registries.
fn remove_copies(cargo_home: &Path, metadata: &Metadata) -> Result<()> {
    for registry in fs::read_dir(cargo_home.join("registry/src")).into_iter().flatten() {
        let registry = registry?;
        // The folder is named HOST-HASH, and a local registry has no host.
        if !registry.file_name().to_string_lossy().starts_with('-') {
            continue;
        }
        for package in metadata.published() {
            let copy = registry.path().join(format!("{}-{}", package.name, package.version));
            if copy.exists() {
                fs::remove_dir_all(&copy)
                    .with_context(|| format!("cannot remove {}", copy.display()))?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archives::{files, mirror, read_tree};
    use crate::cargo::tests::package;

    #[test]
    fn only_local_copies_of_own_crates_are_removed() {
        let home = tempfile::tempdir().unwrap();
        let sources = home.path().join("registry/src");
        let kept = [("-1f/other-1.0.0/lib.rs", ""), ("index.crates.io-1f/own-1.0.0/lib.rs", "")];
        mirror(&files(&[kept[0], kept[1], ("-1f/own-1.0.0/lib.rs", "")]), &sources).unwrap();
        let packages = vec![package("own", "1.0.0", &[])];
        remove_copies(home.path(), &Metadata { packages, ..Metadata::default() }).unwrap();
        assert_eq!(read_tree(&sources).unwrap(), files(&kept));
    }
}
