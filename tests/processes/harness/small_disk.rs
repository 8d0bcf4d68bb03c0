//! A small file system for disk-full tests.

use std::fs::File;
use std::io::{self, Read};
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

    /// Resizes a ballast file so that `free_kib` KiB are free. It never takes more, because that
    /// could fail a write of the node.
    pub(crate) fn fill(&self, free_kib: usize) {
        let ballast = File::options().append(true).create(true).open(self.ballast()).unwrap();
        let disk = rustix::fs::statvfs(&self.0).unwrap();
        let size = ballast.metadata().unwrap().len();
        let wanted = size + disk.f_bavail * disk.f_frsize - free_kib as u64 * 1024;
        io::copy(&mut io::repeat(1).take(wanted.saturating_sub(size)), &mut &ballast).unwrap();
        ballast.set_len(wanted).unwrap();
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
