//! Real faults, each of which the console must name as the first cause of a high p99.

use std::fmt::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::{Chromium, ask_why, long_scripts, url};
use crate::harness::{Cluster, PausedThreads, kvctl, send_signal, skip_without_privilege};
use crate::redis::harness::start;

const STALL: Duration = Duration::from_millis(700);

/// Ends the loops of [`assert_named`], also if it fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Repeats `fault` beside a client's writes, until the first cause matches `selector`.
fn assert_named(cluster: &Cluster, selector: &str, text: &str, mut fault: impl FnMut() + Send) {
    let mut browser = Chromium::start();
    let is_over = AtomicBool::new(false);
    let endpoint = &cluster.node("n1").client;
    std::thread::scope(|scope| {
        let _stop = Stop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                kvctl(endpoint, &["put", "greeting", "hello", "-w", "all"], b"");
                sleep(Duration::from_millis(50));
            }
        });
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                fault();
            }
        });
        ask_why(&mut browser, &url(cluster, "n1"));
        browser.wait_for_text(&format!("[aria-label='Causes'] li:first-child{selector}"), text);
    });
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_slow_disk_is_named() {
    let mut cluster = start(3, &[]);
    let process = cluster.node_mut("n3").process().id();
    if PausedThreads::named(process, "lsm-log").is_none() {
        return skip_without_privilege("pause a thread with ptrace");
    }
    assert_named(&cluster, "[data-node='n3']", "A slow disk", || {
        let _paused = PausedThreads::named(process, "lsm-log");
        sleep(STALL);
    });
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_slow_peer_is_named() {
    let mut cluster = start(3, &["--engine", "memory"]);
    let process = cluster.node_mut("n3").process().id();
    assert_named(&cluster, "[data-node='n3']", "A slow peer", || {
        send_signal(process, Signal::STOP);
        sleep(STALL);
        send_signal(process, Signal::CONT);
        sleep(STALL);
    });
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_long_script_is_named() {
    let cluster = start(3, &["--engine", "memory"]);
    assert_named(&cluster, "", "A long script: EVAL", long_scripts(&cluster, "n2"));
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn an_import_is_named() {
    let cluster = start(3, &[]);
    let mut rows = String::new();
    for number in 0..5000 {
        writeln!(rows, "key{number}\t{}", "v".repeat(1000)).unwrap();
    }
    let file = cluster.path("rows.tsv").display().to_string();
    std::fs::write(&file, rows).unwrap();
    let endpoint = &cluster.node("n2").client;
    assert_named(&cluster, "", "An import", || drop(kvctl(endpoint, &["import", &file], b"")));
}
