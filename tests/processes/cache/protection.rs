//! A protected keyspace, through each port that can flush it.

use super::{Text, connect, start};
use crate::redis::harness::{Value, words};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_protected_database_refuses_every_kind_of_flush() {
    let cluster = start(1, &["--memcached-keyspace", "db1"]);
    let [mut other, mut client] = [0, 1].map(|database| connect(cluster.node("n1"), database));
    for client in [&mut client, &mut other] {
        assert_eq!(client.run("SET kept 1"), Value::ok());
    }
    let settings = cluster.run("n1", &words("keyspace alter db1 --protect"));
    assert!(settings.contains("protected    yes"), "{settings}");

    let assert_refused = |said: String| assert!(said.contains("db1 --no-protect"), "{said}");
    assert_refused(format!("{:?}", client.run("FLUSHDB")));
    assert_refused(format!("{:?}", other.run("FLUSHALL")));
    for (client, flush) in [(&mut client, "FLUSHDB"), (&mut other, "FLUSHALL")] {
        for command in ["MULTI", "INCR kept", flush] {
            client.run(command);
        }
        assert_refused(format!("{:?}", client.run("EXEC")));
    }
    client.call(&["EVAL", "return redis.call('FLUSHDB')", "0"]).assert_error("ERR");
    assert_refused(Text::connect(cluster.node("n1").memcached()).run("flush_all"));
    for removal in ["keyspace truncate db1 --yes", "keyspace drop db1 --yes"] {
        let output = cluster.kvctl("n1", &words(removal));
        assert_eq!(output.status.code(), Some(4));
        assert_refused(String::from_utf8(output.stderr).unwrap());
    }
    for client in [&mut client, &mut other] {
        assert_eq!(client.run("GET kept"), Value::bulk("1"));
    }

    cluster.run("n1", &words("keyspace alter db1 --no-protect"));
    assert_eq!(other.run("FLUSHALL"), Value::ok());
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
}
