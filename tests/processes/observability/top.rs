//! `kvctl top` and `kvctl hotkeys`.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{
    Cluster, Terminal, assert_success, binary, block_on, client, finish, for_each, wait_for,
};

const HOME: &str = "\u{1b}[1;1H";
/// Shows the cursor, turns wrapping on, and leaves the alternate screen.
const RESTORE: &str = "\u{1b}[?25h\u{1b}[?7h\u{1b}[?1049l";

fn top(cluster: &Cluster, node: &str, columns: u16, rows: u16) -> Terminal {
    let mut command = binary("kvctl");
    command.args(["-e", &cluster.node(node).client, "top", "--interval", "1s"]);
    command.args(["--timeout", "30s"]).env("NO_COLOR", "1");
    Terminal::start(command, columns, rows)
}

/// Waits until the latest complete frame meets `condition`, and returns its lines.
fn frame(top: &Terminal, what: &str, condition: impl Fn(&[String]) -> bool) -> Vec<String> {
    wait_for(&format!("top shows {what}"), || {
        let shown = top.shown();
        let text = |line: &str| line.split('\u{1b}').next().unwrap().to_owned();
        let lines: Vec<String> =
            shown.rsplit(HOME).nth(1)?.split("\r\u{1b}[2K").skip(1).map(text).collect();
        condition(&lines).then_some(lines)
    })
}

fn has(lines: &[String], text: &str) -> bool {
    lines.iter().any(|line| line.contains(text))
}

/// The cells of a node's row after its name and state.
fn figures<'a>(lines: impl IntoIterator<Item = &'a str>, node: &str) -> Vec<&'a str> {
    let mut rows = lines.into_iter().skip_while(|line| !line.starts_with("NODE"));
    let row = rows.find(|line| line.starts_with(node)).unwrap_or_default();
    row.split_whitespace().skip(2).collect()
}

