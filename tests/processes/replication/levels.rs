//! Consistency levels: all nine combinations of R and W for N = 3, through every node, with all
//! nodes up and with one killed.

use kvorum_client::{Consistency, GetOptions, Got, Level, PutOptions};
use serde_json::Value;

use crate::harness::{Cluster, block_on, client, wait_for};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// Number of writes per key.
const VERSIONS: usize = 4;

fn pairs() -> impl Iterator<Item = (u32, u32)> {
    (1..=3).flat_map(|r| (1..=3).map(move |w| (r, w)))
}

fn level(replicas: u32) -> Level {
    replicas.to_string().parse().unwrap()
}

fn strict_put(w: u32) -> PutOptions {
    PutOptions::new().level(level(w)).consistency(Consistency::Strict)
}

fn strict_get(r: u32) -> GetOptions {
    GetOptions::new().level(level(r)).consistency(Consistency::Strict)
}

/// The version that a read returned, or `None` if the key was absent.
fn version(got: &Got) -> Option<usize> {
    got.value().map(|value| str::from_utf8(value).unwrap().parse().unwrap())
}

#[test]
fn every_r_and_w_is_honoured_and_overlapping_quorums_read_the_latest_write() {
    let cluster = Cluster::start(3, &[]);
    block_on(async {
        let clients = NODES.map(|node| client(&cluster, &[node]));
        for (r, w) in pairs() {
            for (writer, name) in clients.iter().zip(NODES) {
                let key = format!("{r}-{w}-{name}");
                for written in 1..=VERSIONS {
                    let reported = writer
                        .put_with(key.clone(), written.to_string(), &strict_put(w))
                        .await
                        .unwrap()
                        .replicas;
                    assert_eq!(
                        (reported.wanted, reported.sloppy),
                        (w, false),
                        "{key}: {reported:?}"
                    );
                    assert!(
                        (w..=3).contains(&reported.answered)
                            && (w..=reported.answered).contains(&reported.agreed),
                        "{reported:?}"
                    );
                    for (reader, asked) in clients.iter().zip(NODES) {
                        let got = reader.get_with(key.clone(), &strict_get(r)).await.unwrap();
                        let reported = got.replicas;
                        assert_eq!(
                            (reported.wanted, reported.sloppy),
                            (r, false),
                            "{key} through {asked}: {reported:?}"
                        );
                        assert!(
                            (r..=3).contains(&reported.answered),
                            "{key} through {asked}: {reported:?}"
                        );
                        assert!(
                            (1..=reported.answered).contains(&reported.agreed),
                            "{key} through {asked}: {reported:?}"
                        );
                        let found = version(&got);
                        let is_right =
                            if r + w > 3 { found == Some(written) } else { found <= Some(written) };
                        assert!(
                            is_right,
                            "{key} through {asked}: {written} was acknowledged, but the read \
                             returned {found:?}"
                        );
                    }
                }
            }
        }
    });
    // `kvctl` reports the same counts.
    for (r, w) in pairs() {
        let (r, w, key) = (r.to_string(), w.to_string(), format!("shell-{r}-{w}"));
        let reported = |node: &str, arguments: &[&str]| {
            let printed = cluster.run(node, &[&["-o", "json"], arguments].concat());
            serde_json::from_str::<Value>(&printed).unwrap()
        };
        let put = reported("n1", &["put", &key, "v", "-w", &w, "--strict"]);
        assert_eq!(put["replicas"]["wanted"].to_string(), w, "{put}");
        // Unless the quorums overlap, the read could miss the key.
        cluster.run("n1", &["put", &key, "v", "-w", "all"]);
        let got = reported("n3", &["get", &key, "-r", &r]);
        let replicas = &got["replicas"];
        assert_eq!(replicas["wanted"].to_string(), r, "{got}");
        assert!(
            replicas["answered"].as_u64() >= r.parse().ok()
                && !replicas["sloppy"].as_bool().unwrap(),
            "{got}"
        );
    }
}

/// Tries every R and W through both surviving nodes. Requests that need three replicas fail and
/// name the missing node. All others succeed.
fn assert_two_suffice_where_two_are_asked(cluster: &Cluster, when: &str) {
    let refused = |node: &str, arguments: &[&str]| {
        let output = cluster.kvctl(node, arguments);
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(3), "{when}, {arguments:?}: {message}");
        assert!(
            message.contains("n2") && message.contains("3 of 3 replicas"),
            "{when}, {arguments:?}: {message}"
        );
        assert_eq!(message.trim_end().lines().count(), 1, "{message}");
    };
    for counting in ["--sloppy", "--strict"] {
        for (r, w) in pairs() {
            let (level_r, level_w) = (r.to_string(), w.to_string());
            for (writer, reader) in [("n1", "n3"), ("n3", "n1")] {
                let key = format!("{when}-{counting}-{r}-{w}-{writer}");
                let put = ["put", "--", &key, "v"];
                let put = [&["put", counting, "-w", &level_w][..], &put[1..]].concat();
                if w == 3 {
                    refused(writer, &put);
                } else {
                    cluster.run(writer, &put);
                }
                let get = ["get", counting, "-r", &level_r, "--", &key];
                if r == 3 {
                    refused(reader, &get);
                } else if r + w > 3 && w < 3 {
                    assert_eq!(cluster.run(reader, &get), "v\n");
                } else {
                    // The read may miss the key, but must not fail.
                    let code = cluster.kvctl(reader, &get).status.code();
                    assert!(matches!(code, Some(0 | 1)), "{when}, {key}: {code:?}");
                }
            }
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn with_a_node_killed_only_requests_for_three_replicas_fail() {
    let mut cluster = Cluster::start(3, &["--partitions", "32"]);
    let mut latest = 0;
    let key = "counted";
    let count_on = |cluster: &Cluster, latest: &mut usize, through: &[&str]| {
        block_on(async {
            let clients: Vec<_> = through.iter().map(|node| client(cluster, &[node])).collect();
            for round in 0..40 {
                *latest += 1;
                let writer = &clients[round % clients.len()];
                writer.put_with(key, latest.to_string(), &strict_put(2)).await.unwrap();
                for reader in &clients {
                    let got = reader.get_with(key, &strict_get(2)).await.unwrap();
                    assert_eq!(version(&got), Some(*latest), "round {round}");
                }
            }
        });
    };
    count_on(&cluster, &mut latest, &NODES);
    cluster.node_mut("n2").kill();
    // Continue immediately, before the failure is detected.
    count_on(&cluster, &mut latest, &["n1", "n3"]);
    assert_two_suffice_where_two_are_asked(&cluster, "unnoticed");
    for witness in ["n1", "n3"] {
        let down = ("n2".to_owned(), "down".to_owned());
        wait_for("n2 is down", || cluster.states(witness)?.contains(&down).then_some(()));
    }
    count_on(&cluster, &mut latest, &["n3", "n1"]);
    assert_two_suffice_where_two_are_asked(&cluster, "noticed");
    cluster.node_mut("n2").restart();
    // Use n2 immediately, although it has missed the latest writes.
    count_on(&cluster, &mut latest, &["n2", "n1", "n3"]);
    cluster.wait_until_up(3);
    cluster.run("n2", &["put", "everywhere", "v", "-w", "3"]);
    assert_eq!(cluster.run("n3", &["get", "everywhere", "-r", "3"]), "v\n");
}
