//! Logging in and out, on a node that requires TLS and tokens.

use serde_json::json;

use super::{Chromium, assert_only_requests_failed, visit};
use crate::harness::{Cluster, Secrets, wait_for};

pub(super) fn log_in(browser: &mut Chromium, token: &str) {
    browser.fill("#token", token);
    browser.press("Enter");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_token_shows_only_what_its_user_may_see() {
    let mut browser = Chromium::start();
    let secrets = Secrets::new();
    let alone = ["--engine", "memory", "--partitions", "16", "--replication", "1"];
    let cluster = Cluster::start(1, &[&alone[..], &secrets.node_flags()].concat());
    let admin = |line: &str| {
        let arguments: Vec<&str> = line.split(' ').collect();
        cluster.run("n1", &secrets.as_admin(&arguments)).trim_end().to_owned()
    };
    admin("put greeting confidential");
    admin("user create root --admin");
    let watcher = admin("user create watcher --monitor");
    let reader = admin("user create reader --read default");
    let require = secrets.as_admin(&["security", "require", "--force"]);
    wait_for("security is required", || {
        cluster.kvctl("n1", &require).status.success().then_some(())
    });

    // The browser does not know the test's CA.
    browser.call("Security.setIgnoreCertificateErrors", &json!({"ignore": true}));
    let url = format!("https://{}/", cluster.node("n1").http);
    browser.open(&url);
    log_in(&mut browser, "wrong");
    browser.text("#login-error .note");

    log_in(&mut browser, &watcher);
    browser.wait_for_text("h1", "Healthy");
    browser.open("about:blank");
    browser.open(&url);
    visit(&mut browser, "key");
    browser.wait_for_text("main", "Keys are hidden");
    assert_eq!(browser.evaluate("localStorage.length + document.cookie.length"), 0);
    browser.on("#log-out", "click()");
    browser.text("#token");
    assert_eq!(browser.evaluate("sessionStorage.length"), 0);

    log_in(&mut browser, &reader);
    browser.fill("#key", "greeting");
    browser.press("Enter");
    browser.wait_for_text("pre", "confidential");
    browser.on("nav a", "click()");
    browser.wait_for_text("main", "may not monitor");
    browser.evaluate("history.back()");
    browser.wait_for_text("pre", "confidential");

    admin("user drop reader --yes");
    browser.text("#token");
    assert!(!browser.text("body").contains("confidential"));
    let has_token = |url: &&String| url.contains(&watcher) || url.contains(&reader);
    assert_eq!(browser.requests.iter().find(has_token), None);
    assert_only_requests_failed(&browser);
}
