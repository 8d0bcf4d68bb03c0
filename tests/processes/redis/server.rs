//! Server commands, the figures of the Redis port, its limits, and `kvnode dev`.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::{SystemTime, UNIX_EPOCH};

use kvorum_redis::{Command, Group};
use serde_json::json;

use super::harness::{Raw, RedisServer, Value, request, start, start_keyed};
use crate::harness::{Node, Process, REDIS, assert_success, base_port, binary, finish, wait_for};
use crate::resources::descriptors::limited;

/// Commands whose replies do not depend on the server's state.
const STATELESS: &str = "CLIENT GETNAME; CLIENT SETNAME web-1; CLIENT GETNAME; CLIENT SETNAME é;
    CLIENT NO-EVICT on; CLIENT NO-EVICT x; CLIENT GETREDIR; CLIENT NOPE;
    CLIENT UNBLOCK 999; CLIENT UNBLOCK x; CLIENT UNBLOCK 999 x; UNSUBSCRIBE; PUNSUBSCRIBE a;
    CLIENT LIST TYPE master; CLIENT LIST TYPE x; CLIENT LIST ID 999; CLIENT LIST ID x;
    CLIENT LIST ID; CLIENT KILL 127.0.0.1:1; CLIENT KILL ID 0; CLIENT KILL ID 999;
    CLIENT KILL TYPE pubsub; CLIENT KILL TYPE x; CLIENT KILL SKIPME x; CLIENT KILL ID 1 ADDR;
    CONFIG GET DataBases; CONFIG GET databases DATAB* nope; CONFIG GET save; CONFIG GET timeout;
    CONFIG GET maxmemory-pol?cy; CONFIG GET notify-*; CONFIG GET; INFO nope; INFO cluster;
    WAIT 0 0; WAIT x 0; WAIT 0 x; WAIT 0 -1; ROLE; CLUSTER NODES; CLUSTER INFO;
    SENTINEL MASTERS; SLOWLOG GET 0; SLOWLOG GET -2; SLOWLOG GET 1 2; SLOWLOG RESET; LATENCY LATEST;
    LATENCY HISTORY command; LATENCY HISTOGRAM get; LATENCY RESET; ACL WHOAMI; MODULE LIST;
    CLIENT TRACKING ON; CLIENT TRACKING ON OPTIN; CLIENT TRACKING ON OPTOUT; CLIENT TRACKING ON;
    CLIENT TRACKING ON OPTOUT; CLIENT TRACKING ON BCAST; CLIENT TRACKINGINFO; CLIENT TRACKING OFF;
    CLIENT TRACKING ON BCAST OPTIN; CLIENT TRACKING ON OPTIN OPTOUT";

