//! An operator's three questions, each answered by one click from the first page.

use super::{Chromium, url, visit, visit_all};
use crate::harness::wait_for;
use crate::observability::causes::{connect, fill_stream, push_jobs, run_slow_script};
use crate::redis::harness::start;

fn first_row(table: &str) -> String {
    format!("table[aria-label='{table}'] tbody tr")
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn one_click_names_the_queue_the_client_and_what_takes_the_disk() {
    let cluster = start(1, &["--replication", "1", "--console", "data"]);
    let mut client = connect(&cluster, "n1", "<i>reporting</i>");
    fill_stream(&mut client, "events", "<i>billing</i>");
    push_jobs(&mut client, "<i>mail</i>", 3000);
    run_slow_script(&mut client);
    let mut browser = Chromium::start();
    browser.open(&url(&cluster, "n1"));

    visit(&mut browser, "bigkeys");
    browser.wait_for_text(&first_row("Largest keys"), "<i>mail</i>");
    browser.wait_for_text(&first_row("Largest keys"), "3,000");
    wait_for("the queue is shown as growing", || {
        push_jobs(&mut client, "<i>mail</i>", 1);
        browser.text("main").find("Fastest-growing")
    });
    browser.wait_for_text(&first_row("Fastest-growing keys"), "<i>mail</i>");
    browser.wait_for_text(&first_row("Consumer groups"), "<i>billing</i>");
    browser.on(&format!("{} a", first_row("Consumer groups")), "click()");
    browser.wait_for_text("[data-page='key'] td[data-title='Lag']", "43");

    visit(&mut browser, "");
    visit(&mut browser, "clients");
    browser.wait_for_text(&first_row("Slow commands"), "<i>reporting</i>");
    browser.wait_for_text(&first_row("Slow commands"), "EVAL");
    browser.wait_for_text("table[aria-label='Connections']", "<i>reporting</i>");

    visit(&mut browser, "");
    visit(&mut browser, "disk");
    let keyspace = first_row("Disk by keyspace");
    browser.wait_for_text(&keyspace, "db0");
    browser.wait_for_text(&format!("{keyspace} td[data-title='Journal']"), "MB");
    browser.wait_for_text("table[aria-label='Parts']", "5m after each write");
    browser.on(&format!("{keyspace} a"), "click()");
    browser.wait_until("document.querySelectorAll('.plot .line[d*=L]').length === 4");

    visit_all(&mut browser);
    assert_eq!(browser.errors, [""; 0]);
}
