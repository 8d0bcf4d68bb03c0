//! Typed values outside the Redis port: importing a real Redis, `kvctl get` and `scan`, export and
//! import of files, and the client library.

mod compare;
mod follow;
mod rdb;

use std::collections::BTreeMap;
use std::process::Output;

use kvorum_client::{Client, Error, GetOptions, PutOptions, ValueType};
use serde_json::json;

use super::harness::{Raw, RedisServer, Value, request, start};
use crate::harness::{
    Cluster, Secrets, assert_success, binary, block_on, config, finish, free_port,
};

const PASSWORD: &str = "s3cr/t@x";
/// Far enough ahead for any run of a test.
const TTL_MS: i64 = 100_000_000;

fn database(address: &str, number: u8) -> Raw {
    let mut raw = Raw::connect(address);
    assert_eq!(raw.run(&format!("SELECT {number}")), Value::ok());
    raw
}

/// Sends one command for each key, and returns the replies.
fn for_each(raw: &mut Raw, commands: impl Iterator<Item = Vec<u8>>) -> Vec<Value> {
    let commands: Vec<_> = commands.collect();
    raw.send_bytes(&commands.concat());
    commands.iter().map(|_| raw.read()).collect()
}

/// Every key of a database with its type, its content, and whether it expires.
fn contents(raw: &mut Raw) -> BTreeMap<Vec<u8>, (String, Value, bool)> {
    let bytes = |key: &Value| if let Value::Bulk(key) = key { key.clone() } else { panic!() };
    let keys: Vec<_> = raw.run("KEYS *").items().iter().map(bytes).collect();
    let kinds = for_each(raw, keys.iter().map(|key| request(&[b"TYPE", &key[..]])));
    let ttls = for_each(raw, keys.iter().map(|key| request(&[b"PTTL", &key[..]])));
    let reads = keys.iter().zip(&kinds).map(|(key, kind)| match &*kind.text() {
        "string" => request(&[b"GET", &key[..]]),
        "hash" => request(&[b"HGETALL", &key[..]]),
        "list" => request(&[b"LRANGE", &key[..], b"0", b"-1"]),
        "set" => request(&[b"SMEMBERS", &key[..]]),
        _ => request(&[b"ZRANGE", &key[..], b"0", b"-1", b"WITHSCORES"]),
    });
    let values = for_each(raw, reads);
    let entries = kinds.iter().zip(values).zip(ttls).map(|((kind, mut value), ttl)| {
        if let (Value::Array(members), "set") = (&mut value, &*kind.text()) {
            members.sort();
        }
        let ttl = ttl.integer();
        assert!(ttl == -1 || (TTL_MS - 3_600_000..=TTL_MS).contains(&ttl), "{ttl}");
        (kind.text(), value, ttl != -1)
    });
    keys.into_iter().zip(entries).collect()
}

/// Stores every type, with binary content and TTLs, and more keys than one page of a scan has.
fn fill(source: &mut Raw) {
    let mut replies = source.pipeline(&[
        "HSET user name Ada town London",
        "RPUSH queue b a b",
        "SADD numbers 3 -1 20 x",
        "ZADD board -inf low 0.1 tenth 1e300 huge 5e-324 tiny +inf high",
        &format!("PEXPIRE user {TTL_MS}"),
        &format!("SET session text PX {TTL_MS}"),
    ]);
    replies.extend([
        source.call(&[&b"HSET"[..], b"\xffkey", b"\xfe\0", b"\r\n\x80", b"", b""]),
        source.call(&[&b"ZADD"[..], b"binary", b"1", b"\xff"]),
        source.call(&["SET", "empty", ""]),
        source.call(&["SET", "largest", &"x".repeat((1 << 20) - "largest".len())]),
        source.call(&[vec!["RPUSH", "long"], vec!["e"; 70_000]].concat()),
    ]);
    replies.extend(for_each(source, (0..700).map(|n| request(&["SET", &format!("n{n}"), "v"]))));
    assert!(!replies.iter().any(|reply| matches!(reply, Value::Error(_))), "{replies:?}");
}

fn kvctl(cluster: &Cluster, line: &str) -> Output {
    let arguments: Vec<_> = line.split(' ').chain(["--timeout", "60s"]).collect();
    cluster.kvctl("n1", &arguments)
}

fn run(cluster: &Cluster, line: &str) -> String {
    let output = kvctl(cluster, line);
    assert_success(&output, line);
    String::from_utf8(output.stdout).unwrap()
}

fn parsed(json: impl AsRef<[u8]>) -> serde_json::Value {
    serde_json::from_slice(json.as_ref()).unwrap()
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, why: &str) {
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && message.contains(why), "{output:?}");
    assert!(!message.contains("s3cr"), "{message}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_redis_database_is_copied_and_survives_an_export() {
    ["single", "key"].into_iter().for_each(copy_and_export);
}

