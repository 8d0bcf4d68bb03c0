//! `CLIENT TRACKING`. A database's invalidations come in order, so a later one shows that an
//! earlier one was left out.

#[cfg(feature = "slow")]
use super::start;
use super::{SHARED, connect};
use crate::harness::{Cluster, Network, REDIS};
use crate::redis::harness::{Raw, Value};

fn invalidation(key: &str) -> Value {
    Value::Push(vec![Value::bulk("invalidate"), Value::bulks(&[key])])
}

fn invalidation_of_all() -> Value {
    Value::Push(vec![Value::bulk("invalidate"), Value::Null])
}

/// A client that tracks with these options, and a writer on another node.
fn pair(cluster: &Cluster, database: u8, options: &str) -> [Raw; 2] {
    let [mut reader, mut writer] = ["n1", "n2"].map(|name| connect(cluster.node(name), database));
    assert_eq!(reader.run("MSET a 0 b 0"), Value::ok());
    assert_eq!(writer.run("SET c 0"), Value::ok());
    assert_eq!(reader.run(&format!("CLIENT TRACKING ON {options}")), Value::ok());
    [reader, writer]
}

#[test]
fn a_read_key_is_invalidated_once_whatever_changes_it() {
    let cluster = SHARED.get();
    let [mut reader, mut writer] = pair(&cluster, 1, "");
    reader.run("MGET a missing");
    reader.call(&["EVAL", "return redis.call('get', 'b')", "0"]);
    writer.pipeline(&["SET c 1", "SET a 1"]);
    assert_eq!(reader.read(), invalidation("a"));
    writer.pipeline(&["SET a 2", "LPUSH missing x"]);
    assert_eq!(reader.read(), invalidation("missing"));
    cluster.run("n2", &["put", "b", "1", "-k", "db1"]);
    assert_eq!(reader.read(), invalidation("b"));

    reader.send_bytes(b"GET a\r\nSET a own\r\n");
    assert!([reader.read(), reader.read(), reader.read()][1..].contains(&invalidation("a")));

    reader.run("GET a");
    writer.run("FLUSHDB");
    assert_eq!(reader.read(), invalidation_of_all());
}

#[test]
fn options_choose_the_keys() {
    let cluster = SHARED.get();
    let cases = [
        ("OPTIN", &["CLIENT CACHING YES", "GET b", "GET a"][..]),
        ("", &["CLIENT TRACKING ON OPTIN", "GET a", "CLIENT CACHING YES", "GET b"]),
        ("OPTIN", &["MULTI", "GET a", "EXEC", "CLIENT CACHING YES", "MULTI", "GET b", "EXEC"]),
        ("OPTOUT", &["MULTI", "GET b", "EXEC", "CLIENT CACHING NO", "MULTI", "GET a", "EXEC"]),
        ("OPTOUT", &["CLIENT CACHING NO", "GET a", "GET b"]),
        ("NOLOOP", &["GET a", "SET a own", "GET b"]),
        ("NOLOOP", &["GET a", "PING", "SET a own", "GET b"]),
        ("NOLOOP", &["MULTI", "GET c", "SET c own", "SET b own", "GET b", "EXEC"]),
    ];
    for (options, reads) in cases {
        let [mut reader, mut writer] = pair(&cluster, 4, options);
        reader.pipeline(reads);
        writer.pipeline(&["SET a 1", "SET b 1"]);
        assert_eq!(reader.read(), invalidation("b"), "{options}");
    }
}

#[test]
fn invalidations_are_redirected_within_a_node() {
    let cluster = SHARED.get();
    let mut target = Raw::connect(&cluster.node("n1").redis);
    let id = target.run("CLIENT ID").integer();
    target.run("SUBSCRIBE __redis__:invalidate");
    let [mut reader, mut writer] = pair(&cluster, 3, &format!("REDIRECT {id}"));
    writer.run(&format!("CLIENT TRACKING ON REDIRECT {id}")).assert_error("does not exist");
    reader.run("GET a");
    writer.run("DEL a");
    assert_eq!(target.read().items()[2], Value::bulks(&["a"]));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_is_cut_off_invalidates_everything() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &REDIS);
    let [mut reader, _] = pair(&cluster, 0, "");
    reader.run("GET a");
    network.cut(&["n1"], &["n2", "n3"]);
    assert_eq!(reader.read(), invalidation_of_all());
}

