//! The package's manual pages, changelogs and licence information.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::tree::Tree;
use super::{PROGRAMS, manual, text};
use crate::{cargo, process};

const DOC: &str = "usr/share/doc/kvorum";

/// Requires the programs in `tree`.
pub(super) fn add(tree: &Tree, root: &Path, version: &str, maintainer: &str) -> Result<()> {
    for name in PROGRAMS {
        let topics = process::help::topics(&tree.path("usr/bin").join(name))?;
        let page = manual::page(name, version, &topics);
        tree.write_compressed(&format!("usr/share/man/man1/{name}.1"), page)?;
    }

    let mit = fs::read_to_string(root.join("LICENSE-MIT"))?;
    let terms = mit.lines().skip_while(|line| !line.starts_with("Permission"));
    let terms: Vec<String> =
        terms.map(|line| format!(" {}", if line.is_empty() { "." } else { line })).collect();
    let copyright = fs::read_to_string(root.join("deploy/debian/copyright"))?;
    tree.write(&format!("{DOC}/copyright"), copyright.replace("@MIT@", &terms.join("\n")))?;
    cargo::run(Command::new(root.join("deploy/notices.sh")).arg(tree.path(DOC)))?;
    tree.compress(&format!("{DOC}/third-party"))?;

    let mut date = Command::new("date");
    date.args(["--utc", "--rfc-email"]);
    date.args(std::env::var("SOURCE_DATE_EPOCH").map(|seconds| format!("--date=@{seconds}")));
    let entry = format!(
        "kvorum ({version}) unstable; urgency=medium\n\n  \
         * See changelog.gz for the changes in Kvorum.\n\n -- {maintainer}  {}\n",
        text(&mut date)?
    );
    tree.write_compressed(&format!("{DOC}/changelog.Debian"), entry)?;
    tree.write_compressed(&format!("{DOC}/changelog"), fs::read(root.join("CHANGELOG.md"))?)
}
