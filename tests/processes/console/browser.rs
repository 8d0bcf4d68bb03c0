//! The console in a real browser, against real nodes. This file has what the tests share.

mod acceptance;
mod causes;
mod chromium;
mod details;
mod faults;
mod keys;
mod latency;
mod login;
mod pages;
mod proxy;

use std::process::Command;

use serde_json::json;

use crate::harness::{Cluster, assert_success, binaries, finish};
use chromium::Chromium;

const FLAGS: [&str; 6] = ["--engine", "memory", "--partitions", "16", "--console", "data"];
const PAGES: [&str; 12] = [
    "",
    "nodes",
    "partitions",
    "keyspaces",
    "latency",
    "hotkeys",
    "bigkeys",
    "ranges",
    "clients",
    "disk",
    "events",
    "key",
];

fn url(cluster: &Cluster, node: &str) -> String {
    format!("http://{}/", cluster.node(node).http)
}

/// Runs `kvctl` through n1, with the words of `line`.
fn run(cluster: &Cluster, line: &str) -> String {
    cluster.run("n1", &line.split(' ').collect::<Vec<_>>())
}

/// Runs the first command that the page shows in a shell, and returns its output.
fn run_shown_command(browser: &mut Chromium) -> Vec<u8> {
    let line = browser.text(".commands code");
    let mut shell = Command::new("bash");
    let program = r#"kvctl() { "$PROGRAM" "$@"; }"#;
    shell.args(["-c", &format!("{program}; {line}")]).env("PROGRAM", binaries().join("kvctl"));
    xtask::process::hide_contexts(&mut shell);
    let output = finish(shell);
    assert_success(&output, line);
    output.stdout
}

/// A JavaScript expression for the element with the value of a fact, inside the selector `within`.
fn fact(within: &str, name: &str) -> String {
    format!(
        "[...document.querySelectorAll('{within} .facts dt')]
            .find(dt => dt.textContent === '{name}')?.nextSibling"
    )
}

fn wait_for_fact(browser: &mut Chromium, name: &str, text: &str) {
    browser.wait_until(&format!("{}.textContent === {}", fact("", name), json!(text)));
}

/// Follows a link of the navigation, and waits until the page has data.
fn visit(browser: &mut Chromium, page: &str) {
    browser.on(&format!("nav a[href='#/{page}']"), "click()");
    browser.text(&format!("[data-page='{page}'] h1"));
}

/// Visits every page, and checks that it fits a narrow window and shows no broken value.
fn visit_all(browser: &mut Chromium) {
    for page in PAGES {
        visit(browser, page);
        assert_fits(browser, page);
        let text = browser.text("main");
        for broken in ["undefined", "NaN", "null", "[object", "Cannot refresh"] {
            assert!(!text.contains(broken), "the page {page:?} shows {broken}: {text}");
        }
    }
}

fn assert_fits(browser: &mut Chromium, what: &str) {
    browser.resize(360);
    browser.wait_until("innerWidth === 360");
    let overflow = browser.on("html", "scrollWidth - document.documentElement.clientWidth");
    assert_eq!(overflow, json!(0), "{what:?} is wider than the window");
    browser.resize(1280);
}

/// Checks that no script has failed. Requests may have, where nodes fail or reject them.
fn assert_only_requests_failed(browser: &Chromium) {
    let is_other = |error: &&String| !error.contains(r#""source":"network""#);
    assert_eq!(browser.errors.iter().find(is_other), None);
}

/// Waits until the page has asked for new data twice, and so has drawn the first response.
fn wait_for_refresh(browser: &mut Chromium) {
    browser.evaluate("performance.clearResourceTimings()");
    browser.wait_until(
        "performance.getEntriesByType('resource').filter(it => it.name.includes('api/cluster'))
            .length >= 2",
    );
}
