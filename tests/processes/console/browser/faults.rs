//! An open console while nodes join, pause and die.

use rustix::process::Signal;

use super::{Chromium, FLAGS, assert_only_requests_failed, url, visit, visit_all};
use crate::harness::{Cluster, assert_success, kvctl};

fn assert_named_as_lost(browser: &mut Chromium, node: &str) {
    browser.wait_for_text(".problems", &format!("{node} is "));
    browser.wait_for_text(".note", &format!("{node} (no response)"));
    // Its request rate is unknown, and not 0.
    browser.wait_for_text(&format!("[data-node={node}] dl > :first-child dd"), "–");
    assert_eq!(browser.text("h1"), "Unhealthy");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn lost_nodes_are_named_and_the_serving_node_may_fail() {
    let mut browser = Chromium::start();
    let mut cluster = Cluster::start(3, &FLAGS);
    browser.open(&url(&cluster, "n1"));
    browser.wait_for_text("h1", "Healthy");
    browser.wait_until("!document.querySelector('.note.warn')");

    cluster.node_mut("n3").kill();
    assert_named_as_lost(&mut browser, "n3");
    browser.wait_for_text(".problems code", "node remove --lost n3");

    // Without a quorum, a new tab still loads.
    cluster.node_mut("n2").process().signal(Signal::STOP);
    assert_named_as_lost(&mut browser, "n2");
    browser.open("about:blank");
    browser.open(&url(&cluster, "n1"));
    assert_named_as_lost(&mut browser, "n2");
    assert_named_as_lost(&mut browser, "n3");
    browser.wait_for_text(".problems", "Too few voters");
    visit(&mut browser, "partitions");
    browser.text(".grid .lost");
    visit(&mut browser, "");
    cluster.node_mut("n2").process().signal(Signal::CONT);
    browser.wait_for_text("[data-node=n2] .badge.good", "up");

    cluster.node_mut("n1").process().signal(Signal::STOP);
    browser.wait_for_text(".banner", "n1 is not responding: no response within");
    cluster.node_mut("n1").process().signal(Signal::CONT);
    browser.wait_until("!document.querySelector('.banner')");

    cluster.node_mut("n1").kill();
    browser.wait_for_text(".banner", "n1 is not responding: the connection failed");
    assert!(browser.text(".banner").contains(" s old"));
    assert!(browser.text("h1").starts_with("Last known"));
    browser.on(&format!(".banner a[href^='{}']", url(&cluster, "n2")), "click()");
    browser.wait_for_text("header", "via n2");
    assert_only_requests_failed(&browser);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_join_is_shown_as_it_happens() {
    let mut browser = Chromium::start();
    let flags = [&FLAGS[..], &["--replication", "1", "--max-pair", "1MiB"]].concat();
    let mut cluster = Cluster::start(1, &flags);
    // At this rate, the data takes minutes to move.
    for key in 0..32 {
        let put = ["put", &key.to_string(), "-"];
        assert_success(&kvctl(&cluster.node("n1").client, &put, &vec![b'x'; 200_000]), put);
    }
    cluster.run("n1", &["layout", "rate", "16KiB"]);
    browser.open(&format!("{}#/partitions", url(&cluster, "n1")));
    browser.wait_for_text("main", "No moves are pending");

    cluster.join(&[&flags[..], &["--rack", "far"]].concat());
    browser.text(".grid .arriving");
    browser.text(".grid .departing");
    browser.wait_for_text("main", "To n2");
    visit_all(&mut browser);

    visit(&mut browser, "partitions");
    cluster.run("n1", &["layout", "rate", "1GiB"]);
    browser.wait_for_text("main", "No moves are pending");
    assert_eq!(browser.count(".grid .held"), 2);
    browser.on("#node-filter", "value = 'n2'");
    browser.on("#node-filter", "dispatchEvent(new Event('change'))");
    assert_eq!(browser.count(".grid .held"), 1);

    visit(&mut browser, "nodes");
    assert!(browser.text(".rack:has([data-node=n2]) h3").contains("far"));
    visit(&mut browser, "events");
    browser.wait_for_text(".events", "n2");
    assert_eq!(browser.errors, [""; 0]);
}
