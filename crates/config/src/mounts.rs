//! The file systems that are mounted for this process.

use std::path::Path;

use procfs_core::FromRead;
use procfs_core::process::{MountInfo, MountInfos};

/// Reads `/proc/self/mountinfo` under `root`. Returns no mounts on systems without that file.
pub fn read(root: &Path) -> Vec<MountInfo> {
    let Ok(MountInfos(mut mounts)) = MountInfos::from_file(root.join("proc/self/mountinfo")) else {
        return Vec::new();
    };
    for mount in &mut mounts {
        // The kernel escapes spaces in octal, and the parser leaves them so.
        mount.root = mount.root.replace("\\040", " ");
        mount.mount_point = mount.mount_point.to_string_lossy().replace("\\040", " ").into();
    }
    mounts
}

/// The mount that holds a path: the deepest, and of several at one point the last, which hides the
/// others.
pub fn holding(path: &Path, mounts: Vec<MountInfo>) -> Option<MountInfo> {
    let above = mounts.into_iter().filter(|mount| path.starts_with(&mount.mount_point));
    above.max_by_key(|mount| mount.mount_point.components().count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deepest_and_last_mount_holds_a_path() {
        let root = tempfile::tempdir().unwrap();
        let kind = |path: &str| Some(holding(Path::new(path), read(root.path()))?.fs_type);
        assert_eq!(kind("/var"), None);
        let mounts = "21 1 8:1 / / rw - ext4 /dev/sda rw,a\n\
            22 21 8:2 / /var/lib\\040x rw shared:1 - xfs /dev/sdb rw,b\n\
            23 21 0:5 / /var/lib\\040x rw - tmpfs tmpfs rw,c\n\
            24 21 0:6 / /variety rw - btrfs x rw,d\n";
        std::fs::create_dir_all(root.path().join("proc/self")).unwrap();
        std::fs::write(root.path().join("proc/self/mountinfo"), mounts).unwrap();
        let kinds = ["/var", "/var/lib x/data", "/variety"].map(|path| kind(path).unwrap());
        assert_eq!(kinds, ["ext4", "tmpfs", "btrfs"]);
    }
}
