//! A keyspace is stored only in the data centres of its replication.

use std::process::Command;
use std::time::Duration;

use kvorum_client::{Client, Consistency, Level, PutOptions};

use crate::backup::harness::noise;
use crate::harness::{Cluster, block_on, client, config};
use crate::placement::{assert_refused, run};

const PARIS: [&str; 3] = ["n1", "n2", "n3"];
const ROME: [&str; 3] = ["n4", "n5", "n6"];
const KEYS: u64 = 16;
/// The markers in the values of the keyspaces `users` and `accounts`, and of `moved`.
const CONFINED: &str = "q7Zk2Wv9Xj4Rb8Ty";
const MOVED: &str = "m3Hd6Pn1Lc5Gs0Fw";

/// The noise keeps a compressor from encoding the marker.
fn value(number: u64, marker: &str) -> Vec<u8> {
    [&noise(number, 2000), marker.as_bytes(), &noise(KEYS + number, 2000)].concat()
}

fn fill(cluster: &Cluster, keyspace: &str, marker: &str, options: &PutOptions) {
    block_on(async {
        let client = client(cluster, &ROME).in_keyspace(keyspace);
        for number in 0..KEYS {
            client.put_with(format!("k{number}"), value(number, marker), options).await.unwrap();
        }
    });
}

/// The files of these nodes that contain the marker, one on each line.
fn files_with(cluster: &Cluster, nodes: &[&str], marker: &str) -> String {
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C").args(["-rlsF", marker]);
    grep.args(nodes.iter().map(|node| cluster.node(node).data()));
    String::from_utf8(grep.output().unwrap().stdout).unwrap()
}

#[track_caller]
fn assert_only_in_paris(cluster: &Cluster, marker: &str) {
    assert_ne!(files_with(cluster, &PARIS, marker), "", "the search finds nothing");
    assert_eq!(files_with(cluster, &ROME, marker), "");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn no_file_in_rome_has_a_value_of_a_keyspace_in_paris() {
    let paris: &[&str] = &["--dc", "paris", "--shards", "1"];
    let rome: &[&str] = &["--dc", "rome", "--shards", "1"];
    let first = ["--partitions", "4", "--replication", "2"];
    let mut cluster = Cluster::of(&[paris, paris, paris, rome, rome, rome], &first, None);
    run(&cluster, "keyspace create users --replication paris=2 --sloppy");
    run(&cluster, "keyspace create accounts --replication paris=3 --mode strong --placement tag");
    run(&cluster, "keyspace create moved");
    fill(&cluster, "users", CONFINED, &PutOptions::new());
    fill(&cluster, "accounts", CONFINED, &PutOptions::new());
    fill(&cluster, "moved", MOVED, &PutOptions::new());
    assert_only_in_paris(&cluster, CONFINED);
    assert_ne!(files_with(&cluster, &ROME, MOVED), "");

    // Rome has nodes to spare as fallbacks, first beside one node in Paris, and then alone.
    let sloppy = PutOptions::new().consistency(Consistency::Sloppy).level(Level::One);
    for (victims, is_paris_up) in [(&PARIS[1..], true), (&PARIS[..1], false)] {
        for victim in victims {
            cluster.node_mut(victim).kill();
        }
        let impatient = config(&cluster, &ROME).keyspace("users").timeout(Duration::from_secs(1));
        block_on(async {
            let client = Client::lazy(impatient).unwrap();
            for number in 0..4 {
                let put = client.put_with(format!("k{number}"), value(number, CONFINED), &sloppy);
                assert!(put.await.is_err() || is_paris_up, "Rome has acknowledged a write");
            }
        });
    }
    assert_only_in_paris(&cluster, CONFINED);
    for node in PARIS {
        cluster.node_mut(node).launch();
    }
    for node in PARIS {
        cluster.node_mut(node).wait_until_ready();
    }
    cluster.wait_until_up(6);
    cluster.wait_until_healthy();

    let location = cluster.path("backups").display().to_string();
    run(&cluster, &format!("backup create {location}"));
    let restore = format!("restore {location} -k users --into");
    assert_refused(&cluster, &format!("{restore} default"), "can store data in data centre rome");
    run(&cluster, &format!("{restore} copy"));

    run(&cluster, "keyspace alter moved --replication paris=3 --yes");
    run(&cluster, "compact");
    assert_only_in_paris(&cluster, MOVED);
    assert_only_in_paris(&cluster, CONFINED);
    assert_eq!(cluster.run("n4", &["-k", "moved", "count"]).trim(), KEYS.to_string());
}
