//! The key page, with keys and values that are HTML, shell syntax, binary or large.

use super::{Chromium, FLAGS, assert_fits, run_shown_command, url};
use crate::harness::{Cluster, REDIS, block_on, client, wait_for};

const HTML_KEY: &str = "-<img src=x onerror=\"window.ran=1\"> it's $(echo x) `echo y` \\ é";
const HTML_VALUE: &str = "<script>window.ran = 1</script><b>bold</b>";
const BINARY_KEY: &[u8] = b"\xff'\n1";

fn look_up(browser: &mut Chromium, key: &str, title: &str) {
    browser.fill("#key", key);
    browser.press("Enter");
    browser.wait_for_text("h2 .key", title);
}

fn assert_lists_one_page_on_request(browser: &mut Chromium) {
    let scans =
        |browser: &Chromium| browser.requests.iter().filter(|url| url.contains("api/keys")).count();
    assert_eq!(scans(browser), 0);
    browser.fill("#prefix", "many:");
    browser.press("Enter");
    browser.wait_for_text(".listing .badge", "partial");
    assert!(browser.count(".listing li").as_u64().unwrap() <= 100);
    assert_eq!(scans(browser), 1);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn keys_and_values_are_shown_as_data_and_quoted_for_the_shell() {
        let mut browser = Chromium::start();
        let flags = [&FLAGS[..], &REDIS, &["--replication", "1", "--max-pair", "1MiB"]].concat();
        let cluster = Cluster::start(1, &flags);
        let large = vec![b'x'; (1 << 20) - "large".len()];
        block_on(async {
            let client = client(&cluster, &["n1"]);
            client.put(HTML_KEY, HTML_VALUE).await.unwrap();
            client.put(BINARY_KEY, &b"\x00\xfe\xffAB"[..]).await.unwrap();
            client.put("large", large.clone()).await.unwrap();
            for key in 0..150 {
                client.put(format!("many:{key}"), "x").await.unwrap();
            }
        });
        let redis = redis::Client::open(format!("redis://{}", cluster.node("n1").redis)).unwrap();
        let mut hset = redis::cmd("HSET");
        hset.arg("hash").arg("<b>field</b>").arg(HTML_VALUE);
        wait_for("the hash is stored", || hset.exec(&mut redis.get_connection().ok()?).ok());
        browser.open(&format!("{}#/key", url(&cluster, "n1")));

        look_up(&mut browser, HTML_KEY, HTML_KEY);
        assert_eq!(browser.text("pre"), HTML_VALUE);
        assert_eq!(browser.count("main :is(img, script, b)"), 0);
        assert_eq!(run_shown_command(&mut browser), format!("{HTML_VALUE}\n").as_bytes());
        browser.wait_for_text(".badge", "replicas agree");
        browser.on("#trace", "click()");
        browser.wait_for_text("td", "Response sent to the client");
        browser.on(".command button", "click()");
        browser.wait_for_text("#announcer", "Copied");
        assert_fits(&mut browser, "HTML");

        look_up(&mut browser, "large", "large");
        assert!(browser.text("pre").len() <= 4096);
        assert!(browser.text(".value").contains("Showing the first 4.1 kB of 1.05 MB"));
        assert_fits(&mut browser, "a large value");
        browser.on(".download", "click()");
        let file = browser.downloads().join("large.bin");
        wait_for("the download is complete", || {
            (std::fs::read(&file).ok()? == large).then_some(())
        });

        look_up(&mut browser, "absent", "absent");
        browser.wait_for_text("main", "Not found");

        browser.on("#hex", "click()");
        look_up(&mut browser, "ff270a31", "0xff270a31");
        assert!(browser.text("pre").starts_with("0000  00 fe ff 41 42"));
        assert!(!run_shown_command(&mut browser).is_empty());

        assert_lists_one_page_on_request(&mut browser);

        browser.open(&format!("{}#/key?keyspace=db0&key=hash", url(&cluster, "n1")));
        browser.wait_for_text(".value td", "<b>field</b>");
        browser.wait_for_text(".value td", HTML_VALUE);
        assert_eq!(browser.count("main :is(img, script, b)"), 0);
        assert_eq!(browser.evaluate("'ran' in window"), false);
        assert_eq!(browser.errors, [""; 0]);
    }
}
