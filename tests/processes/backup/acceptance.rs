//! Backups at full scale. `cargo xtask acceptance backup` runs them with optimised programs.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `BACKUP_PAIRS` | 1000000 | the pairs of the five nodes |
//! | `BACKUP_MIB` | 1024 | the size of the store that is larger than the memory of `kvctl` |
//! | `BACKUP_JOBS` | 2000000 | the length of the list that is larger than the nodes' memory |

#[cfg(feature = "slow")]
mod failover;
mod history;
mod load;
#[cfg(feature = "slow")]
mod memory;
#[cfg(feature = "slow")]
mod queue;

use std::fs::File;
use std::io::{Read, Seek};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use kvorum_client::{Row, ScanOptions};
use serde_json::Value;

use super::harness::client_of;
use crate::harness::{Cluster, block_on};

/// The limit on the peak resident size of `kvctl`.
const BUDGET_BYTES: u64 = 256 << 20;
/// The timeout of one command, long enough for a slow disk.
const JOB_TIMEOUT: Duration = Duration::from_secs(1800);

fn scale(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| {
        text.parse().unwrap_or_else(|_| panic!("{variable} should be a whole number"))
    })
}

/// Visits every row of a keyspace, without holding more than a page.
fn scan(cluster: &Cluster, keyspace: &str, mut visit: impl FnMut(&Row)) {
    block_on(async {
        let mut scan = client_of(cluster, keyspace).scan(ScanOptions::new());
        while let Some(page) = scan.next_page().await.unwrap() {
            page.rows.iter().for_each(&mut visit);
        }
    });
}

/// A `kvctl` that may take many minutes. Dropping it kills the process.
struct Job {
    name: String,
    child: Child,
    stdout: File,
    stderr: File,
    started: Instant,
}

impl Job {
    fn start(name: &str, mut command: Command) -> Self {
        let [stdout, stderr] = [(); 2].map(|()| tempfile::tempfile().unwrap());
        command.stdout(stdout.try_clone().unwrap()).stderr(stderr.try_clone().unwrap());
        let child = command.spawn().unwrap();
        Self { name: name.to_owned(), child, stdout, stderr, started: Instant::now() }
    }

    fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Waits for the command, and returns its JSON output. Asserts that it succeeds within
    /// [`BUDGET_BYTES`], as of the last look before it exited.
    fn finish(mut self) -> Value {
        let mut peak_bytes = 0;
        while self.is_running() {
            assert!(self.started.elapsed() < JOB_TIMEOUT, "{} does not end", self.name);
            peak_bytes = self.peak_bytes().unwrap_or(peak_bytes);
            std::thread::sleep(Duration::from_millis(5));
        }
        let status = self.child.wait().unwrap();
        assert!(status.success(), "{}: {status}: {}", self.name, text_of(&mut self.stderr));
        let seconds = self.started.elapsed().as_secs_f64();
        println!("{}: {seconds:.1} s, peak RSS {} MiB", self.name, peak_bytes >> 20);
        assert!((1..BUDGET_BYTES).contains(&peak_bytes), "{} used {peak_bytes} bytes", self.name);
        serde_json::from_str(&text_of(&mut self.stdout)).unwrap()
    }

    /// `None` once the process has exited.
    fn peak_bytes(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?;
        let kibibytes = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        Some(kibibytes.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024)
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn text_of(file: &mut File) -> String {
    let mut text = String::new();
    file.rewind().unwrap();
    file.read_to_string(&mut text).unwrap();
    text
}
