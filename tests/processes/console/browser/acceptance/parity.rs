//! Compares each figure that both the console and `kvctl` show. The console's side is the text of
//! its pages, and that of `kvctl` its JSON, in the console's formats.

use serde_json::{Value, json};

use super::super::{Chromium, fact, run, visit};
use super::{FLAGS, import, open_healthy};
use crate::console::Visitor;
use crate::harness::{Cluster, REDIS, WAIT_TIMEOUT};
use crate::observability::causes::{connect, fill_stream, push_jobs};

/// A figure: a JavaScript expression for its text on the page, and its value in `kvctl`.
struct Figure {
    shown: String,
    /// A function of `format.js`, or `String`.
    format: &'static str,
    value: Value,
}

fn figure(shown: String, format: &'static str, value: &Value) -> Figure {
    assert!(!value.is_null(), "kvctl lacks {shown}");
    Figure { shown, format, value: value.clone() }
}

/// The cell of the row whose first cell is `row`.
fn cell(table: &str, row: &str, column: &str) -> String {
    format!(
        "[...document.querySelectorAll(`[aria-label='{table}'] tbody tr`)]
            .find(tr => tr.firstChild.textContent === {})
            ?.querySelector(`[data-title='{column}']`).textContent",
        json!(row)
    )
}

fn each(list: &Value) -> &[Value] {
    list.as_array().filter(|list| !list.is_empty()).unwrap_or_else(|| panic!("no rows: {list}"))
}

