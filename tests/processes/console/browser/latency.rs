//! The page that says why requests are slow.

mod acceptance;

use super::{Chromium, assert_fits, url};
use crate::harness::{Cluster, wait_for};
use crate::redis::harness::{Raw, Value, start};

/// Returns a function that runs a script in `db0`. The script grows until the slow log has it.
fn long_scripts(cluster: &Cluster, node: &str) -> impl FnMut() + use<> {
    let mut client = Raw::connect(&cluster.node(node).redis);
    wait_for("the database exists", || (client.run("SET ledger 1") == Value::ok()).then_some(()));
    let mut rounds = 200_000_u64;
    move || {
        client.call(&["EVAL", &format!("for i = 1, {rounds} do end"), "1", "ledger"]);
        if client.run("SLOWLOG LEN").integer() == 0 {
            rounds *= 2;
        }
    }
}

/// The only click that an operator needs, from the overview's chart.
fn ask_why(browser: &mut Chromium, overview: &str) {
    browser.open(overview);
    browser.wait_for_text(".chart a[href='#/latency']", "Why?");
    browser.on(".chart a[href='#/latency']", "click()");
    browser.text("[data-page='latency'] h1");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_latency_page_names_a_long_script_and_shows_no_syncs_without_a_disk() {
    let cluster = start(1, &["--engine", "memory", "--replication", "1"]);
    let mut run_script = long_scripts(&cluster, "n1");
    let mut browser = Chromium::start();
    ask_why(&mut browser, &url(&cluster, "n1"));
    wait_for("the script is named", || {
        run_script();
        browser.text("main").find("A long script: EVAL has held db0 up")
    });
    browser.wait_for_text("table[aria-label='Waits by node'] td[data-title='Sync']", "–");
    browser.wait_until("document.querySelectorAll('.plot').length === 6");
    assert_fits(&mut browser, "latency");

    browser.evaluate("location.hash = '#/latency?keyspace=default'");
    browser.wait_for_text("[aria-label='Verdict']", "no requests in the last ten seconds");
    assert_eq!(browser.errors, [""; 0]);
}
