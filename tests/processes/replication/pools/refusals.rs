//! The replications that a keyspace cannot get, and the changes that need a confirmation.

use kvorum_wire::v1;
use tonic::transport::Endpoint;

use super::own_replication;
use crate::harness::{Cluster, block_on};
use crate::placement::{assert_refused, entries, json, run};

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

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_scan_of_a_released_backup_gets_all_keys_or_a_refusal() {
    let cluster = Cluster::bootstrap(2, &["--partitions", "2", "--replication", "2"], &[]);
    super::create(&cluster, "hashed", "--replication 1");
    super::create(&cluster, "ordered", "--placement single --replication 1");
    let only = json(&cluster, "keyspace show ordered")["partition"].as_u64().unwrap() as u32;
    block_on(async {
        let address = format!("http://{}", cluster.node("n1").client);
        let channel = Endpoint::from_shared(address).unwrap().connect().await.unwrap();
        let mut kv = v1::kv_client::KvClient::new(channel);
        let mut count = async |keyspace: &str, partition, placement| {
            let cursor = Some(v1::Cursor { partition, after: None, placement });
            let keyspace = keyspace.into();
            let timeout_ms = 40_000;
            let request = v1::ScanRequest { keyspace, cursor, timeout_ms, ..Default::default() };
            let mut pages = kv.scan(request).await?.into_inner();
            let mut keys = 0;
            while let Some(page) = pages.message().await? {
                keys += page.rows.len();
            }
            Ok::<_, tonic::Status>(keys)
        };
        assert_eq!(count("hashed", 0, 0).await.unwrap(), entries().lines().count());
        let refusal = count("ordered", only, 2 + only).await.unwrap_err();
        assert!(refusal.message().contains("upgrade `kvctl`"), "{refusal}");
    });
}
