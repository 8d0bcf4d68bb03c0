//! The source of a released commit, unpacked from Git into `target/released/COMMIT`, and the
//! preparation of the next release: `plan` decides, and `prepare` gathers its inputs and acts.

mod baseline;
mod commands;
mod listing;
mod plan;
pub(crate) mod prepare;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cargo;
use crate::process::{NAMES, Programs};

/// The commit of the newest release of all crates and programs. A crate that was released alone
/// since then has a tag.
pub(crate) const LATEST: &str = "5cb9c4f";

/// The packages whose names belong to other projects on crates.io, each with the library that its
/// `documentation` links to instead. They are versioned and packaged, but not published.
pub(crate) const NAMES_TAKEN: [(&str, &str); 1] = [("kvbench", "kvorum-loadgen")];

/// A workspace, and the directory that Cargo builds it in.
pub(crate) struct Checkout {
    pub(crate) source: PathBuf,
    pub(crate) target: PathBuf,
}

impl Checkout {
    /// The working tree.
    pub(crate) fn current(root: &Path) -> Result<Self> {
        Ok(Self { source: root.to_owned(), target: cargo::metadata(root)?.target_directory })
    }

    /// Unpacks `revision`, unless an earlier run did. It gets a target directory of its own,
    /// because Cargo would mistake its crates for those of the working tree.
    pub(crate) fn of(root: &Path, revision: &str) -> Result<Self> {
        let commit = abbreviated(root, revision)?;
        let directory = Self::current(root)?.target.join("released").join(&commit);
        let source = directory.join("source");
        if !source.is_dir() {
            let (archive, partial) = (directory.join("source.tar"), directory.join("partial"));
            fs::create_dir_all(&partial)
                .with_context(|| format!("cannot create {}", partial.display()))?;
            cargo::run(git(root).args(["archive", &commit, "--output"]).arg(&archive))?;
            cargo::run(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(&partial))?;
            fs::remove_file(archive)?;
            fs::rename(partial, &source)?;
        }
        Ok(Self { source, target: directory.join("target") })
    }

    pub(crate) fn build_programs(&self) -> Result<Programs> {
        self.build_with("--profile=dev", "debug")
    }

    pub(crate) fn build_optimised_programs(&self) -> Result<Programs> {
        self.build_with("--profile=release", "release")
    }

    fn build_with(&self, profile: &str, directory: &str) -> Result<Programs> {
        let programs = NAMES.map(|name| format!("--bin={name}"));
        let build = ["build", "--locked", "--workspace", profile];
        cargo::run(self.cargo().args(build).args(programs))?;
        Programs::in_directory(&self.target.join(directory))
    }

    pub(crate) fn cargo(&self) -> Command {
        let mut command = cargo::command(&self.source);
        command.env("CARGO_TARGET_DIR", &self.target);
        command
    }
}

/// The abbreviated hash of the commit that a hash, tag or branch names.
pub(crate) fn abbreviated(root: &Path, revision: &str) -> Result<String> {
    let commit = format!("{revision}^{{commit}}");
    let hash = cargo::output(git(root).args(["rev-parse", "--verify", "--short=7", &commit]))
        .with_context(|| {
            format!(
                "cannot find commit {revision}; this needs a Git clone with its history, so in a \
                 shallow one run `git fetch --unshallow`"
            )
        })?;
    Ok(String::from_utf8(hash)?.trim().to_owned())
}

pub(crate) fn git(root: &Path) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root);
    command
}
