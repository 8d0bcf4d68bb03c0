//! Host problems: a node warns of them at startup, and when they arise later.

use std::path::PathBuf;
use std::process::Command;

use crate::harness::{Node, SmallDisk, skip_without_privilege, wait_for};

/// Wraps a command so that it sees a container's memory limit. The cgroup files are simulated on a
/// tmpfs, in a mount namespace for this command only.
fn contained(command: &Command, mebibytes: u64) -> Command {
    let mut shell = Command::new("unshare");
    let script = "
        path=$(sed -n 's/^[0-9]*:[^:]*memory[^:]*://p' /proc/self/cgroup) \
        root=/sys/fs/cgroup/memory file=memory.limit_in_bytes
        [ -n \"$path\" ] || { path=$(sed -n 's/^0:://p' /proc/self/cgroup) \
        root=/sys/fs/cgroup file=memory.max; }
        mount -t tmpfs none $root && mkdir -p \"$root$path\" && \
        echo $1 > \"$root$path/$file\" && shift && exec \"$@\"";
    shell.args(["--mount", "sh", "-ec", script, "sh", &(mebibytes << 20).to_string()]);
    shell.arg(command.get_program()).args(command.get_args()).stdin(std::process::Stdio::null());
    shell
}

/// Whether this process may create such a container. Reports the test as skipped if not.
fn may_contain() -> bool {
    let may =
        contained(&Command::new("true"), 64).output().is_ok_and(|output| output.status.success());
    if !may {
        skip_without_privilege("mount control groups");
    }
    may
}

/// The file with the limit that a process in such a container sees.
fn limit_of(process: u32) -> PathBuf {
    let groups = std::fs::read_to_string(format!("/proc/{process}/cgroup")).unwrap();
    let find = |wanted: fn(&str) -> bool| {
        groups
            .lines()
            .map(|line| line.splitn(3, ':').collect::<Vec<_>>())
            .find(|fields| wanted(fields[1]))
    };
    let root = format!("/proc/{process}/root/sys/fs/cgroup");
    match find(|controllers| controllers.split(',').any(|name| name == "memory")) {
        Some(fields) => format!("{root}/memory{}/memory.limit_in_bytes", fields[2]),
        None => format!("{root}{}/memory.max", find(str::is_empty).unwrap()[2]),
    }
    .into()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_default_memory_budget_follows_the_cgroup_limit() {
    if !may_contain() {
        return;
    }
    let temp = tempfile::tempdir().unwrap();
    let mut node = Node::configured(temp.path(), "n1", &["--engine", "memory"]);
    node.launch_as(|command| contained(command, 400));
    node.wait_until_ready();
    assert_eq!(node.metric("kvorum_memory_budget_bytes"), f64::from(100 << 20));
    assert_eq!(node.metric("kvorum_memory_available_bytes"), f64::from(400 << 20));
    assert!(!node.log().contains("--memory"), "{}", node.log());

    std::fs::write(limit_of(node.process().id()), (110 << 20).to_string()).unwrap();
    wait_for("the new limit is logged", || {
        node.log().contains("110 MiB of memory are available").then_some(())
    });
    assert_eq!(node.log().matches("this machine has changed").count(), 1);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_host_problem_is_logged_once() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(temp.path(), 60 << 10) else {
        skip_without_privilege("mount a file system");
        return;
    };
    disk.fill(30 << 10);
    let logs = tempfile::tempdir().unwrap();
    let mut node =
        Node::configured_in(logs.path(), temp.path().join("data"), "n1", &["--memory", "64MiB"]);
    node.launch_as(|command| crate::resources::descriptors::limited(command, "-n 1000"));
    node.wait_until_ready();
    for words in ["at most 1000 files may be open", "MiB free, and below 15", "(tmpfs) is memory"] {
        wait_for("the warning is logged", || node.log().contains(words).then_some(()));
        let lines = node.log().lines().filter(|line| line.contains(words)).count();
        assert_eq!(lines, 1, "{words}: {}", node.log());
    }
    drop(node);
    drop(disk);
}
