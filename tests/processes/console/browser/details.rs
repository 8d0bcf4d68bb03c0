//! What one node suffices for: exact values, honest downloads, rights, commands and times.

use serde_json::{Value, json};

use super::login::log_in;
use super::{Chromium, FLAGS, assert_only_requests_failed, proxy, run, url, visit, wait_for_fact};
use crate::harness::{Cluster, REDIS, block_on, client, wait_for};
use crate::redis::harness::stock;

fn start() -> Cluster {
    Cluster::start(1, &[&FLAGS[..], &REDIS, &["--replication", "1"]].concat())
}

fn look_up(browser: &mut Chromium, keyspace: &str, key: &str) {
    let query = format!("new URLSearchParams({})", json!({"keyspace": keyspace, "key": key}));
    browser.evaluate(&format!("location.hash = '#/key?' + {query}"));
    wait_for_value(browser, key);
}

/// The console's timeouts are short for a busy machine, so a lookup that has failed is repeated.
fn wait_for_value(browser: &mut Chromium, title: &str) {
    browser.wait_until(&format!(
        "document.querySelector('.stack .note.bad') ? document.querySelector('#look-up').click()
            : document.querySelector('h2 .key').textContent === {}
                && document.querySelector('.value')",
        json!(title)
    ));
}

/// A download that has failed is repeated too.
fn download(browser: &mut Chromium, name: &str) -> Vec<u8> {
    browser.on(".download", "click()");
    let file = browser.downloads().join(name);
    wait_for(name, || {
        browser.evaluate("document.querySelector('.card:has(.note.bad) .download')?.click()");
        std::fs::read(&file).ok().filter(|content| !content.is_empty())
    })
}

fn assert_settings_and_counts_are_exact(browser: &mut Chromium) {
    wait_for_fact(browser, "Keys", "126estimated");
    visit(browser, "keyspaces");
    for ttl in ["2 h 30 min", "400 ms"] {
        browser.wait_for_text("[data-title='Default TTL']", ttl);
    }
    browser.wait_for_text("[data-title='Keys']", "123");
    visit(browser, "ranges");
    browser.resize(360);
    let label = "getComputedStyle(document.querySelector('[data-title=From]'), '::before').content";
    browser.wait_until(&format!("{label} === '\"From\"'"));
    browser.resize(1280);
}

fn assert_downloads_are_what_is_shown(browser: &mut Chromium, cluster: &Cluster) {
    look_up(browser, "default", "ключ");
    assert!(browser.text(".card-head").contains("UTC"), "the time of the read has a zone");
    assert_eq!(download(browser, "ключ.bin"), b"old");
    run(cluster, "put ключ new");
    wait_for("the download is refused", || {
        browser.on(".download", "click()");
        browser.text("main").find("the key has changed since it was read")
    });

    look_up(browser, "db0", "hash");
    let file: Value = serde_json::from_slice(&download(browser, "hash.json")).unwrap();
    let printed = cluster.json("n1", &["-k", "db0", "get", "hash"]);
    assert_eq!(file["value"], printed["values"][0]["value"]);
    assert_eq!(file["value"]["name"], "Ada");
    let width = browser.on("[data-title=Field]", "offsetWidth");
    assert!(width.as_u64().unwrap() > 100, "a long value leaves {width} px for the fields");
}

fn assert_elements_are_unambiguous(browser: &mut Chromium) {
    look_up(browser, "db0", "scores");
    assert_eq!(browser.text("[data-title=Score]"), "1e300");
    look_up(browser, "db0", "stream");
    let fields = "[...document.querySelectorAll('.entry > *')].map(it => it.textContent)";
    assert_eq!(browser.evaluate(fields), json!(["a", "1 b=2", "binary", "0xff"]));
}

fn assert_form_names_the_result(browser: &mut Chromium) {
    browser.on("#keyspace", "value = 'default'");
    browser.evaluate("history.back()");
    wait_for_value(browser, "scores");
    assert_eq!(browser.on("#keyspace", "value"), "db0");

    browser.on("#keyspace", "value = 'default'");
    browser.fill("#key", "0xfffe");
    browser.press("Enter");
    wait_for_value(browser, "0xfffe");
    assert_eq!(browser.text("pre"), "binary key");
}

