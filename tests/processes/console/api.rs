//! The console's files and JSON without a browser: who may see what, and the state of a degraded
//! cluster. `api/data.rs` has keys and values.

#[cfg(feature = "slow")]
mod acceptance;
mod data;
pub(super) mod visitor;

use std::process::Command;

use kvorum_tls::IdentityFiles;
use rustix::process::Signal;
use serde_json::{Value, json};

use self::visitor::Visitor;
use crate::harness::{
    Cluster, Node, Process, Secrets, base_port, binary, block_on, client, for_each, missing,
    wait_for,
};

const SMALL: [&str; 6] = ["--partitions", "16", "--shards", "2", "--engine", "memory"];
const STATUS: [&str; 7] = [
    "/api/cluster",
    "/api/partitions",
    "/api/hotkeys",
    "/api/bigkeys",
    "/api/ranges",
    "/api/clients",
    "/api/disk",
];
const DATA: [&str; 4] = ["/api/key?key=k", "/api/value?key=k", "/api/trace?key=k", "/api/keys"];

fn single(flags: &[&str]) -> (Cluster, Visitor) {
    let cluster = Cluster::start(1, &[&SMALL[..], &["--replication", "1"], flags].concat());
    let visitor = Visitor::of(&cluster.node("n1").http);
    (cluster, visitor)
}

fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    let is_named = |it: &&Value| it["name"] == name;
    list.as_array().unwrap().iter().find(is_named).unwrap_or_else(|| panic!("{name}: {list}"))
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_console_refuses_http_2_and_probes_do_not() {
    if Command::new("curl").arg("--version").output().is_err() {
        missing("curl");
    }
    let (cluster, _) = single(&[]);
    let status = |path| {
        let mut curl = Command::new("curl");
        curl.args(["--http2-prior-knowledge", "--noproxy", "*", "-so", "/dev/null"]);
        curl.args(["-w", "%{http_code}", &format!("http://{}{path}", cluster.node("n1").http)]);
        String::from_utf8(curl.output().unwrap().stdout).unwrap()
    };
    assert_eq!(["/api/cluster", "/livez"].map(status), ["505", "200"]);
}