fn name(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// The two sides are read at different times, so this waits for a moment when all figures agree.
fn compare(browser: &mut Chromium, page: &str, figures: impl Fn() -> Vec<Figure>) {
    visit(browser, page);
    let start = std::time::Instant::now();
    loop {
        let pairs = figures().into_iter().map(|Figure { shown, format, value }| {
            format!("[{}, {shown}, (formats.{format} ?? String)({value})]", json!(shown))
        });
        let differences = browser.evaluate(&format!(
            "import('./format.js').then(formats => [{}].filter(([, a, b]) => a !== b))",
            pairs.collect::<Vec<_>>().join(",")
        ));
        if differences == json!([]) {
            return;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "the page {page:?} differs: {differences:#}");
        crate::harness::pause_polling(start);
    }
}

fn overview(cluster: &Cluster) -> Vec<Figure> {
    let top = cluster.json("n1", &["top", "--once"]);
    let layout = cluster.json("n1", &["layout", "show"]);
    let sum = |gauge: &str| {
        let nodes = each(&top["nodes"]).iter();
        json!(nodes.filter_map(|node| node["gauges"][gauge].as_u64()).sum::<u64>())
    };
    let keys: u64 = ["default", "bank", "db0"].map(|name| count(cluster, name)).iter().sum();
    let headline = |fact_name| format!("{}?.firstChild.textContent", fact("", fact_name));
    let health = if top["health"]["healthy"] == true { "Healthy" } else { "Unhealthy" };
    let errors = "document.querySelector('.chart:has(g.errors) .figure strong').textContent";
    vec![
        figure("document.querySelector('h1').textContent".into(), "String", &json!(health)),
        figure(headline("Replication"), "String", &layout["replication"]),
        figure(headline("Partitions"), "count", &layout["partitions"]),
        figure(headline("Keys"), "count", &json!(keys)),
        figure(headline("Stored"), "bytes", &sum("store_bytes")),
        figure(headline("Pending hints"), "count", &sum("hints")),
        figure(errors.into(), "rate", &top["total"]["errors_per_second"]),
    ]
}

fn count(cluster: &Cluster, keyspace: &str) -> u64 {
    cluster.json("n1", &["-k", keyspace, "count"])["count"].as_u64().unwrap()
}

fn nodes(cluster: &Cluster) -> Vec<Figure> {
    let status = cluster.json("n1", &["status"]);
    let top = cluster.json("n1", &["top", "--once"]);
    let mut figures = Vec::new();
    for (member, stats) in each(&status["members"]).iter().zip(each(&top["nodes"])) {
        let card = format!("[data-node={}]", name(&member["name"]));
        let text = |fact_name| format!("{}?.textContent", fact(&card, fact_name));
        let state = format!("document.querySelector('{card} .badge').textContent");
        figures.extend([
            figure(state, "String", &member["state"]),
            figure(text("Partitions"), "count", &member["partitions"]),
            figure(text("Stored"), "bytes", &member["bytes"]),
            figure(text("Leads"), "count", &stats["gauges"]["leads"]),
            figure(text("Hints held"), "count", &stats["gauges"]["hints"]),
            figure(text("Errors/s"), "rate", &stats["traffic"]["errors_per_second"]),
        ]);
    }
    figures
}

fn partitions(cluster: &Cluster) -> Vec<Figure> {
    let layout = cluster.json("n1", &["layout", "show"]);
    let text = |fact_name| format!("{}?.textContent", fact("", fact_name));
    let epoch = "document.querySelector('.heading p').textContent.split('epoch ')[1]";
    vec![
        figure(epoch.into(), "String", &layout["epoch"]),
        figure(
            text("Replicas to move"),
            "count",
            &json!(layout["moves"].as_array().unwrap().len()),
        ),
        figure(text("Data to move"), "bytes", &layout["bytes"]),
    ]
}

fn keyspaces(cluster: &Cluster) -> Vec<Figure> {
    // The size of a new keyspace is unknown until the nodes have measured it.
    let top = crate::harness::wait_for("all keyspaces have a size", || {
        let top = cluster.json("n1", &["top", "--once"]);
        let mut keyspaces = top["keyspaces"].as_array().unwrap().iter();
        if keyspaces.any(|stats| stats["bytes"].is_null()) { None } else { Some(top) }
    });
    let mut figures = Vec::new();
    for keyspace in each(&cluster.json("n1", &["keyspace", "list"])["keyspaces"]) {
        let row = name(&keyspace["name"]);
        let text = |column| cell("Keyspaces", row, column);
        figures.extend([
            figure(text("Mode"), "String", &keyspace["mode"]),
            figure(text("Placement"), "String", &keyspace["placement"]),
            figure(text("Quorum"), "String", &keyspace["consistency"]),
            figure(text("Size limit"), "exactBytes", &keyspace["max_pair_bytes"]),
            figure(text("Keys"), "count", &json!(count(cluster, row))),
        ]);
        if !keyspace["ttl_ms"].is_null() {
            figures.push(figure(text("Default TTL"), "exactDuration", &keyspace["ttl_ms"]));
        }
    }
    for stats in each(&top["keyspaces"]) {
        let text = |column| cell("Keyspaces", name(&stats["name"]), column);
        figures.push(figure(text("Stored"), "bytes", &stats["bytes"]));
        figures.push(figure(text("Writes/s"), "rate", &stats["writes_per_second"]));
    }
    figures
}

fn ranges(cluster: &Cluster) -> Vec<Figure> {
    let mut figures = Vec::new();
    for range in each(&cluster.json("n1", &["keyspace", "ranges", "bank"])["ranges"]) {
        let from = Some(name(&range["from"])).filter(|from| !from.is_empty());
        let text = |column| cell("Ranges", from.unwrap_or("(start)"), column);
        figures.extend([
            figure(text("Partition"), "String", &range["partition"]),
            figure(text("Leader"), "String", &range["leader"]),
            figure(text("Keys"), "count", &range["keys"]),
            figure(text("Size"), "bytes", &range["bytes"]),
        ]);
    }
    figures
}

fn big_keys(cluster: &Cluster) -> Vec<Figure> {
    let mut figures = Vec::new();
    for key in each(&cluster.json("n1", &["bigkeys"])["keys"]) {
        let text = |column| cell("Largest keys", name(&key["key"]), column);
        figures.push(figure(text("Type"), "String", &key["value_type"]));
        figures.push(figure(text("Size"), "bytes", &key["bytes"]));
        if !key["length"].is_null() {
            figures.push(figure(text("Length"), "count", &key["length"]));
        }
        for group in key["groups"].as_array().into_iter().flatten() {
            let text = |column| cell("Consumer groups", name(&key["key"]), column);
            figures.push(figure(text("Pending"), "count", &group["pending"]));
            figures.push(figure(text("Lag"), "count", &group["lag"]));
        }
    }
    figures
}

fn disk(cluster: &Cluster) -> Vec<Figure> {
    let usage = cluster.json("n1", &["disk"]);
    let mut figures = Vec::new();
    for title in ["Live", "Garbage", "Journal", "Log", "Hints", "Reserve", "Other"] {
        let part = title.to_lowercase();
        figures.push(figure(cell("Parts", &part, "Size"), "bytes", &usage["total"][&part]));
        for node in each(&usage["nodes"]) {
            let shown = cell("Disk by node", name(&node["node"]), title);
            figures.push(figure(shown, "bytes", &node["parts"][&part]));
        }
    }
    figures
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn the_console_and_kvctl_show_the_same_figures() {
    let flags = [&REDIS[..], &["--partitions", "4", "--console", "data"]].concat();
    let cluster = Cluster::start(3, &flags);
    run(&cluster, "keyspace alter default --ttl 150m");
    import(&cluster, "default", "k", 50);
    // Five ranges take turns in four journals. So the first and the last one share a journal, and
    // each is larger than what the console reads during a request.
    let boundaries = "--split-at b --split-at c --split-at d --split-at e";
    run(&cluster, &format!("keyspace create bank --mode strong --placement range {boundaries}"));
    import(&cluster, "bank", "a", 300);
    import(&cluster, "bank", "e", 350);
    let mut redis = connect(&cluster, "n1", "worker");
    push_jobs(&mut redis, "jobs", 300);
    fill_stream(&mut redis, "events", "billing");

    let mut browser = open_healthy(&cluster, "n1");
    compare(&mut browser, "", || overview(&cluster));
    compare(&mut browser, "nodes", || nodes(&cluster));
    compare(&mut browser, "partitions", || partitions(&cluster));
    compare(&mut browser, "keyspaces", || keyspaces(&cluster));
    compare(&mut browser, "ranges", || ranges(&cluster));
    compare(&mut browser, "bigkeys", || big_keys(&cluster));
    compare(&mut browser, "disk", || disk(&cluster));
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn the_keys_of_keyspaces_that_exceed_the_sample_are_estimated() {
    let cluster = Cluster::start(1, &[&FLAGS[..], &["--replication", "1"]].concat());
    run(&cluster, "keyspace create tagged --placement tag");
    run(&cluster, "keyspace create single --placement single");
    for keyspace in ["default", "tagged", "single"] {
        import(&cluster, keyspace, "{one tag}", 1000);
    }
    let is_close = |keyspace: &Value| {
        keyspace["keys"].as_u64().is_some_and(|keys| (850..=1150).contains(&keys))
    };
    Visitor::of(&cluster.node("n1").http)
        .json_when("/api/cluster?history=0", |it| each(&it["keyspaces"]).iter().all(is_close));
}
