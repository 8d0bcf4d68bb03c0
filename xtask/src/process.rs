//! The programs of one version, and processes that run in the background.

mod child;
mod dev;
pub mod help;
pub mod http;
pub mod procfs;

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

pub use child::OwnedChild;
pub use dev::{DevCluster, address_in};

/// The names of Kvorum's programs.
pub const NAMES: [&str; 3] = ["kvnode", "kvctl", "kvbench"];
/// The timeout of every wait, long enough for debug builds on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);

/// A directory with `kvnode`, `kvctl` and `kvbench`.
#[derive(Debug)]
pub struct Programs(PathBuf);

impl Programs {
    /// Fails if one of the programs is missing.
    pub fn in_directory(directory: &Path) -> Result<Self> {
        for name in NAMES {
            ensure!(directory.join(name).is_file(), "{} has no {name}", directory.display());
        }
        Ok(Self(directory.canonicalize()?))
    }

    /// The absolute path of the directory.
    pub fn directory(&self) -> &Path {
        &self.0
    }

    /// One of the programs, without the user's `KVORUM_*` settings and contexts.
    pub fn command(&self, name: &str) -> Command {
        command(&self.0.join(name))
    }
}

/// A program without input, and without the user's `KVORUM_*` settings and contexts.
pub fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("KVORUM_") {
            command.env_remove(variable);
        }
    }
    hide_contexts(&mut command);
    command.stdin(Stdio::null());
    command
}

/// Keeps any `kvctl` or `kvbench` that the command starts from the user's contexts, of which the
/// current one may be a production cluster.
pub fn hide_contexts(command: &mut Command) {
    // Nothing can exist below this path, and nothing can be created there.
    command.env("XDG_CONFIG_HOME", "/dev/null");
    // Go and pip keep the addresses of their registries in the same directory.
    let configured = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
    let Some(directory) = configured.or_else(|| Some(std::env::home_dir()?.join(".config"))) else {
        return;
    };
    for (variable, file) in [("GOENV", "go/env"), ("PIP_CONFIG_FILE", "pip/pip.conf")] {
        let file = directory.join(file);
        if std::env::var_os(variable).is_none() && file.exists() {
            command.env(variable, file);
        }
    }
}

/// The standard output of a command that must succeed.
pub fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    if !output.status.success() {
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|s| String::from_utf8_lossy(s));
        bail!("{command:?} ended with {}:\n{stdout}{stderr}", output.status);
    }
    Ok(output.stdout)
}

/// The output of a command that must succeed, without the final line break.
pub fn text(command: &mut Command) -> Result<String> {
    Ok(String::from_utf8(output(command)?)?.trim_end().to_owned())
}

/// Runs a command that must succeed before the deadline, and returns its standard output. The
/// processes that it started end with it.
pub fn complete(command: &mut Command, files: &Path) -> Result<String> {
    let mut process = Process::start(command.process_group(0), files)?;
    let status = retry("the program to end", || process.child.try_wait()?.context("it still runs"));
    // Fails if the group is empty, as it should be.
    let _ = kill_process_group(Pid::from_child(&process.child), Signal::KILL);
    let (status, output) = (status?, process.output()?);
    let log = fs::read_to_string(files.with_extension("log"))?;
    ensure!(status.success(), "the program ended with {status}:\n{output}{log}");
    Ok(output)
}

/// A background process. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: OwnedChild,
    /// The path of its output files, without the extensions `out` and `log`.
    files: PathBuf,
}

impl Process {
    /// Standard output replaces `files.out`, and standard error is appended to `files.log`.
    pub fn start(command: &mut Command, files: &Path) -> Result<Self> {
        command.stdout(File::create(files.with_extension("out"))?);
        command
            .stderr(File::options().create(true).append(true).open(files.with_extension("log"))?);
        let child = OwnedChild::spawn(command)?;
        Ok(Self { child, files: files.to_owned() })
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub fn kill(&mut self) {
        self.child.kill_and_wait();
    }

    /// The standard output so far.
    pub fn output(&self) -> Result<String> {
        Ok(fs::read_to_string(self.files.with_extension("out"))?)
    }

    /// Waits for a line of standard output that starts with `prefix`. Fails if the process ends.
    pub fn wait_for_line(&mut self, prefix: &str) -> Result<()> {
        retry(&format!("{} to print {prefix:?}", self.files.display()), || {
            let is_printed = self.output()?.lines().any(|line| line.starts_with(prefix));
            ensure!(is_printed || self.ensure_running().is_err(), "it has not done so yet");
            Ok(())
        })?;
        self.ensure_running()
    }

    /// The resident memory.
    pub fn resident_bytes(&self) -> Result<u64> {
        let mut ps = Command::new("ps");
        let kib = output(ps.args(["-o", "rss=", "-p", &self.child.id().to_string()]))?;
        Ok(String::from_utf8(kib)?.trim().parse::<u64>()? << 10)
    }

    /// The CPU time so far, in user and in kernel mode. It needs Linux.
    pub fn cpu_seconds(&self) -> Result<f64> {
        Ok(procfs::cpu_time(self.id())?.as_secs_f64())
    }

    /// A number in one of the process's files in `/proc`, such as `rchar` in `io`.
    pub fn counter(&self, file: &str, name: &str) -> Result<f64> {
        Ok(procfs::counter(self.id(), file, name)? as f64)
    }

    /// Fails if the process has ended.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => bail!("{}.log: the process ended with {status}", self.files.display()),
            None => Ok(()),
        }
    }

    /// Sends SIGTERM, requires exit code 0, and returns the standard output.
    pub fn stop(self) -> Result<String> {
        let pid = Pid::from_child(&self.child);
        self.terminate(pid)
    }

    /// Like [`Self::stop`], for a wrapper that does not forward signals: its last descendant gets
    /// the signal.
    pub fn stop_wrapped(self) -> Result<String> {
        let mut pid = self.child.id().to_string();
        while let Ok(child) = output(Command::new("pgrep").args(["-o", "-P", &pid])) {
            pid = String::from_utf8(child)?.trim().to_owned();
        }
        self.terminate(Pid::from_raw(pid.parse()?).context("a process id is not 0")?)
    }

    fn terminate(mut self, pid: Pid) -> Result<String> {
        self.ensure_running()?;
        kill_process(pid, Signal::TERM)?;
        let name = self.files.display().to_string();
        let status = retry(&format!("{name} to stop"), || {
            self.child.try_wait()?.context("it is still running")
        })?;
        let output = self.output()?;
        ensure!(status.success(), "{name}.log: the process ended with {status}\n{output}");
        Ok(output)
    }
}

/// Repeats `attempt` until it succeeds. After the deadline, returns its last error.
pub fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if start.elapsed() > DEADLINE => {
                return Err(error.context(format!("timed out waiting for {what}")));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}
