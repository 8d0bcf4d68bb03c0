//! Crashes at every mutating disk call, both during normal operation and during recovery. The
//! recovered state must be a prefix of the written batches that includes every write acknowledged
//! as durable. No crash may be reported as a loss of synced writes, which would fail the open.
//!
//! Two environment variables control the test:
//!
//! - `LSM_CRASHES`: the minimum number of crashes during normal operation (default 200).
//! - `LSM_CRASH_SEED`: run only this trial and print its counts. A failure reports its seed.
//!
//! Long runs are faster with `--release`.

mod check;
mod ledger;
mod repair;
mod syncs;
mod trial;
mod watch;
mod workload;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use kvorum_lsm::disk::sim::Operation;

use check::Counts;
use trial::trial;
use watch::{Activity, Seen};

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| {
        value.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {value}"))
    })
}

#[test]
fn a_crash_anywhere_loses_nothing_that_was_durable() {
    let only = env_number("LSM_CRASH_SEED");
    let wanted = if only.is_some() { 1 } else { env_number("LSM_CRASHES").unwrap_or(200) };
    crash_anywhere(only, wanted);
}

/// Runs trials until there have been `wanted` crashes.
fn crash_anywhere(only: Option<u64>, wanted: u64) {
    let (seed, counts, begun) =
        (AtomicU64::new(only.unwrap_or(1)), Mutex::new(Counts::default()), Instant::now());
    let no_observer: trial::Observer = Arc::new(|_| {});
    let work = || {
        while counts.lock().unwrap().crashes < wanted {
            let done = trial(seed.fetch_add(1, Ordering::Relaxed), None, &no_observer);
            let done = done.unwrap_or_else(|what| panic!("{what}"));
            counts.lock().unwrap().add(done);
        }
    };
    std::thread::scope(|scope| {
        let other = (only.is_none()).then(|| scope.spawn(work));
        work();
        if let Some(other) = other {
            other.join().expect("no crash loses durable data");
        }
    });
    println!("{:?} in {:.1?}", counts.lock().unwrap(), begun.elapsed());
}

/// The crash tests only cover events that the workloads actually produce.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_workloads_cover_every_event() {
    let seen: Arc<Mutex<BTreeMap<&str, u64>>> = Arc::default();
    let observer = {
        let seen = seen.clone();
        move |call: &Seen<'_>| {
            let path = call.path.to_string_lossy();
            let in_copy = path.starts_with("copy");
            let what = match (call.operation, call.activity) {
                (Operation::Rename, _) if path.ends_with(".log") => "a WAL segment is recycled",
                (Operation::Create, Activity::Ingest) if path.ends_with(".log") => {
                    "an ingestion starts a WAL segment"
                }
                (Operation::Create, Activity::Open) if path.ends_with(".table") => {
                    "recovery flushes a table"
                }
                (Operation::Create, Activity::Open | Activity::Checkpoint) => return,
                (Operation::Create, _) if path.contains("MANIFEST") => "the manifest is rewritten",
                (Operation::Create, Activity::Work) if path.ends_with(".table") => {
                    "a background job writes a table"
                }
                (Operation::Create, Activity::Write) if path.ends_with(".table") => {
                    "a write flushes a table"
                }
                (Operation::Link, Activity::Checkpoint) if in_copy => "a table is copied",
                (Operation::Remove, _) if path.ends_with(".table") => "a table is removed",
                (Operation::Remove, Activity::Open) if path.ends_with(".log") => {
                    "a WAL segment is removed"
                }
                (Operation::Write, Activity::DropRange) if path.contains("MANIFEST") => {
                    "a range is dropped"
                }
                (Operation::Sync, Activity::Work) if path.ends_with(".log") => {
                    "the WAL is synced after an interval"
                }
                _ => return,
            };
            *seen.lock().unwrap().entry(what).or_default() += 1;
        }
    };
    let observer: trial::Observer = Arc::new(observer);
    let mut seed = 1;
    while seen.lock().unwrap().len() < 11 {
        assert!(seed < 12, "only these events occurred: {:?}", seen.lock().unwrap());
        trial(seed, None, &observer).unwrap_or_else(|what| panic!("{what}"));
        seed += 1;
    }
}

/// Slow tests: skipped by `cargo test`, run by `cargo xtask ci`.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn thousands_of_crashes_lose_nothing_that_was_durable() {
        crash_anywhere(None, 5_000);
    }
}
