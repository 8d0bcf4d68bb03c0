//! Checkpoints: hard links to the tables in another directory, with a new manifest.

use std::path::Path;

use super::engine::Engine;
use crate::error::{Error, Result};
use crate::names::{self, FileName};
use crate::version::manifest::Manifest;

impl Engine {
    /// Creates a copy of the current database state in `dir`.
    pub(crate) fn checkpoint(&self, dir: &Path) -> Result<()> {
        self.flush_all()?;
        let disk = &*self.disk;
        disk.create_dir(dir).map_err(|error| Error::io("create", dir, error))?;
        let names = disk.list(dir).map_err(|error| Error::io("list", dir, error))?;
        if names.iter().any(|name| FileName::parse(name).is_some()) {
            return Err(Error::Invalid("the checkpoint directory already contains a database"));
        }
        // A version holds a prefix of the write history, and its files are not deleted while it is
        // referenced.
        let version = self.views.load().version.clone();
        for (_, file) in version.all_files() {
            let to = names::table(dir, file.meta.number);
            disk.link(&file.path(), &to).map_err(|error| Error::io("link", &to, error))?;
        }
        let number = self.new_number();
        let mut whole = version.whole(number + 1);
        // All data is in tables, so the checkpoint needs no WAL.
        whole.log_number = 0;
        if let Some(parent) = dir.parent() {
            disk.sync_dir(parent).map_err(|error| Error::io("sync", parent, error))?;
        }
        Manifest::create(disk, dir, number, &whole, Self::manifest_headroom(&self.options))
            .map(|_| ())
    }
}
