//! A small file system for disk-full tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::missing;

/// A tmpfs mount, unmounted on drop.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Returns `None` if this process may not mount file systems.
    pub(crate) fn mount(at: &Path, kibibytes: usize) -> Option<Self> {
        let size = format!("size={kibibytes}k");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at);
        let output = mount.output().unwrap_or_else(|_| missing("mount"));
        output.status.success().then(|| Self(at.to_owned()))
    }

    /// Fills the file system with a ballast file, leaving `free_kib` KiB free.
    pub(crate) fn fill(&self, free_kib: usize) {
        let mut ballast = std::fs::File::create(self.ballast()).unwrap();
        // Write until the disk is full, because the reported free space may be inexact.
        while std::io::Write::write_all(&mut ballast, &[1; 4096]).is_ok() {}
        let written = ballast.metadata().unwrap().len();
        ballast.set_len(written - (free_kib * 1024) as u64).unwrap();
    }

    /// Removes the ballast file.
    pub(crate) fn free_space(&self) {
        std::fs::remove_file(self.ballast()).unwrap();
    }

    fn ballast(&self) -> PathBuf {
        self.0.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        assert!(
            Command::new("umount").arg(&self.0).status().unwrap().success(),
            "{} stays mounted",
            self.0.display()
        );
    }
}
