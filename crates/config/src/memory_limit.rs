//! The memory available to this process: the machine's memory, or a lower container limit. A limit
//! may be set on the process's cgroup or on any ancestor, in cgroup v1 or v2 (Linux,
//! `cgroup-v1/memory.rst` and `cgroup-v2.rst`). The lowest limit applies.

use std::fs;
use std::path::Path;

use procfs_core::process::MountInfo;
use procfs_core::{FromRead, ProcessCGroup, ProcessCGroups};

use super::mounts;

/// The files with a cgroup's limits, in bytes or `max`. Exceeding `memory.high` only throttles a
/// process, but until it barely runs.
const LIMITS_V1: &[&str] = &["memory.limit_in_bytes"];
const LIMITS_V2: &[&str] = &["memory.max", "memory.high"];

/// The available memory in bytes: the machine's memory, or the container's limit if that is lower.
#[must_use]
pub fn available() -> u64 {
    let machine = physical_memory();
    container(Path::new("/")).map_or(machine, |limit| limit.min(machine))
}

#[cfg(target_os = "linux")]
#[expect(clippy::useless_conversion, reason = "the field is narrower on 32-bit platforms")]
fn physical_memory() -> u64 {
    let info = rustix::system::sysinfo();
    u64::from(info.totalram) * u64::from(info.mem_unit)
}

/// macOS and the BSDs. If `sysctl` fails, a small machine is assumed; `--memory` overrides that.
#[cfg(not(target_os = "linux"))]
fn physical_memory() -> u64 {
    let read = |(program, name): (&str, &str)| {
        let output = std::process::Command::new(program).args(["-n", name]).output().ok()?;
        String::from_utf8(output.stdout).ok()?.trim().parse().ok()
    };
    let sources = [("/usr/sbin/sysctl", "hw.memsize"), ("/sbin/sysctl", "hw.physmem")];
    sources.into_iter().find_map(read).unwrap_or(4 << 30)
}

/// The lowest limit of this process's cgroups, if any. All paths are resolved under `root`.
fn container(root: &Path) -> Option<u64> {
    let groups = ProcessCGroups::from_file(root.join("proc/self/cgroup")).ok()?;
    let mounts = mounts::read(root);
    let limits = groups.into_iter().filter_map(|group| {
        let mount = mounts.iter().find(|mount| shows_memory(mount, &group))?;
        let top = root.join(mount.mount_point.strip_prefix("/").ok()?);
        // A container may see only its own subtree, which need not match the cgroup's path.
        let below = Path::new(&group.pathname).strip_prefix(&mount.root).unwrap_or(Path::new(""));
        let location = top.join(below);
        let names = if mount.fs_type == "cgroup2" { LIMITS_V2 } else { LIMITS_V1 };
        let levels = location.ancestors().take_while(|level| level.starts_with(&top));
        levels.flat_map(|level| names.iter().filter_map(|name| limit(&level.join(name)))).min()
    });
    limits.min()
}

fn limit(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// Whether a mount has the memory limits of a group. A group of cgroup v2 names no controllers.
fn shows_memory(mount: &MountInfo, group: &ProcessCGroup) -> bool {
    match mount.fs_type.as_str() {
        "cgroup2" => group.controllers.is_empty(),
        "cgroup" => {
            group.controllers.iter().any(|controller| controller == "memory")
                && mount.super_options.contains_key("memory")
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const V1: &str = "33 32 0:30 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory";
    const V2: &str =
        "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    /// The limit detected on a system with these files.
    fn limit_with(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let system = [("proc/self/cgroup", groups), ("proc/self/mountinfo", mounts)];
        for (name, text) in system.iter().chain(files) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        container(root.path())
    }

    #[test]
    fn the_lowest_ancestor_limit_applies_in_cgroup_v1_and_v2() {
        let (inner, outer) = ((200 * MIB).to_string(), (150 * MIB).to_string());
        let v1 = [
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712"),
            ("sys/fs/cgroup/memory/pod/memory.limit_in_bytes", outer.as_str()),
            ("sys/fs/cgroup/memory/pod/db/memory.limit_in_bytes", inner.as_str()),
        ];
        assert_eq!(
            limit_with("5:cpu:/x\n4:hugetlb,memory:/pod/db\n0::/", V1, &v1),
            Some(150 * MIB)
        );
        let v2 = [
            ("sys/fs/cgroup/pod/memory.max", outer.as_str()),
            ("sys/fs/cgroup/pod/db/memory.max", "max"),
            ("sys/fs/cgroup/pod/db/memory.high", inner.as_str()),
        ];
        assert_eq!(limit_with("0::/pod/db", V2, &v2), Some(150 * MIB));
        assert_eq!(limit_with("0::/pod/db", V2, &v2[1..]), Some(200 * MIB));
        assert_eq!(limit_with("0::/pod/db", V2, &v2[1..2]), None);
    }

    #[test]
    fn a_container_that_sees_only_its_own_group_finds_its_limit() {
        let limit = (300 * MIB).to_string();
        let mounts = "812 811 0:30 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory";
        let files = [("sys/fs/cgroup/memory/memory.limit_in_bytes", limit.as_str())];
        assert_eq!(limit_with("4:memory:/docker/abc", mounts, &files), Some(300 * MIB));
        // The cgroup is outside the mounted subtree.
        assert_eq!(limit_with("4:memory:/elsewhere", mounts, &files), Some(300 * MIB));
        assert_eq!(
            limit_with("0::/", V2, &[("sys/fs/cgroup/memory.max", limit.as_str())]),
            Some(300 * MIB)
        );
    }

    #[test]
    fn a_machine_without_groups_has_no_limit_but_its_own() {
        assert_eq!(limit_with("", "", &[]), None);
        assert_eq!(container(Path::new("/nowhere")), None);
        assert!(available() > 0);
    }
}