fn assert_listing_ends(browser: &mut Chromium) {
    browser.on("#list", "click()");
    browser.wait_until(
        "document.querySelector('.listing[aria-busy=false] .badge.good')
            || document.querySelector('.listing[aria-busy=false] > button, .card:has(.bad) #list')
                .click()",
    );
    assert_eq!(browser.text(".listing .badge"), "last page");
    assert!(!browser.text(".listing").contains("More keys may match"));
}

fn assert_reload_keeps_what_it_can(browser: &mut Chromium) {
    visit(browser, "");
    browser.on(".choice button:nth-child(2)", "click()");
    browser.evaluate("window.isOld = true");
    browser.call("Page.reload", &json!({}));
    browser.wait_until("!window.isOld");
    assert_eq!(browser.text("[aria-pressed=true]"), "10 min");

    browser.evaluate("location.hash = '#/disk?keyspace=dropped'");
    browser.wait_for_text(".note", "Showing everything, because");
    browser.text("[aria-label='Disk by node']");
    assert!(browser.text("[aria-label=Parts]").contains("it grows with bursts of writes"));
}

fn assert_commands_name_the_node(browser: &mut Chromium, cluster: &Cluster) {
    let endpoint = format!("kvctl -e {} ", cluster.node("n1").client);
    for page in ["disk", "keyspaces", "nodes"] {
        visit(browser, page);
        let lines = "[...document.querySelectorAll('code')].map(it => it.textContent)";
        let lines: Vec<String> = serde_json::from_value(browser.evaluate(lines)).unwrap();
        assert!(lines.iter().all(|line| line.starts_with(&endpoint)), "{lines:?}");
    }
}

fn assert_rights_hide_and_say_so(browser: &mut Chromium, cluster: &Cluster) {
    let watcher = run(cluster, "user create watcher --monitor");
    let reader = run(cluster, "user create reader --read default --read db0");
    browser.open("about:blank");
    browser.open(&url(cluster, "n1"));
    browser.on("#log-in", "click()");
    log_in(browser, watcher.trim());
    browser.wait_for_text("#log-out", "watcher");
    visit(browser, "keyspaces");
    browser.wait_for_text(".note", "4 keyspaces are hidden");
    visit(browser, "ranges");
    browser.wait_for_text(".note", "1 keyspace is hidden");
    let token = cluster.path("token");
    std::fs::write(&token, watcher).unwrap();
    let listed =
        cluster.kvctl("n1", &["keyspace", "list", "--token-file", token.to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&listed.stderr).contains("are hidden"), "{listed:?}");

    visit(browser, "");
    browser.on("#log-out", "click()");
    browser.on("#log-in", "click()");
    log_in(browser, reader.trim());
    browser.text("[data-page=key]");
    look_up(browser, "default", "ключ");
    assert!(browser.text(".commands code").contains(&cluster.node("n1").client));
    assert_listing_ends(browser);
    run(cluster, "user revoke reader --read default");
    browser.wait_until("!document.querySelector('.value, .listing')");
}

