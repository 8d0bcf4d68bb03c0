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

use std::process::Command;
use std::time::{Duration, Instant};

use kvorum_client::{Row, ScanOptions};
use serde_json::Value;
use xtask::process::procfs;

use super::harness::{Running, client_of};
use crate::harness::{Cluster, assert_success, block_on};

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
    process: Running,
    started: Instant,
}

impl Job {
    fn start(name: &str, command: Command) -> Self {
        Self { name: name.to_owned(), process: Running::start(command), started: Instant::now() }
    }

    fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    /// Waits for the command, and returns its JSON output. Asserts that it succeeds within
    /// [`BUDGET_BYTES`], as of the last look before it exited.
    fn finish(mut self) -> Value {
        let mut peak_bytes = 0;
        while self.is_running() {
            assert!(self.started.elapsed() < JOB_TIMEOUT, "{} does not end", self.name);
            // The counter is gone once the process has exited.
            if let Ok(kibibytes) = procfs::counter(self.process.id(), "status", "VmHWM") {
                peak_bytes = kibibytes * 1024;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        let output = self.process.finish();
        assert_success(&output, &self.name);
        let seconds = self.started.elapsed().as_secs_f64();
        println!("{}: {seconds:.1} s, peak RSS {} MiB", self.name, peak_bytes >> 20);
        assert!((1..BUDGET_BYTES).contains(&peak_bytes), "{} used {peak_bytes} bytes", self.name);
        serde_json::from_slice(&output.stdout).unwrap()
    }
}
