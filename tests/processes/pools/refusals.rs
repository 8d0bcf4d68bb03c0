//! The replications that a keyspace cannot get, and the changes that need a confirmation.

use super::own_replication;
use crate::harness::Cluster;
use crate::placement::{assert_refused, json, run};

const MAX_POOLS: usize = 15;

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_impossible_or_risky_replication_is_refused_before_anything_changes() {
    let first = ["--partitions", "2", "--replication", "2"];
    let cluster = Cluster::bootstrap(2, &first, &["--engine", "memory", "--dc", "paris"]);
    run(&cluster, "keyspace create db0 --mode strong");
    let before = json(&cluster, "keyspace list");
    for (command, words) in [
        ("create a --replication rome=1", "no data centre `rome`; it has paris"),
        ("create a --replication 3", "3 replicas need 3 nodes"),
        ("create a --replication 1 --mode strong", "--force"),
        ("create a --replication 1 --min-w 2", "min_w 2 exceeds the number of replicas (1)"),
        ("alter default --replication rome=1 --yes", "no data centre `rome`"),
        ("alter default --replication 3 --yes", "3 replicas need 3 nodes"),
        ("alter default --replication many --yes", "many"),
        ("alter default --replication 1", "writes to `default` will be rejected for about"),
        ("alter db0 --replication 2 --yes", "--force"),
        ("alter db0 --replication 2 --force", "convert db0 --placement range"),
        ("alter absent --replication 1", "there is no keyspace `absent`"),
    ] {
        assert_refused(&cluster, &format!("keyspace {command}"), words);
    }
    assert_eq!(json(&cluster, "keyspace list"), before);

    let created = cluster.kvctl("n1", &["keyspace", "create", "shared", "--replication", "2"]);
    assert!(
        String::from_utf8(created.stderr).unwrap().contains("follows `kvctl layout replicate`")
    );
    assert_eq!(own_replication(&cluster, "shared"), None);
    run(&cluster, "keyspace alter shared --replication 2 --min-w 2 --yes");
    assert_eq!(own_replication(&cluster, "shared").unwrap(), "2");
    assert_refused(&cluster, "keyspace alter shared --replication 1", "min_w 2");
    assert_refused(&cluster, "node leave n2", "--force");

    for number in 1..MAX_POOLS {
        run(&cluster, &format!("keyspace create own{number} --replication 1"));
    }
    assert_refused(&cluster, "keyspace create last --replication 1", "at most 15 keyspaces");
    run(&cluster, "keyspace drop own1 --yes");
    run(&cluster, "keyspace create last --replication 1");
}
