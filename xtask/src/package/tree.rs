//! The directory that becomes a package. Paths are relative to it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::text;
use crate::cargo;

pub(super) struct Tree(PathBuf);

impl Tree {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.0.join(path)
    }

    pub(super) fn write(&self, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.path(path);
        fs::create_dir_all(path.parent().context("a file has a directory")?)?;
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Writes `path.gz`.
    pub(super) fn write_compressed(&self, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        self.write(path, content)?;
        self.compress(path)
    }

    /// Replaces `path` with `path.gz`.
    pub(super) fn compress(&self, path: &str) -> Result<()> {
        cargo::run(Command::new("gzip").args(["--best", "--no-name"]).arg(self.path(path)))
    }

    pub(super) fn copy(&self, from: &Path, path: &str) -> Result<()> {
        self.write(path, fs::read(from).with_context(|| format!("cannot read {}", from.display()))?)
    }

    pub(super) fn make_executable(&self, path: &str) -> Result<()> {
        Ok(fs::set_permissions(self.path(path), Permissions::from_mode(0o755))?)
    }

    /// Sets every mode to 644 or 755, whatever the umask was.
    pub(super) fn normalize_modes(&self) -> Result<()> {
        cargo::run(Command::new("chmod").args(["-R", "u=rwX,go=rX,g-s"]).arg(&self.0))
    }

    pub(super) fn size_kib(&self) -> Result<u64> {
        let line = text(Command::new("du").args(["-sk", "--apparent-size"]).arg(&self.0))?;
        Ok(line.split_whitespace().next().context("du printed nothing")?.parse()?)
    }

    /// The content of `md5sums`. dpkg keeps the checksums of configuration files elsewhere.
    pub(super) fn checksums(&self) -> Result<Vec<u8>> {
        let mut find = Command::new("find");
        let files = text(find.current_dir(&self.0).args(["lib", "usr", "-type", "f"]))?;
        let mut files: Vec<&str> = files.lines().collect();
        files.sort_unstable();
        cargo::output(Command::new("md5sum").current_dir(&self.0).args(files))
    }
}
