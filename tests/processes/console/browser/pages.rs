//! All pages of a healthy node: behind a proxy, by keyboard, and with data of other versions.

use serde_json::{Value, json};

use super::{Chromium, FLAGS, proxy, url, visit, visit_all, wait_for_refresh};
use crate::harness::{Cluster, block_on, client, wait_for};

/// Adds what an older and a later version would cause, and a history with two gaps.
fn add_other_versions(cluster: &mut Value) {
    let mut older = cluster["members"][0].clone();
    for field in ["console", "load"] {
        older[field] = Value::Null;
    }
    let mut later = older.clone();
    older["name"] = json!("older");
    older["id"] = json!("01");
    later["name"] = json!("later");
    later["id"] = json!("02");
    later["state"] = json!("hibernating");
    cluster["members"].as_array_mut().unwrap().extend([older, later]);
    let without_figures = json!({"id": "01", "name": "older", "answer": "older_version"});
    cluster["stats"]["nodes"].as_array_mut().unwrap().push(without_figures);
    cluster["stats"]["silent"] = json!(["older"]);
    cluster["health"]["healthy"] = json!(false);
    cluster["health"]["problems"] =
        json!([{"kind": "overheated", "node": null, "message": "the rack is too hot"}]);

    let point = |(age, errors): (u64, Option<u64>)| {
        let traffic = json!({"errors_per_second": errors});
        json!({"age_ms": age * 1000, "traffic": traffic})
    };
    let points = [(9, Some(5)), (8, Some(5)), (4, Some(5)), (3, None), (2, Some(7))].map(point);
    cluster["stats"]["step_ms"] = json!(1000);
    cluster["stats"]["history"] = json!(points);
}

fn assert_input_survives_refreshes(browser: &mut Chromium) {
    visit(browser, "key");
    browser.fill("#key", "half a ke");
    wait_for_refresh(browser);
    assert_eq!(browser.evaluate("document.activeElement.value"), "half a ke");

    visit(browser, "nodes");
    browser.on("summary", "click()");
    browser.evaluate("getSelection().selectAllChildren(document.querySelector('h4'))");
    wait_for_refresh(browser);
    assert_eq!(browser.evaluate("String(getSelection())"), "n1");
    assert_eq!(browser.on("details", "open"), true);
}

fn assert_hidden_tab_does_not_poll(browser: &mut Chromium) {
    // A visible tab polls every second. The browser's timers fire in order, however slow it is.
    let polls = browser.evaluate(
        "(async () => {
            const setHidden = (value) => {
                Object.defineProperty(document, 'hidden', { value, configurable: true });
                document.dispatchEvent(new Event('visibilitychange'));
            };
            const original = fetch;
            let polls = 0;
            setHidden(true);
            window.fetch = (...request) => (polls += 1, original(...request));
            await new Promise((done) => setTimeout(done, 2500));
            const whileHidden = polls;
            setHidden(false);
            return whileHidden;
        })()",
    );
    assert_eq!(polls, 0);
    wait_for_refresh(browser);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn every_page_works_under_a_path_prefix_and_with_other_versions() {
        let mut browser = Chromium::start();
        let cluster = Cluster::start(1, &[&FLAGS[..], &["--replication", "1"]].concat());

        let prefixed = proxy::start(&cluster.node("n1").http, add_other_versions);
        browser.open(&prefixed);
        visit_all(&mut browser);
        let outside = browser.requests.iter().find(|url| !url.starts_with(&prefixed));
        assert_eq!(outside, None);

        visit(&mut browser, "");
        assert!(browser.text("[data-node=older]").contains("older version"));
        assert!(browser.text("[data-node=later]").contains("unknown state: hibernating"));
        assert_eq!(browser.text("[data-node=older] dd"), "–");
        assert!(browser.text(".problems").contains("the rack is too hot"));
        assert_eq!(browser.on("g.errors .line", "getAttribute('d').match(/M/g).length"), 3);
        browser.on(".chart:has(g.errors) .plot", "focus()");
        browser.press("End");
        browser.wait_for_text("#announcer", "errors 7/s");
        assert_eq!(browser.errors, [""; 0]);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn refreshes_show_new_data_and_keep_the_users_input() {
        let mut browser = Chromium::start();
        let cluster = Cluster::start(1, &[&FLAGS[..], &["--replication", "1"]].concat());
        browser.open(&url(&cluster, "n1"));
        browser.wait_for_text("h1", "Healthy");

        let background = "getComputedStyle(document.documentElement).backgroundColor";
        browser.on("#theme", "click()");
        let light = browser.evaluate(background);
        browser.on("#theme", "click()");
        assert_ne!(browser.evaluate(background), light);

        visit(&mut browser, "partitions");
        browser.on(".grid", "focus()");
        browser.press("ArrowRight");
        browser.press("ArrowRight");
        browser.wait_for_text(".detail", "Partition 1 is on n1.");

        assert_input_survives_refreshes(&mut browser);
        assert_hidden_tab_does_not_poll(&mut browser);

        visit(&mut browser, "hotkeys");
        browser.wait_for_text("main", "No hot keys");
        wait_for("the key is shown as hot", || {
            block_on(async {
                let client = client(&cluster, &["n1"]);
                for _ in 0..200 {
                    client.get("<i>hot</i>").await.unwrap();
                }
            });
            browser.text("main").contains("<i>hot</i>").then_some(())
        });
        assert_eq!(browser.count("main i"), 0);

        let create = "keyspace create bank --mode strong --placement range --split-at <i>m</i>";
        cluster.run("n1", &create.split(' ').collect::<Vec<_>>());
        visit(&mut browser, "ranges");
        browser.wait_for_text("main", "2 ranges in 2 journals");
        browser.wait_for_text("main", "<i>m</i>");
        assert_eq!(browser.errors, [""; 0]);
    }
}