fn copy_and_export(placement: &str) {
    let real = RedisServer::start();
    let cluster = start(1, &["--redis-placement", placement]);
    let port = &cluster.node("n1").redis;
    let mut source = database(&real.address, 2);
    fill(&mut source);
    let expected = contents(&mut source);
    source.run("XADD events * a b");
    source.call(&["SET", "", "v"]);
    source.call(&["SET", &"k".repeat(1025), "v"]);
    source.call(&["SET", "page", &"x".repeat(1 << 20)]);
    source.call(&["HSET", "wide", "a", &"x".repeat(600_000), "b", &"x".repeat(600_000)]);
    source.call(&["RPUSH", "huge", &"x".repeat(16 << 20)]);
    let mut skipped =
        json!({"empty_key": 1, "key_too_long": 1, "too_large": 3, "unsupported_type": 1});
    if placement == "single" {
        // It can hold these.
        source.run("DEL events wide page");
        skipped = json!({"empty_key": 1, "key_too_long": 1, "too_large": 1});
    }
    source.run("CONFIG RESETSTAT");

    let import = format!("import redis://{}/2 -o json", real.address);
    let output = kvctl(&cluster, &import);
    let report = parsed(&output.stdout);
    assert_eq!(report["imported"], expected.len());
    assert_eq!(report["skipped_by_reason"], skipped);
    if placement == "key" {
        assert_fails(&output, 4, "skipped `events`: Kvorum does not have its type, stream");
        assert_fails(&output, 4, "skipped `wide`: the key and its value exceed");
        assert_eq!(report["skipped_keys"].as_array().unwrap().len(), 6);
        let fetched = source.run("INFO commandstats").text();
        assert!(fetched.contains("cmdstat_lrange:calls=2,"), "`huge` is not fetched: {fetched}");
    }
    assert!(contents(&mut database(port, 2)) == expected);

    values_are_shown(&cluster);
    the_library_copies_and_checks_collections(&cluster);

    let [jsonl, tsv] = ["dump.jsonl", "dump.tsv"].map(|it| cluster.path(it).display().to_string());
    let refused = kvctl(&cluster, &format!("export {tsv} -k db2"));
    assert_fails(&refused, 4, "which tsv cannot represent; use --format jsonl");
    assert!(!cluster.path("dump.tsv").exists() && !cluster.path("dump.tsv.partial").exists());
    run(&cluster, &format!("export {jsonl} -k db2"));
    run(&cluster, "keyspace create db3 --mode strong --max-pair 1MiB");
    run(&cluster, &format!("import {jsonl} -k db3"));
    assert!(contents(&mut database(port, 3)) == expected);
    run(&cluster, "keyspace create carts --mode causal");
    let refused = kvctl(&cluster, &format!("import {jsonl} -k carts"));
    assert_fails(&refused, 4, "is a zset, but `carts` is not a strong keyspace");
    assert_fails(&kvctl(&cluster, &format!("{import} -k carts")), 4, "it is a causal keyspace");

    // A second import brings changes over, and repeats no element.
    source.call(&["DEL", "events", "", &"k".repeat(1025), "page", "wide", "huge"]);
    source.pipeline(&["RPUSH queue c", "PERSIST user", "SET numbers now-a-string"]);
    assert_eq!(parsed(run(&cluster, &import))["skipped"], 0);
    assert!(contents(&mut database(port, 2)) == contents(&mut source));
}

fn values_are_shown(cluster: &Cluster) {
    let user = r#"(hash) {"name": "Ada", "town": "London"}"#;
    assert_eq!(run(cluster, "get user -k db2"), format!("{user}\n"));
    assert_eq!(run(cluster, "get user n1 -k db2"), format!("user\t{user}\nn1\tv\n"));
    assert_eq!(run(cluster, "scan --prefix us -k db2"), format!("user\t{user}\n"));
    assert_eq!(run(cluster, "scan --prefix us --keys-only -k db2"), "user\n");
    let board = &parsed(run(cluster, "get board -k db2 -o json"))["values"][0];
    assert_eq!((&board["type"], &board["value"]["low"]), (&json!("zset"), &json!("-inf")));
    let rows = &parsed(run(cluster, "scan --prefix queue -k db2 -o json"))["rows"];
    assert_eq!(rows[0]["values"][0]["value"], json!(["b", "a", "b"]));
    assert_fails(&kvctl(cluster, "get user --raw -k db2"), 4, "`user` is a hash");
    assert_eq!(parsed(run(cluster, "why queue -k db2 -o json"))["types"], json!({"n1": "list"}));
    assert!(run(cluster, "why queue -k db2").contains("value (list)"));
    let compared = kvctl(cluster, "cas numbers --absent --set v -k db2 -o json");
    assert_fails(&compared, 1, "its value is a set");
    assert_eq!(parsed(&compared.stdout)["type"], "set");
}

