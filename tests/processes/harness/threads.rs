//! Pauses single threads of a process under test, as a blocked system call would. Linux only.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use super::missing;

/// Signals stop whole processes, so this needs `ptrace`, which Rust offers only as unsafe code. The
/// threads resume when their tracer exits.
const TRACER: &str = "
import ctypes, errno, os, sys
SEIZE, INTERRUPT, SYSCALL, WALL = 0x4206, 0x4207, 24, 0x40000000
SYNCS = ('74', '75') if os.uname().machine == 'x86_64' else ('82', '83')
ptrace = ctypes.CDLL(None, use_errno=True).ptrace
for thread in map(int, sys.argv[2:]):
    if ptrace(SEIZE, thread, None, None) or ptrace(INTERRUPT, thread, None, None):
        print('denied' if ctypes.get_errno() in (errno.EPERM, errno.EACCES) else 'failed')
        sys.exit(1)
    os.waitpid(thread, WALL)
print('paused', flush=True)
while sys.argv[1] == 'in-sync' and open(f'/proc/{thread}/syscall').read().split()[0] not in SYNCS:
    ptrace(SYSCALL, thread, None, None)
    os.waitpid(thread, WALL)
sys.stdin.read()
";

/// Threads that stay paused until this is dropped.
pub(crate) struct PausedThreads(Child);

impl PausedThreads {
    /// Pauses the threads whose names start with `prefix`. Returns `None` if `ptrace` is denied.
    pub(crate) fn named(process: u32, prefix: &str) -> Option<Self> {
        Self::pause("now", &Self::ids(process, prefix))
    }

    /// The same for one thread, which runs on until its next `fsync` or `fdatasync`.
    pub(crate) fn in_next_sync(process: u32, prefix: &str) -> Option<Self> {
        let ids = Self::ids(process, prefix);
        assert_eq!(ids.len(), 1, "several threads are named {prefix}");
        Self::pause("in-sync", &ids)
    }

    fn ids(process: u32, prefix: &str) -> Vec<String> {
        let threads = std::fs::read_dir(format!("/proc/{process}/task")).unwrap().flatten();
        let named = threads.filter(|thread| {
            let name = std::fs::read_to_string(thread.path().join("comm"));
            name.is_ok_and(|name| name.starts_with(prefix))
        });
        let ids: Vec<_> = named.map(|it| it.file_name().into_string().unwrap()).collect();
        assert!(!ids.is_empty(), "no thread is named {prefix}");
        ids
    }

    /// Pauses the main thread, which is a node's control thread. Returns `None` if `ptrace` is
    /// denied.
    pub(crate) fn main(process: u32) -> Option<Self> {
        Self::pause("now", &[process.to_string()])
    }

    fn pause(when: &str, ids: &[String]) -> Option<Self> {
        let mut tracer = Command::new("python3");
        tracer.args(["-c", TRACER, when]).args(ids).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut paused = Self(tracer.spawn().unwrap_or_else(|_| missing("python3")));
        let mut line = String::new();
        BufReader::new(paused.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert!(line == "paused\n" || line == "denied\n", "cannot pause the threads {ids:?}");
        (line == "paused\n").then_some(paused)
    }
}

impl Drop for PausedThreads {
    fn drop(&mut self) {
        // Waiting closes the tracer's input, which ends it.
        let _ = self.0.wait();
    }
}