fn assert_restored(top: &mut Terminal) {
    assert_eq!(top.wait().code(), Some(0), "{}", top.shown());
    wait_for("the screen is restored", || top.shown().ends_with(RESTORE).then_some(()));
    assert!(top.is_cooked());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn top_prints_once_in_a_pipe_fits_its_window_survives_its_node_and_restores_the_terminal() {
    let mut cluster = Cluster::start(3, &["--engine", "memory", "--partitions", "16"]);
    let piped = wait_for("all nodes report rates", || {
        let text = cluster.run("n1", &["top"]);
        let has_rate = |node| figures(text.lines(), node).first() == Some(&"0");
        (["n1", "n2", "n3"].into_iter().all(has_rate) && text.starts_with("healthy: all 3 nodes"))
            .then_some(text)
    });
    assert!(piped.chars().all(|c| c == '\n' || !c.is_control()), "{piped:?}");
    assert_eq!(piped.matches("NODE").count(), 1, "{piped}");
    assert!(piped.contains("\ndefault ") && piped.ends_with("no hot keys\n"), "{piped}");

    let mut watching = top(&cluster, "n1", 40, 9);
    let narrow = frame(&watching, "the nodes", |lines| has(lines, "NODE"));
    assert!(narrow.len() <= 9 && narrow.iter().all(|line| line.len() <= 40), "{narrow:#?}");
    assert!(has(&narrow, "ERRORS/S") && !has(&narrow, "MEMORY"), "{narrow:#?}");
    assert!(!watching.is_cooked());
    watching.resize(120, 30);
    frame(&watching, "more", |lines| has(lines, "MEMORY") && has(lines, "KEYSPACE"));

    let mut terminated = top(&cluster, "n2", 80, 24);
    let mut quit = top(&cluster, "n2", 80, 24);
    for top in [&terminated, &quit] {
        wait_for("top draws", || top.shown().contains("NODE").then_some(()));
    }
    terminated.signal(Signal::TERM);
    assert_restored(&mut terminated);
    quit.type_in("xq");
    assert_restored(&mut quit);

    // n1 is the only endpoint that top was given.
    cluster.node_mut("n1").kill();
    let degraded = frame(&watching, "another node's view", |lines| {
        has(lines, "stopped responding; now watching through")
            && has(lines, "no response from n1")
            && has(lines, "not healthy")
    });
    assert_eq!(figures(degraded.iter().map(String::as_str), "n1"), ["-"; 11], "{degraded:#?}");
    // n2 reuses the members' answers for a second.
    let snapshot = wait_for("n2 misses only n1", || {
        Some(cluster.json("n2", &["top"])).filter(|top| top["silent"] == json!(["n1"]))
    });
    let (dead, alive) = (&snapshot["nodes"][0], &snapshot["nodes"][1]);
    assert_eq!(dead["traffic"], Value::Null);
    assert!(alive["gauges"]["memory_bytes"].as_u64().unwrap() > 0, "{snapshot}");

    cluster.node_mut("n2").kill();
    cluster.node_mut("n3").kill();
    frame(&watching, "the last figures", |it| has(it, "no node responds") && has(it, "NODE"));
    cluster.node_mut("n3").launch();
    frame(&watching, "new figures", |it| has(it, "as seen by n3") && !has(it, "no node responds"));
    watching.signal(Signal::INT);
    assert_restored(&mut watching);
    assert_eq!(cluster.kvctl("n1", &["top"]).status.code(), Some(3));
}

#[test]
fn hotkeys_names_a_hot_key_only_to_its_readers() {
    const KEY: &str = "cart\u{1b}[2J:1";
    let cluster = Cluster::start(1, &["--engine", "memory", "--replication", "1"]);
    cluster.run("n1", &["keyspace", "create", "quiet"]);
    let token = cluster.run("n1", &["user", "create", "watcher", "--monitor"]);
    let load = |key: fn(usize) -> String| {
        block_on(async {
            let client = client(&cluster, &["n1"]);
            let get = |number| {
                let client = client.clone();
                async move { drop(client.get(key(number)).await.unwrap()) }
            };
            for_each(0..3000, 64, get).await;
        });
    };
    load(|number| format!("key:{number}"));
    assert_eq!(cluster.run("n1", &["hotkeys"]), "no hot keys\n");

    // Each check renews the load, which a slow machine may let age out of the window.
    let under_load = |arguments: &[&str], token: Option<&str>, expected: &str| {
        wait_for(&format!("{arguments:?} prints {expected}"), || {
            let mut command = binary("kvctl");
            command.args(["-e", &cluster.node("n1").client]).args(arguments);
            command.envs(token.map(|token| ("KVORUM_TOKEN", token.trim())));
            let output = finish(command);
            assert_success(&output, arguments);
            let text = String::from_utf8(output.stdout).unwrap();
            if text.contains(expected) {
                return Some(text);
            }
            load(|_| KEY.to_owned());
            None
        })
    };
    let escaped = r"cart\u{1b}[2J:1";
    let text = under_load(&["hotkeys"], None, escaped);
    let row: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
    assert!(matches!(row[..], ["read", .., "n1", "default", _]), "{text}");
    assert_eq!(cluster.run("n1", &["hotkeys", "-k", "quiet"]), "no hot keys\n");
    assert_eq!(cluster.kvctl("n1", &["hotkeys", "-k", "misspelt"]).status.code(), Some(4));
    under_load(&["top"], None, escaped);

    let text = under_load(&["-k", "default", "hotkeys", "-o", "json"], None, "cart");
    let hot = &serde_json::from_str::<Value>(&text).unwrap()["keys"][0];
    assert_eq!((&hot["key"], &hot["replicas"]), (&json!(KEY), &json!(["n1"])));
    let figure = |name: &str| hot[name].as_f64().unwrap();
    assert!(figure("per_second") > figure("error_per_second") && figure("share") > 0.0, "{hot}");

    let hidden = under_load(&["hotkeys"], Some(&token), "(hidden)");
    assert!(!hidden.contains("cart"), "{hidden}");
}
