//! Nodes that die, fall behind, leave, or lose their data.

use super::super::{Chromium, assert_only_requests_failed, run, visit, wait_for_fact};
use super::{FLAGS, import, open_healthy, wait_for_answer};
use crate::console::Visitor;
use crate::harness::{Cluster, wait_for};

/// The reads in the history that the overview's chart draws.
fn charted_reads(cluster: &Cluster) -> f64 {
    let visitor = Visitor::of(&cluster.node("n1").http);
    let overview = visitor.json_when("/api/cluster?history=120", |_| true);
    let points = overview["stats"]["history"].as_array().unwrap().iter();
    points.map(|point| point["traffic"]["reads_per_second"].as_f64().unwrap()).sum()
}

fn wait_for_event(browser: &mut Chromium, message: &str) {
    visit(browser, "events");
    browser.wait_for_text(".events li", message);
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_dead_node_is_explained_and_its_figures_are_unknown() {
    let mut cluster = Cluster::start(3, &FLAGS);
    let mut browser = open_healthy(&cluster, "n1");
    wait_for_answer(&mut browser, "copies", "3 of 3 copies");
    wait_for_answer(&mut browser, "next", "Any one node may fail.");
    run(&cluster, "put k v");
    cluster.run("n2", &[&["get"][..], &["k"; 200]].concat());
    wait_for("the reads through n2 are charted", || {
        (charted_reads(&cluster) > 150.0).then_some(())
    });

    cluster.node_mut("n2").kill();
    browser.wait_for_text(".problems", "n2 is down");
    wait_for_answer(&mut browser, "requests", "Reads and writes work");
    wait_for_answer(&mut browser, "copies", "2 of 3 copies");
    wait_for_answer(&mut browser, "next", "The failure of n1 or n3 would stop reads and writes");
    assert!(browser.text(".problems code").contains("health --wait"));
    assert_eq!(browser.on(".problems details", "open"), false, "removal is the last resort");
    browser.wait_for_text(".verdict .facts", "on 2 of 3 nodes, without logs");
    browser.wait_for_text(".note", "Shaded times cover fewer than 3 nodes");
    assert!(charted_reads(&cluster) > 150.0, "the past has lost the reads through n2");

    browser.evaluate("location.hash = '#/disk?node=n2'");
    browser.wait_for_text(".empty", "n2 has not reported its disk usage");
    assert_eq!(browser.count(".figure"), 0);
    assert!(cluster.json("n1", &["disk", "n2"])["total"].is_null());

    cluster.node_mut("n3").kill();
    visit(&mut browser, "partitions");
    wait_for_fact(&mut browser, "Confirmed in sync", "0 of 16");
    browser.wait_for_text(".note", "In 16 partitions, a replica is down or behind");
    wait_for_event(&mut browser, "there is no quorum for reads and writes in keyspace default");
    cluster.node_mut("n3").restart();
    wait_for_event(&mut browser, "every keyspace has its quorums again");

    // The page Disk was last refreshed long before the page Events.
    cluster.node_mut("n1").kill();
    browser.wait_for_text(".banner", " old, from ");
    let time_of = |banner: String| banner.split(" old, from ").nth(1).unwrap().to_owned();
    let of_events = time_of(browser.text(".banner p"));
    visit(&mut browser, "disk");
    assert_ne!(time_of(browser.text(".banner p")), of_events);

    browser.resize(360);
    browser.wait_until("innerWidth === 360 && (scrollTo(0, 9999), scrollY > 200)");
    assert_eq!(browser.on(".banner", "getBoundingClientRect().top"), 0);
    assert_only_requests_failed(&browser);
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_node_that_has_missed_writes_is_catching_up_until_it_has_them() {
    let slow = ["--hint-bytes", "64KiB", "--repair-rate", "256KiB"];
    let mut cluster = Cluster::start(3, &[&FLAGS[..], &slow].concat());
    let mut browser = open_healthy(&cluster, "n1");
    cluster.node_mut("n2").kill();
    import(&cluster, "default", "k", 600);
    cluster.node_mut("n2").restart();

    wait_for_answer(&mut browser, "behind", "n2 is catching up");
    wait_for_answer(&mut browser, "behind", "of its 16 partitions");
    wait_for_answer(&mut browser, "copies", "2 of 3 copies");
    assert_eq!(browser.text("h1"), "Unhealthy");
    visit(&mut browser, "partitions");
    browser.wait_for_text(".note", "a replica is down or behind");
    wait_for_event(&mut browser, "n2 has missed writes, and is catching up");
    wait_for_event(&mut browser, "n2 has caught up");
    visit(&mut browser, "");
    wait_for_answer(&mut browser, "copies", "3 of 3 copies");
    visit(&mut browser, "partitions");
    wait_for_fact(&mut browser, "Confirmed in sync", "16 of 16");
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_node_that_has_left_is_not_counted_and_a_rebuilt_one_has_not_left() {
    let mut cluster = Cluster::start(4, &FLAGS);
    let mut browser = open_healthy(&cluster, "n1");
    run(&cluster, "node leave n4 --wait");
    browser.wait_for_text(".verdict-head", "3 of 3 nodes up");
    assert!(cluster.wait_until_healthy().contains("all 3 nodes are up"));
    cluster.node_mut("n2").kill();
    browser.wait_for_text(".problems", "n2 is down");
    browser.wait_for_text(".verdict-head", "2 of 3 nodes up");

    cluster.node_mut("n4").stop();
    std::fs::remove_dir_all(cluster.node("n2").data()).unwrap();
    cluster.node_mut("n2").restart();
    wait_for_event(&mut browser, "n2 has lost its data, and is being rebuilt");
    wait_for_event(&mut browser, "n2 has been rebuilt");
    assert!(!browser.text(".events").contains("n2 has left"));
    cluster.wait_until_healthy();
    let advice = cluster.json("n1", &["disk"])["freed_by"]["hints"].to_string();
    assert!(!advice.contains("n2") && !advice.contains("n4"), "{advice}");
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn the_moves_to_a_dead_node_are_stuck() {
    let mut cluster = Cluster::start(3, &FLAGS);
    import(&cluster, "default", "k", 250);
    run(&cluster, "layout rate 1KiB");
    let mut browser = open_healthy(&cluster, "n1");
    visit(&mut browser, "partitions");
    cluster.join(&FLAGS);
    browser.text(".grid .arriving");

    cluster.node_mut("n4").kill();
    browser.wait_for_text(".note", "rebalancing is stuck: n4 must receive data");
    wait_for_fact(&mut browser, "Moving now", "0");
    browser.text(".grid .stuck");
    assert_eq!(browser.count(".grid .arriving"), 0);
}
