//! A process under test: its output, resource use, signals and exit.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process, setrlimit};
use xtask::process::{OwnedChild, address_in, procfs};

use super::{WAIT_TIMEOUT, allow_slow_responses, wait_for};

/// A process whose standard output is read line by line.
pub(crate) struct Process {
    child: OwnedChild,
    lines: Mutex<mpsc::Receiver<String>>,
    name: String,
}

impl Process {
    pub(crate) fn start(name: &str, mut command: Command) -> Self {
        // A running `kvbench` is about to meet faults, and its timeouts are among the results.
        if Path::new(command.get_program()).ends_with("kvctl") {
            allow_slow_responses(&mut command);
        }
        let mut child = OwnedChild::spawn(command.stdout(Stdio::piped())).unwrap();
        let (send, lines) = mpsc::channel();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| send.send(line))
        });
        Self { child, lines: Mutex::new(lines), name: name.to_owned() }
    }

    /// Waits for a line of output that starts with `prefix`.
    pub(crate) fn line(&self, prefix: &str) -> String {
        self.try_line(prefix).unwrap_or_else(|| {
            panic!("{} never printed a line that starts with {prefix:?}", self.name)
        })
    }

    /// Waits for an indented JSON object, whose last line is its closing brace.
    pub(crate) fn json(&self) -> serde_json::Value {
        let mut text = String::new();
        while !text.ends_with("}\n") {
            text += &(self.line("") + "\n");
        }
        serde_json::from_str(&text).unwrap()
    }

    /// Waits until this `kvnode dev` is ready, and returns the client addresses of its nodes.
    pub(crate) fn dev_endpoints(&self, nodes: usize) -> Vec<String> {
        let mut endpoints = Vec::new();
        for number in 1..=nodes {
            let line = self.line(&format!("  n{number} "));
            endpoints.push(address_in(&line, "client").unwrap().to_string());
        }
        self.line("cluster ready");
        endpoints
    }

    pub(super) fn try_line(&self, prefix: &str) -> Option<String> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let lines = self.lines.lock().unwrap();
        loop {
            match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) if line.starts_with(prefix) => return Some(line),
                Ok(_) => {}
                Err(_) => return None,
            }
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(self.id(), signal);
    }

    /// A memory counter in bytes: `VmRSS` is the current resident size, and `VmHWM` its peak.
    pub(crate) fn memory(&self, counter: &str) -> u64 {
        memory(self.child.id(), counter)
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// The bytes read so far, including those from the page cache.
    pub(crate) fn read_bytes(&self) -> u64 {
        procfs::counter(self.id(), "io", "rchar").unwrap()
    }

    /// The CPU time used so far.
    pub(crate) fn cpu_time(&self) -> Duration {
        procfs::cpu_time(self.id()).unwrap()
    }

    /// The wait status of the process, or `None` while it runs.
    pub(crate) fn ended(&self) -> Option<String> {
        // An exited process is a zombie until it is reaped.
        let stat = procfs::stat(self.id()).ok()?;
        (stat.state == 'Z').then(|| format!("its wait status is {:?}", stat.exit_code))
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        let name = self.name.clone();
        wait_for(&format!("{name} exits"), || self.child.try_wait().unwrap())
    }

    /// Sends SIGINT and returns the exit code, or `None` if a signal terminated the process.
    pub(crate) fn interrupt(mut self) -> Option<i32> {
        self.signal(Signal::INT);
        self.wait().code()
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Sends a signal, and for SIGSTOP waits until it has taken effect. On a busy machine, threads can
/// run on for milliseconds, and serve a request that was meant for a paused process.
pub(crate) fn send_signal(process: u32, signal: Signal) {
    kill_process(Pid::from_raw(process as i32).unwrap(), signal).unwrap();
    let is_running = |thread: std::fs::DirEntry| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with(['R', 'S']))
    };
    if signal == Signal::STOP {
        wait_for(&format!("process {process} has stopped"), || {
            let threads = std::fs::read_dir(format!("/proc/{process}/task")).unwrap();
            (!threads.flatten().any(is_running)).then_some(())
        });
    }
}

/// Thousands of connections need file descriptors in this process too.
pub(crate) fn raise_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
}

/// See [`Process::memory`].
pub(crate) fn memory(process: u32, counter: &str) -> u64 {
    procfs::counter(process, "status", counter).unwrap() * 1024
}
