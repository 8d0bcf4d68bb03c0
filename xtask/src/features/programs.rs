//! Checks that the programs agree on the features of the libraries that they share.
//!
//! `cargo install` resolves features for each program alone. A single difference in a low crate
//! makes it compile everything above that crate again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use crate::cargo;
use crate::process::NAMES;

pub(super) fn check(root: &Path) -> Result<()> {
    let options = ["--edges=normal,no-proc-macro", "--format={p}|{f}"];
    let mut uses = Vec::new();
    for program in NAMES {
        uses.extend(cargo::tree(root, program, &options)?);
    }
    let shared = cargo::tree(root, "kvorum-cli", &options)?;
    crate::report(
        "the programs enable different features; add the missing ones to crates/cli/Cargo.toml",
        &differences(&shared, &uses),
    )
}

/// The `shared` packages that have several feature sets in `uses`. Lines are `PACKAGE|FEATURES`.
fn differences(shared: &[String], uses: &[String]) -> Vec<String> {
    let packages = shared.iter().filter_map(|line| line.rsplit_once('|'));
    let mut variants: BTreeMap<_, _> =
        packages.map(|(package, _)| (package, BTreeSet::new())).collect();
    for (package, features) in uses.iter().filter_map(|line| line.rsplit_once('|')) {
        if let Some(sets) = variants.get_mut(package) {
            sets.insert(features);
        }
    }
    variants.retain(|_, sets| sets.len() > 1);
    variants.iter().map(|(package, sets)| format!("{package}: {sets:?}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shared_package_with_several_feature_sets_is_reported() {
        let shared = ["a|", "b|"].map(String::from);
        let uses = ["a|x", "a|x", "b|x", "b|x,y", "c|x", "c|y"].map(String::from);
        assert_eq!(differences(&shared, &uses), [r#"b: {"x", "x,y"}"#]);
    }
}