/// Moves the node's clock to 40 s after midnight in India, on 1 March 2027.
fn cross_midnight(cluster: &mut Value) {
    const NOW_MS: u64 = 1_803_839_440_000;
    cluster["now_ms"] = json!(NOW_MS);
    cluster["stats"]["at"] = json!(NOW_MS);
    cluster["stats"]["events"] = json!([
        {"at": NOW_MS - 60_000, "kind": "down", "subject": "n2", "message": "n2 is down"},
        {"at": NOW_MS - 10_000, "kind": "up", "subject": "n2", "message": "n2 is up again"},
    ]);
    let traffic = json!({"errors_per_second": 150});
    let point = |age: u64| json!({"age_ms": age * 1000, "traffic": traffic});
    cluster["stats"]["step_ms"] = json!(1000);
    cluster["stats"]["history"] = (0..120).rev().map(point).collect();
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_overview_judges_the_data_and_dates_a_history_that_crosses_midnight() {
    let browser = &mut Chromium::start();
    let cluster = start();
    browser.call("Emulation.setTimezoneOverride", &json!({"timezoneId": "Asia/Kolkata"}));
    browser.open(&proxy::start(&cluster.node("n1").http, cross_midnight));
    browser.wait_for_text(".section-head", "times in UTC+5:30");
    browser.wait_for_text(".safety [data-topic=copies]", "1 of 1 copy");
    browser.wait_for_text(".safety [data-topic=next]", "The failure of n1 would stop reads");
    let chart = ".chart:has(g.errors)";
    let texts = |browser: &mut Chromium, selector: &str| {
        let all = format!("[...document.querySelectorAll('{selector}')].map(it => it.textContent)");
        browser.evaluate(&all)
    };
    let ticks = texts(browser, &format!("{chart} .tick"));
    assert_eq!(ticks, json!(["23:59:00", "23:59:30", "1 Mar", "00:00:30"]));
    assert_eq!(texts(browser, ".events time"), json!(["00:00:30", "28 Feb 23:59:40"]));
    assert_eq!(browser.on("g.errors .line", "getAttribute('d').match(/M/g).length"), 1);

    browser.on(&format!("{chart} .plot"), "focus()");
    browser.press("Home");
    browser.wait_for_text(&format!("{chart} .tooltip"), "28 Feb 23:58:41 UTC+5:30");
    browser.press("End");
    let left = |browser: &mut Chromium, part: &str| {
        browser.on(&format!("{chart} {part}"), "getBoundingClientRect().left").as_f64().unwrap()
    };
    assert!(left(browser, ".tooltip") >= left(browser, ".plot"), "the tooltip covers the axis");
}

/// Slow tests: `cargo xtask acceptance` runs them.
mod acceptance {
    use super::super::run_shown_command;
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn values_settings_and_rights_are_shown_as_they_are() {
        let mut browser = Chromium::start();
        let cluster = start();
        run(&cluster, "keyspace create sessions --ttl 400ms");
        run(&cluster, "keyspace create bank --mode strong --placement range --ttl 150m");
        block_on(async {
            let client = client(&cluster, &["n1"]);
            client.put("ключ", "old").await.unwrap();
            client.put(&b"\xff\xfe"[..], "binary key").await.unwrap();
            for key in 0..121 {
                client.put(format!("many:{key}"), "x").await.unwrap();
            }
        });
        let mut commands = redis::pipe();
        commands.atomic().del("stream").zadd("scores", "best", "1e300");
        commands.hset("hash", "name", "Ada").hset("hash", "text", "long ".repeat(100));
        commands.cmd("XADD").arg(&["stream", "1-1", "a", "1 b=2", "binary"]).arg(b"\xff");
        wait_for("the values are stored", || {
            commands.exec(&mut stock(&cluster.node("n1").redis)).ok()
        });

        browser.open(&url(&cluster, "n1"));
        assert_settings_and_counts_are_exact(&mut browser);
        assert_downloads_are_what_is_shown(&mut browser, &cluster);
        assert_elements_are_unambiguous(&mut browser);
        assert_form_names_the_result(&mut browser);
        assert_reload_keeps_what_it_can(&mut browser);
        assert_commands_name_the_node(&mut browser, &cluster);
        assert_rights_hide_and_say_so(&mut browser, &cluster);
        assert_only_requests_failed(&browser);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_large_collection_has_one_size_and_a_command_that_reads_it() {
        let mut browser = Chromium::start();
        let cluster = start();
        let mut add = redis::cmd("ZADD");
        add.arg("scores");
        for score in 0..1300 {
            add.arg(score).arg(format!("{score:01000}"));
        }
        wait_for("the set is stored", || add.exec(&mut stock(&cluster.node("n1").redis)).ok());

        browser.open(&format!("{}#/bigkeys", url(&cluster, "n1")));
        let size = browser.text("[aria-label='Largest keys'] [data-title=Size]");
        assert!(size.starts_with("1.3"), "{size}");
        look_up(&mut browser, "db0", "scores");
        browser.wait_for_text(".value .row", &size);
        browser.wait_for_text("[aria-label=Replicas]", &format!("value of {size}"));
        let read = String::from_utf8(run_shown_command(&mut browser)).unwrap();
        assert!(read.contains(&format!("{:01000}", 1299)));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_listing_that_meets_a_rate_limit_says_so() {
        let mut browser = Chromium::start();
        let cluster = start();
        let token = run(&cluster, "user create reader --read default");
        run(&cluster, "user limit reader --requests 3");
        browser.open(&url(&cluster, "n1"));
        browser.on("#log-in", "click()");
        log_in(&mut browser, token.trim());
        browser.on("#list", "click()");
        browser.wait_for_text(".listing .note", "The scan stopped early: ");
        assert!(browser.text(".listing .note").contains("limit"));
    }
}