/// It has its own cluster, because it would hear the writes and flushes of all other tests.
#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_broadcast_covers_all_databases_including_later_ones() {
    let cluster = start(2, &[]);
    let [mut existing, mut later] = [3, 9].map(|number| connect(cluster.node("n2"), number));
    assert_eq!(existing.run("SET b:old 0"), Value::ok());
    let [mut reader, mut writer] = pair(&cluster, 0, "BCAST PREFIX b PREFIX c NOLOOP");
    reader.run("SET c own");
    writer.pipeline(&["SET a 1", "SET b 1"]);
    assert_eq!(reader.read(), invalidation("b"));
    existing.pipeline(&["SET a 1", "SET b:old 1"]);
    assert_eq!(reader.read(), invalidation("b:old"));
    later.pipeline(&["SET a 1", "SET b:new 1"]);
    assert_eq!(reader.read(), invalidation("b:new"));
    existing.pipeline(&["MULTI", "SET c:brief 1", "DEL c:brief", "EXEC"]);
    assert_eq!(reader.read(), invalidation("c:brief"));
}

/// The requests with which valkey-go and rueidis fetch a key that their cache lacks.
#[cfg(feature = "slow")]
fn miss(key: &str) -> [String; 5] {
    let [ttl, get] = ["PTTL", "GET"].map(|name| format!("{name} {key}"));
    ["CLIENT CACHING YES".into(), "MULTI".into(), ttl, get, "EXEC".into()]
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn pipelined_misses_keep_their_order_and_are_all_tracked() {
    const KEYS: usize = 300;
    let cluster = start(1, &[]);
    let create =
        "keyspace create db1 --mode strong --placement range --split-at key:2 --max-pair 1MiB";
    cluster.run("n1", &crate::redis::harness::words(create));
    let keys = Vec::from_iter((0..KEYS).map(|number| format!("key:{number}")));
    for database in [0, 1] {
        let [mut reader, mut writer] = [(); 2].map(|()| connect(cluster.node("n1"), database));
        // The replies to the large values exceed what a call reserves, so that it stops midway.
        let value_of = |key: &str| key.repeat(if key.ends_with("50") { 50_000 } else { 1 });
        let sets = Vec::from_iter(keys.iter().map(|key| format!("SET {key} {}", value_of(key))));
        assert!(writer.pipeline(&sets).iter().all(|reply| *reply == Value::ok()));
        assert_eq!(reader.run("CLIENT TRACKING ON OPTIN"), Value::ok());
        let replies = reader.pipeline(&Vec::from_iter(keys.iter().flat_map(|key| miss(key))));
        for (key, replies) in keys.iter().zip(replies.chunks(5)) {
            assert_eq!(replies[..2], [Value::ok(), Value::ok()]);
            assert!(
                replies[4].items() == [Value::Integer(-1), Value::bulk(value_of(key))],
                "{key}"
            );
        }
        for key in ["key:0", "key:150", "key:299"] {
            writer.run(&format!("DEL {key}"));
            assert_eq!(reader.read(), invalidation(key));
        }

        let mut mixed = vec!["SET fresh 1".to_owned()];
        mixed.extend(miss("fresh").into_iter().chain(miss("key:1")));
        mixed.extend(
            ["MULTI", "SET own 2", "EXEC", "CLIENT CACHING YES", "LLEN own"].map(String::from),
        );
        let replies = reader.pipeline(&mixed);
        assert_eq!(replies[5].items()[1], Value::bulk("1"));
        assert_eq!(replies[13].items(), [Value::ok()]);
        replies[15].assert_error("WRONGTYPE");
    }
}