#[test]
fn files_are_public_and_confined_and_only_known_hosts_are_served() {
    let (_cluster, visitor) = single(&["--http-hosts", "console.example"]);
    let (page, script) = (visitor.get("/"), visitor.get("/main.js"));
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    assert_eq!(script.header("content-type"), Some("text/javascript; charset=utf-8"));
    let cached = visitor.with_header(&format!("If-None-Match: {}", page.header("etag").unwrap()));
    assert_eq!((cached.get("/").status, cached.get("/main.js").status), (304, 200));

    let foreign = visitor.with_header("Origin: http://other.example");
    for path in ["/", "/api/cluster", "/api/keys", "/api/nothing"] {
        let answer = foreign.get(path);
        let policy = answer.header("content-security-policy").unwrap();
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert!(policy.contains("frame-ancestors 'none'"), "{policy}");
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(answer.header("access-control-allow-origin"), None);
        assert_eq!(answer.header("cache-control") == Some("no-store"), path != "/", "{path}");
    }
    visitor.get("/api/nothing").assert_refused(404, "not_found");
    for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
        assert_eq!(visitor.send(method, "/api/key?key=k").status, 405, "{method}");
    }

    for path in ["/", "/main.js", "/api/whoami", "/api/cluster"] {
        for host in ["localhost:8080", "[::1]", "n1", "Console.Example:443"] {
            assert_eq!(visitor.with_host(host).get(path).status, 200, "{host}{path}");
        }
        visitor.with_host("other.example").get(path).assert_refused(421, "--http-hosts");
    }
    for path in ["/livez", "/readyz", "/metrics"] {
        let answer = visitor.with_host("other.example").get(path);
        assert_eq!((answer.status, answer.header("content-security-policy")), (200, None));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_console_that_is_off_leaves_only_probes_and_metrics() {
    let (_cluster, visitor) = single(&["--console", "off"]);
    for path in ["/", "/main.js", "/api/whoami"].into_iter().chain(STATUS).chain(DATA) {
        assert_eq!(visitor.get(path).status, 404, "{path}");
    }
    assert_eq!(visitor.get("/metrics").status, 200);
}

#[test]
fn by_default_an_open_cluster_shows_keys_and_values_only_for_a_token() {
    let (cluster, visitor) = single(&[]);
    cluster.run("n1", &["put", "k", "private"]);
    let who = visitor.json("/api/whoami");
    assert_eq!(
        json!([who["console"], who["monitor"], who["readable"]]),
        json!(["status", true, []])
    );
    assert_eq!(visitor.json("/api/cluster")["keyspaces"][0]["readable"], false);
    // Without users, a header that holds no token is ignored, and so proves nothing.
    for visitor in [&visitor, &visitor.with_token("from-a-proxy")] {
        DATA.iter().for_each(|path| visitor.get(path).assert_refused(403, "--console data"));
    }

    let reader = visitor.with_token(&cluster.run("n1", &["user", "create", "ada", "--admin"]));
    assert_eq!(reader.get("/api/value?key=k").text(), "private");
    let [shown, hidden] = wait_for("the key is hot", || {
        block_on(async {
            let client = client(&cluster, &["n1"]);
            let get = |_| {
                let client = client.clone();
                async move { drop(client.get("k").await) }
            };
            for_each(0..2000, 32, get).await;
        });
        let hottest = [&reader, &visitor].map(|it| it.json("/api/hotkeys")["keys"][0].clone());
        Some(hottest).filter(|hottest| hottest.iter().all(Value::is_object))
    });
    assert_eq!(json!([shown["key"], shown["key_encoding"]]), json!(["k", "utf8"]));
    assert_eq!(json!([hidden["keyspace"], hidden["key"]]), json!(["default", null]));
}

#[test]
fn a_secured_cluster_applies_rights_limits_and_audit_even_with_console_data() {
    let (secrets, directory) = (Secrets::new(), tempfile::tempdir().unwrap());
    let log = directory.path().join("audit.jsonl");
    let flags = ["--console", "data", "--audit-log", log.to_str().unwrap()];
    let flags = [&flags[..], &secrets.node_flags(), &["--tls-client-ca", &secrets.ca]].concat();
    let (cluster, plain) = single(&flags);
    let admin =
        |line: &str| cluster.run("n1", &secrets.as_admin(&line.split(' ').collect::<Vec<_>>()));
    for line in ["put k private", "keyspace create other", "security audit default on"] {
        admin(line);
    }
    admin("user create root --admin");
    let anonymous = plain.with_tls(&secrets.ca, None);
    let watcher = anonymous.with_token(&admin("user create watcher --monitor"));
    let token = admin("user create reader --read default");
    let reader = anonymous.with_token(&token);
    let require = secrets.as_admin(&["security", "require", "--force"]);
    wait_for("users are required", || cluster.kvctl("n1", &require).status.success().then_some(()));

    assert_eq!(anonymous.get("/").status, 200);
    for path in STATUS {
        assert_eq!(watcher.get(path).status, 200, "{path}");
        // The answer that was just built for another is not shared with these.
        reader.get(path).assert_refused(403, "`monitor`");
        anonymous.get(path).assert_refused(401, "requires a token");
    }
    for path in DATA {
        assert_eq!(reader.get(path).status, 200, "{path}");
        watcher.get(path).assert_refused(403, "`read`");
        anonymous.get(path).assert_refused(401, "requires a token");
    }
    for keyspace in ["other", "absent"] {
        reader.get(&format!("/api/keys?keyspace={keyspace}")).assert_refused(403, "`read`");
    }
    assert_eq!(anonymous.get("/api/whoami").header("www-authenticate"), Some("Bearer"));
    anonymous.with_token("wrong").get("/api/whoami").assert_refused(401, "unauthenticated");
    plain.with_token(&token).get("/api/whoami").assert_refused(401, "https://");

    let (certificate, key) = secrets.client_certificate("reader");
    let certified = plain.with_tls(&secrets.ca, Some(&IdentityFiles::new(certificate, key)));
    let who = certified.json("/api/whoami");
    let expected = json!(["reader", "certificate", ["default"]]);
    assert_eq!(json!([who["user"], who["auth"], who["readable"]]), expected);
    assert_eq!(certified.get("/api/value?key=k").text(), "private");

    let expected = [["reader", "get", "ok"], ["watcher", "console.read", "permission_denied"]];
    wait_for("the read and the refusal are audited", || {
        let text = std::fs::read_to_string(&log).unwrap();
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let seen: Vec<_> =
            lines.map(|it| json!([it["user"], it["action"], it["outcome"]])).collect();
        expected.iter().all(|line| seen.contains(&json!(line))).then_some(())
    });
    admin("user limit reader --requests 1");
    wait_for("the limit applies", || (reader.get("/api/key?key=k").status == 429).then_some(()));
    admin("user drop reader --yes");
    reader.get("/api/value?key=k").assert_refused(401, "unauthenticated");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_without_a_quorum_names_the_others_and_has_no_figures_for_them() {
    let mut cluster = Cluster::start(3, &[&SMALL[..], &["--console", "data"]].concat());
    let visitor = Visitor::of(&cluster.node("n1").http);
    cluster.run("n1", &["keyspace", "create", "locks", "--mode", "strong"]);
    cluster.run("n1", &["put", "k", "v", "-w", "all"]);
    let all_known = |it: &Value| {
        let members = it["members"].as_array().unwrap();
        it["health"]["healthy"] == true && members.iter().all(|it| it["console"].is_string())
    };
    let healthy = visitor.json_when("/api/cluster", all_known);
    let link = format!("http://{}/", cluster.node("n2").http);
    let second = named(&healthy["members"], "n2");
    assert_eq!(
        json!([second["console"], second["dc"], second["state"]]),
        json!([link, "dc1", "up"])
    );
    assert_eq!(named(&healthy["stats"]["nodes"], "n2")["version"], healthy["version"]);
    assert_eq!(named(&healthy["keyspaces"], "locks")["mode"], "strong");
    // The first regular comparison can be seconds away.
    cluster.run("n1", &["repair"]);
    let partitions =
        visitor.json_when("/api/partitions", |it| it["sync"].as_str().unwrap().contains('s'));
    assert_eq!(partitions["sync"].as_str().unwrap().replace('u', "s"), "s".repeat(16));
    let holders = partitions["holders"].as_array().unwrap();
    assert!(holders.len() == 16 && holders.iter().all(|it| it.as_array().unwrap().len() == 3));

    cluster.node_mut("n2").kill();
    cluster.node_mut("n3").process().signal(Signal::STOP);
    let key = visitor.json_when("/api/key?key=k", |it| it["why"]["replicas"][0].is_object());
    assert_eq!(key["read"]["error"]["kind"], "unavailable", "{key}");
    let paused = named(&key["why"]["replicas"], "n3");
    assert!(paused["error"].is_string() && paused["found"].is_null(), "{key}");
    assert_eq!(visitor.send("GET", "/api/keys").status, 503);
    let degraded = visitor.json_when("/api/cluster", |it| {
        let states = ["n2", "n3"].map(|name| &named(&it["members"], name)["state"]);
        let are_gone = states.iter().all(|state| *state == "down" || *state == "unreachable");
        are_gone && it["stats"]["silent"] == json!(["n2", "n3"])
    });
    assert_eq!(degraded["health"]["healthy"], false);
    for name in ["n2", "n3"] {
        assert!(degraded["health"]["problems"].to_string().contains(name), "{degraded}");
        let member = named(&degraded["members"], name);
        assert_eq!(member["load"], Value::Null, "{member}");
        let stats = named(&degraded["stats"]["nodes"], name);
        let figures =
            json!([stats["answer"], stats["traffic"], stats["activity"], stats["gauges"]]);
        assert_eq!(figures, json!(["no_answer", null, null, null]), "{stats}");
    }
    assert_eq!(named(&degraded["members"], "n2")["console"], link);
    assert!(named(&degraded["stats"]["nodes"], "n1")["gauges"]["hints"].is_number());
    assert_eq!(visitor.json("/api/partitions")["count"], 16);
    assert_eq!(visitor.json("/api/hotkeys")["silent"], json!(["n2", "n3"]));
    let latest = visitor.json_when("/api/cluster?history=60", |it| {
        it["stats"]["history"].as_array().unwrap().last().is_some_and(|it| it["nodes"] == 1)
    });
    let events = latest["stats"]["events"].as_array().unwrap();
    assert!(events.iter().any(|event| event["subject"] == "n3"), "{latest}");
}

#[test]
fn a_node_that_waits_for_its_first_layout_says_so() {
    let directory = tempfile::tempdir().unwrap();
    let flags = [&SMALL[..], &["--initial-nodes", "3", "--console", "data"]].concat();
    let mut node = Node::configured(directory.path(), "n1", &flags);
    node.launch();
    wait_for("the node listens", || node.returns_ok("/livez").then_some(()));
    let visitor = Visitor::of(&node.http);
    let cluster = visitor.json("/api/cluster");
    let state = json!([cluster["ready"], cluster["health"]["healthy"], cluster["replication"]]);
    assert_eq!(state, json!([false, false, null]), "{cluster}");
    assert_eq!(visitor.json("/api/partitions")["holders"], json!([]));
    assert_eq!(visitor.json("/api/hotkeys")["keys"], json!([]));
    visitor.send("GET", "/api/keys").assert_refused(503, "not ready");
}

#[test]
fn kvnode_dev_prints_the_address_of_a_console_that_shows_data() {
    let (directory, mut dev) = (tempfile::tempdir().unwrap(), binary("kvnode"));
    dev.args(["dev", "--nodes", "1", "--base-port", &base_port(1).to_string()]).args(SMALL);
    dev.arg("--dir").arg(directory.path());
    let dev = Process::start("dev", dev);
    let line = dev.line("console: ");
    let visitor = Visitor::of(line.strip_prefix("console: http://").unwrap().trim_end_matches('/'));
    assert_eq!(visitor.json("/api/whoami")["readable"], json!(["default"]));
    assert_eq!(dev.interrupt(), Some(0));
}