fn the_library_copies_and_checks_collections(cluster: &Cluster) {
    block_on(async {
        let client = |keyspace| Client::lazy(config(cluster, &["n1"]).keyspace(keyspace)).unwrap();
        let (strong, lww) = (client("db2"), client("default"));
        let (read, write) = (GetOptions::new(), PutOptions::new());
        let queue = strong.get_typed("queue", &read).await.unwrap();
        let bytes = queue.got.value().unwrap();
        let written = strong.put_typed("queue", queue.value_type, bytes.clone(), &write).await;
        assert!(written.unwrap().version() > queue.got.version());
        let cut = strong.put_typed("bad", ValueType::LIST, bytes.slice(..3), &write).await;
        assert!(matches!(cut, Err(Error::Invalid { .. })), "{cut:?}");
        let weak = lww.put_typed("bad", ValueType::LIST, bytes.clone(), &write).await;
        assert!(matches!(weak, Err(Error::Precondition { .. })), "{weak:?}");
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_protected_source_is_read_and_mistakes_are_explained() {
    let (secrets, tls_port) = (Secrets::new(), free_port().to_string());
    let (cert, key) = (secrets.path("tls.crt"), secrets.path("tls.key"));
    let real = RedisServer::start_with(&[
        "--requirepass",
        PASSWORD,
        "--tls-port",
        &tls_port,
        "--tls-cert-file",
        &cert,
        "--tls-key-file",
        &key,
        "--tls-ca-cert-file",
        &secrets.ca,
    ]);
    let (cluster, address) = (start(1, &[]), &real.address);
    Raw::connect(address).pipeline(&[
        &format!("AUTH {PASSWORD}"),
        "SET app:1 one",
        "SADD other a",
        "ACL SETUSER copier on >s3cret %R~app:* +@read +@transaction +@connection",
    ]);
    let url = format!("redis://:{PASSWORD}@{address}");
    for (arguments, code, why) in [
        (format!("redis://{address}"), 4, "needs a password; give it in the URL or in KVORUM_"),
        (format!("redis://:s3cr@{address}"), 4, "does not accept the user name or the password"),
        (format!("redis://:s3cr@127.0.0.1:{}", free_port()), 3, "check the address"),
        (format!("redis://:s3cr@127.0.0.1:{tls_port}"), 3, "use rediss://"),
        (format!("{url}/99"), 4, "check the database number"),
        (format!("{url}/first"), 2, "database is not a number"),
        (format!("file {url}"), 2, "unexpected argument"),
        (format!("{url} --from-line 5"), 2, "--from-line applies to files"),
        (format!("{url} --source-tls-ca {}", secrets.ca), 2, "rediss://"),
        (format!("{url} -k missing"), 4, "there is no such keyspace"),
    ] {
        assert_fails(&kvctl(&cluster, &format!("import {arguments}")), code, why);
    }
    assert!(!run(&cluster, "keyspace list").contains("db"), "a failed import creates nothing");

    assert_fails(&kvctl(&cluster, &format!("import {url} -w all")), 2, "omit -w");

    let import = format!("import redis://copier:s3cret@{address} --ttl 1h");
    assert_fails(&kvctl(&cluster, &import), 4, "give its user +info, or pass --accept-loss");
    // The default for this port, 10,000 above the other, may be taken.
    let bus = free_port().to_string();
    let shard = RedisServer::start_with(&["--cluster-enabled", "yes", "--cluster-port", &bus]);
    let import_shard = format!("import redis://{}", shard.address);
    assert_fails(&kvctl(&cluster, &import_shard), 4, "every primary, each with --cluster-node");
    run(&cluster, &format!("{import_shard} --cluster-node"));

    let limited = kvctl(&cluster, &format!("{import} --accept-loss"));
    assert_fails(&limited, 4, "skipped `other`: the Redis user may not read it");
    let mut copy = database(&cluster.node("n1").redis, 0);
    assert!((1..=3600).contains(&copy.run("TTL app:1").integer()));

    let plain = kvctl(&cluster, &format!("import {url} -k default"));
    assert_fails(&plain, 4, "the value is a set, but `default` is not a strong keyspace");
    assert_eq!(run(&cluster, "get app:1"), "one\n");

    // The keyspace's default TTL does not apply to keys that have none in Redis.
    run(&cluster, "keyspace alter db0 --ttl 1h");
    let (client_cert, client_key) = secrets.client_certificate("copier");
    let mut command = binary("kvctl");
    command.args(["-e", &cluster.node("n1").client, "--timeout", "60s", "import"]);
    command.arg(format!("rediss://127.0.0.1:{tls_port}")).args(["--source-tls-ca", &secrets.ca]);
    command.args(["--source-tls-cert", &client_cert, "--source-tls-key", &client_key]);
    command.env("KVORUM_REDIS_PASSWORD", PASSWORD);
    assert_success(&finish(command), "an import over TLS");
    assert_eq!(copy.run("SMEMBERS other"), Value::bulks(&["a"]));
    assert_eq!((copy.run("TTL app:1").integer(), copy.run("TTL other").integer()), (-1, -1));
}