/// The fields of Redis that would have to be invented, by their beginnings: those about its build,
/// allocator, event loop and Lua VM, and about work that a node does in another way.
#[cfg(feature = "slow")]
const NO_MEANING: &str = "redis_git_ redis_build_id atomicvar_api gcc_version lru_clock config_file
    listener0 cluster_connections used_memory_overhead used_memory_startup used_memory_dataset
    allocator_ used_memory_lua used_memory_vm_eval used_memory_vm_total rss_overhead_ mem_fragm
    mem_not_counted mem_cluster_links mem_aof_buffer mem_allocator lazyfree total_net_repl_
    instantaneous_input_repl instantaneous_output_repl expired_stale expired_time_cap expire_cycle
    total_eviction_ current_eviction_ dump_payload reply_buffer_ eventloop_ instantaneous_eventloop
    used_cpu_sys_main used_cpu_user_main";

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn info_has_the_fields_of_redis_with_true_values() {
    let real = RedisServer::start();
    let cluster = start(1, &[]);
    let address = &cluster.node("n1").redis;
    let mut client = Raw::connect(address);
    let info = |client: &mut Raw| {
        let text = client.run("INFO").text();
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        BTreeMap::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    };
    let before = info(&mut client);
    let theirs = info(&mut Raw::connect(&real.address));
    let has_meaning =
        |name: &&String| !NO_MEANING.split_whitespace().any(|start| name.starts_with(start));
    let missing: Vec<_> =
        theirs.keys().filter(has_meaning).filter(|name| !before.contains_key(*name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
    // Redisson decodes the events of its maps by this field, and by the width of `L` in Lua.
    assert_eq!(before["os"], theirs["os"]);
    let width = client.call(&["EVAL", "return #struct.pack('L', 1)", "0"]).integer();
    assert_eq!((8 * width).to_string(), before["arch_bits"]);

    client.pipeline(&[format!("SET k {}", "x".repeat(50_000)), "GET k".into(), "LLEN k".into()]);
    let mut blocked = Raw::connect(address);
    blocked.send(&["BLPOP", "a", "b", "1000"]);
    let after = wait_for("a client is blocked", || {
        Some(info(&mut client)).filter(|info| info["clients_in_timeout_table"] == "1")
    });
    let growth =
        |name: &str| after[name].parse::<u64>().unwrap() - before[name].parse::<u64>().unwrap();
    assert!(growth("total_net_input_bytes") > 50_000 && growth("total_net_output_bytes") > 50_000);
    assert_eq!([growth("total_error_replies"), growth("total_blocking_keys")], [1, 2]);
    assert_eq!(after["errorstat_WRONGTYPE"], "count=1");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn server_commands_reply_as_redis_does() {
    let real = RedisServer::start();
    let cluster = start(1, &[]);
    for connect in [Raw::connect, Raw::resp3] {
        let (mut ours, mut theirs) = (connect(&cluster.node("n1").redis), connect(&real.address));
        for command in STATELESS.split(';') {
            assert_eq!(ours.run(command), theirs.run(command), "{command}");
        }
    }
}

/// The fields of `INFO`, or of one line of `CLIENT LIST`.
pub(super) fn fields(reply: &Value, separator: char) -> BTreeMap<String, String> {
    let text = reply.text();
    let pairs = text.split_whitespace().filter_map(|field| field.split_once(separator));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[test]
fn a_node_describes_itself_and_its_connections() {
    let cluster = start(3, &["--shards", "2", "--redis-ordered"]);
    let node = cluster.node("n1");
    let mut raw = Raw::connect(&node.redis);
    // A pool opens connections before it needs them.
    let mut silent = Raw::connect(&node.redis);
    wait_for("both are counted", || (node.metric("kvorum_redis_connections") == 2.0).then_some(()));

    let info = fields(&raw.run("INFO"), ':');
    let port = node.redis.rsplit(':').next().unwrap();
    for (name, value) in [
        ("redis_version", "7.2.11"),
        ("loading", "0"),
        ("role", "master"),
        ("maxmemory_policy", "noeviction"),
        ("connected_clients", "2"),
        ("tcp_port", port),
        ("kvorum_node", "n1"),
    ] {
        assert_eq!(info[name], value, "{name}");
    }
    assert!(info["used_memory"].parse::<u64>().unwrap() > 1 << 20);
    assert!(fields(&raw.run("INFO commandstats"), ':')["cmdstat_info"].starts_with("calls=2,"));
    assert_eq!(raw.run("CONFIG GET appendfsync"), Value::bulks(&["appendfsync", "always"]));
    assert_eq!(raw.run("WAIT 2 0"), Value::Integer(1), "a majority of three has one more copy");
    let seconds: u64 = raw.run("TIME").items()[0].text().parse().unwrap();
    assert!(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().abs_diff(seconds) < 60);

    silent.pipeline(&["CLIENT SETNAME pool", "CLIENT SETINFO lib-name demo", "SELECT 3"]);
    let id = silent.run("CLIENT ID").integer();
    let listed = fields(&raw.run(&format!("CLIENT LIST ID {id}")), '=');
    let shown = ["name", "lib-name", "db", "cmd", "user"].map(|name| listed[name].as_str());
    assert_eq!(shown, ["pool", "demo", "3", "client|id", "default"]);
    assert_eq!(listed["addr"], silent.socket().local_addr().unwrap().to_string());
    assert_eq!(raw.run("CLIENT KILL TYPE normal"), Value::Integer(1));
    assert!(silent.is_closed());
    wait_for("the killed connection is no longer listed", || {
        (raw.run("CLIENT LIST").text().lines().count() == 1).then_some(())
    });
    let address = raw.socket().local_addr().unwrap();
    assert_eq!(raw.run(&format!("CLIENT KILL {address}")), Value::ok());
    assert!(raw.is_closed());
    wait_for("none is left", || (node.metric("kvorum_redis_connections") == 0.0).then_some(()));

    Raw::connect(&node.client).run("PING").assert_error("--redis-listen");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn unsupported_commands_are_counted_and_shown_by_status() {
    let cluster = start_keyed(1, &[]);
    let node = cluster.node("n1");
    let mut raw = Raw::connect(&node.redis);
    let refused = ["BLPOP k 0", "BLPOP k 0", "MONITOR", "XADD s * a b", "CONFIG SET a b", "NOPE"];
    for reply in raw.pipeline(&refused) {
        reply.assert_error("ERR ");
    }
    raw.run("GET").assert_error("wrong number of arguments");
    let status = cluster.run("n1", &["-o", "json", "status"]);
    let mut status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let kinds = status["redis"].as_object_mut().unwrap().remove("incompatibilities").unwrap();
    assert_eq!(kinds[0]["count"], refused.len());
    let counts = json!({"blpop": 2, "monitor": 1, "xadd": 1, "config|set": 1, "unknown": 1});
    let expected = json!({"address": node.redis, "connections": 1, "unsupported_commands": counts});
    assert_eq!(status["redis"], expected);
    let text = cluster.run("n1", &["status", "--wide"]);
    for part in
        [&node.redis, "n1 has refused unsupported Redis commands: BLPOP (2), CONFIG SET (1)"]
    {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(node.metric_with("kvorum_redis_unsupported_commands_total", "blpop"), Some(2.0));
    assert_eq!(node.metric("kvorum_redis_unsupported_commands_total"), 6.0);
    assert_eq!(node.metric("kvorum_redis_commands_total"), 7.0);

    let is_local =
        |command: &&Command| matches!(command.group(), Group::Server | Group::Connection);
    for command in Command::all().iter().filter(is_local).filter(|it| it.unsupported().is_none()) {
        for arguments in ["", " 0", " 0 0"] {
            let line = command.name().replace('|', " ") + arguments;
            let reply = format!("{:?}", Raw::connect(&node.redis).run(&line));
            assert!(!reply.contains("no handler"), "{line}: {reply}");
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_without_descriptors_refuses_as_redis_does() {
    let directory = tempfile::tempdir().unwrap();
    let mut node =
        Node::configured(directory.path(), "n1", &[&REDIS[..], &["--shards", "1"]].concat());
    node.launch_as(|command| limited(command, "-n 64"));
    node.wait_until_ready();
    let mut served = Vec::new();
    let refusal = loop {
        let mut raw = Raw::connect(&node.redis);
        // The node may close the connection before the write.
        let _ = std::io::Write::write_all(&mut raw.socket(), &request(&["PING"]));
        match raw.read() {
            Value::Error(error) => break error,
            _ => served.push(raw),
        }
        assert!(served.len() < 64);
    };
    assert_eq!(refusal, "ERR max number of clients reached");
    assert_eq!(served[0].run("PING"), Value::status("PONG"));
    assert_eq!(node.metric_with("kvorum_connections_refused_total", "redis"), Some(1.0));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn dev_nodes_serve_redis_unless_the_port_is_taken() {
    let (directory, base) = (tempfile::tempdir().unwrap(), base_port(3));
    let address = |offset: u16| format!("127.0.0.1:{}", base + offset);
    let dev = |flags: &[&str]| {
        let mut command = binary("kvnode");
        command.args(["dev", "--dir"]).arg(directory.path()).args(flags);
        command
    };
    let _taken = TcpListener::bind(address(13)).unwrap();
    let command = dev(&["--nodes", "1", "--partitions", "4", "--base-port", &base.to_string()]);
    let process = Process::start("dev", command);
    assert!(process.line("  n1").contains(&format!("redis {}", address(3))));
    assert!(process.line("or with a Redis client").contains(&format!("redis-cli -p {}", base + 3)));
    assert_eq!(Raw::connect(&address(3)).run("SET hello world"), Value::ok());

    let added = finish(dev(&["--add"]));
    assert_success(&added, "--add");
    let warning = String::from_utf8(added.stderr).unwrap();
    assert!(warning.contains("n2 starts without") && warning.contains(&address(13)), "{warning}");
    assert_success(&finish(dev(&["--add"])), "--add");
    assert_eq!(Raw::connect(&address(23)).run("GET hello"), Value::bulk("world"));
    assert_eq!(process.interrupt(), Some(0));
}
