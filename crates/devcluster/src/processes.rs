//! Finds the nodes that run on this machine: in `/proc` on Linux, with `ps` and `lsof` elsewhere.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Pid;

/// The PID and settings file of every local `kvnode run --config FILE` process.
pub(crate) fn running() -> Vec<(Pid, PathBuf)> {
    if cfg!(target_os = "linux") { from_proc() } else { from_ps() }
}

fn from_proc() -> Vec<(Pid, PathBuf)> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(|process| node(&process.path())).collect()
}

fn node(process: &Path) -> Option<(Pid, PathBuf)> {
    let pid = process.file_name()?.to_str()?.parse().ok().and_then(Pid::from_raw)?;
    let line = fs::read(process.join("cmdline")).ok()?;
    let settings = settings(&line)?;
    // The path may be relative to the process's working directory.
    let settings = fs::read_link(process.join("cwd")).ok()?.join(settings);
    Some((pid, settings.canonicalize().ok()?))
}

/// Extracts the settings file from a `kvnode run` command line.
fn settings(line: &[u8]) -> Option<PathBuf> {
    let words: Vec<&str> = line.split(|byte| *byte == 0).flat_map(str::from_utf8).collect();
    let is_node =
        Path::new(words.first()?).file_name()? == "kvnode" && words.get(1) == Some(&"run");
    let flag = words.iter().position(|word| *word == "--config").filter(|_| is_node)?;
    words.get(flag + 1).map(PathBuf::from)
}

fn from_ps() -> Vec<(Pid, PathBuf)> {
    let resolve = |(pid, settings): (Pid, &Path)| {
        let base = if settings.is_absolute() { PathBuf::new() } else { working_directory(pid)? };
        Some((pid, base.join(settings).canonicalize().ok()?))
    };
    let table = output("ps", "-A -ww -o pid= -o ucomm= -o args=");
    table.lines().filter_map(ps_line).filter_map(resolve).collect()
}

/// `ps` joins arguments with spaces, so the path ends where the next flag starts.
fn ps_line(line: &str) -> Option<(Pid, &Path)> {
    let (pid, rest) = line.trim().split_once(' ')?;
    let (_, rest) = rest.trim_start().strip_prefix("kvnode ")?.split_once("kvnode run ")?;
    let settings = rest.split_once("--config ")?.1.split(" --").next()?;
    Some((Pid::from_raw(pid.parse().ok()?)?, Path::new(settings)))
}

fn working_directory(pid: Pid) -> Option<PathBuf> {
    let fields = output("lsof", &format!("-a -d cwd -Fn -p {}", pid.as_raw_nonzero()));
    fields.lines().find_map(|line| line.strip_prefix('n')).map(PathBuf::from)
}

/// Empty if the program cannot be run.
fn output(program: &str, arguments: &str) -> String {
    let output = Command::new(program).args(arguments.split(' ')).output();
    output.map_or_default(|output| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_identified_by_its_command_line() {
        let line = |words: &[&str]| settings(words.join("\0").as_bytes());
        let dev = ["/x/kvnode", "run", "--config", "./kvorum-dev/n1.toml", "--stop-with-stdin"];
        assert_eq!(line(&dev), Some("./kvorum-dev/n1.toml".into()));
        for other in
            [&["vi", "run", "--config", "x"][..], &["kvnode", "dev"], &["kvnode", "run"], &[]]
        {
            assert_eq!(line(other), None, "{other:?}");
        }
    }

    #[test]
    fn a_node_is_recognized_in_the_output_of_ps() {
        let node = "  42 kvnode   /my bin/kvnode run --config my dev/n1.toml --stop-with-stdin";
        assert_eq!(ps_line(node), Some((Pid::from_raw(42).unwrap(), Path::new("my dev/n1.toml"))));
        for other in ["7 sh  sh -c kvnode run --config x", "7 kvnode  kvnode dev", ""] {
            assert_eq!(ps_line(other), None, "{other}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    #[ignore = "cargo xtask ci runs it"]
    fn ps_finds_the_same_node_as_proc() {
        use std::io::Read as _;
        use std::process::Stdio;

        // A shell named kvnode runs the script `run`, which ends when its input is closed.
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        std::os::unix::fs::symlink("/bin/sh", at("kvnode")).unwrap();
        fs::write(at("run"), "echo; read line").unwrap();
        fs::write(at("n 1.toml"), "").unwrap();
        let mut node = Command::new(at("kvnode"));
        node.args(["run", "--config", "n 1.toml", "--stop-with-stdin"]).current_dir(&directory);
        let mut node = node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        node.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let expected = (Pid::from_child(&node), at("n 1.toml").canonicalize().unwrap());
        let found = [from_proc(), from_ps()].map(|nodes| nodes.contains(&expected));
        node.wait().unwrap();
        assert_eq!(found, [true, true]);
    }
}
