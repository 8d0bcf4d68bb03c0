//! Scans, which apply the rules of reads to each key.

use bytes::Bytes;

use super::cluster::*;
use crate::request::Scan;
use crate::strong::{Condition, Expiry, Update};
use crate::{ClientOperation, ClientResponse};

/// All entries as `key=value`, read in pages of at most `rows`.
fn scan(cluster: &mut Cluster, node: u64, rows: u32) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let scan = Scan {
            partition: PARTITION,
            prefix: bytes("k"),
            after,
            limit_bytes: 1 << 20,
            limit_rows: Some(rows),
            keys_only: false,
            level: None,
        };
        let response = cluster.call(node, ClientOperation::Scan(scan));
        let ClientResponse::Page { rows, next, as_of_ms, .. } = response else {
            panic!("{response:?}")
        };
        for (key, record) in rows {
            let value = record.live_versions(as_of_ms).next().unwrap().value.unwrap();
            found.push(String::from_utf8([key, Bytes::from("="), value].concat()).unwrap());
        }
        let Some(next) = next else { return found };
        after = Some(next);
    }
}

#[test]
fn a_scan_of_settled_keys_needs_no_leader_and_no_write() {
    let mut cluster = Cluster::led();
    for key in ["k1", "k2", "k3"] {
        cluster.put(A, key, "v");
    }
    cluster.call(A, delete("k2"));
    cluster.kill(A);
    let before = cluster.appends();
    for (node, rows) in [(B, 1), (C, 10), (D, 10)] {
        assert_eq!(scan(&mut cluster, node, rows), ["k1=v", "k3=v"]);
    }
    assert_eq!(cluster.appends(), before);
}

#[test]
fn a_scan_commits_what_it_returns() {
    let mut cluster = Cluster::led();
    cluster.put(A, "k1", "v");
    cluster.drop_if(|it| it.kind == Kind::Accept);
    for write in [delete("k1"), put("k2", "v")] {
        failure(&cluster.call(A, write));
    }
    cluster.heal();
    assert_eq!(scan(&mut cluster, A, 10), ["k2=v"]);
    cluster.kill(A);
    assert_eq!(scan(&mut cluster, B, 10), ["k2=v"]);
}

#[test]
fn a_scan_settles_the_keys_of_an_earlier_term_page_by_page() {
    let mut cluster = Cluster::led();
    let keys: Vec<_> = (100..250).map(|n| format!("k{n}")).collect();
    for key in &keys {
        cluster.put(A, key, "v");
    }
    cluster.kill(A);
    cluster.put(B, "other", "v");
    let expected: Vec<_> = keys.iter().map(|key| format!("{key}=v")).collect();
    assert_eq!(scan(&mut cluster, C, 1000), expected);
    let term = |key: &String| cluster.stored(C, key).unwrap().ballot().unwrap().term;
    assert!(keys.iter().all(|key| term(key) == cluster.register(C).promised()));
}

#[test]
fn a_scan_leaves_expiry_to_the_clock_of_the_leader() {
    let mut cluster = Cluster::led();
    let (condition, value, expiry) = (Condition::Always, bytes("v"), Expiry::Ttl(Some(1000)));
    cluster.call(A, update("k", Update::Set { condition, value, expiry }));
    cluster.node(B).skew_ms = 5000;
    assert_eq!(scan(&mut cluster, B, 10), ["k=v"]);
    assert_eq!(cluster.get(B, "k").unwrap(), "v");
    cluster.wait(ms(1000));
    assert!(scan(&mut cluster, B, 10).is_empty());
    assert!(cluster.stored(C, "k").unwrap().has_tombstone());
}
