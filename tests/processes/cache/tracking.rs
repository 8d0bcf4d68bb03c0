//! `CLIENT TRACKING`. A database's invalidations come in order, so a later one shows that an
//! earlier one was left out.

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
        // First, because a feed that is followed already may still show the preparations.
        ("BCAST PREFIX b PREFIX c NOLOOP", &["SET c own"][..]),
        ("OPTIN", &["CLIENT CACHING YES", "GET b", "GET a"]),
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
