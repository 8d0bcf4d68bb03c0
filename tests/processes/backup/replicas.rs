//! Backups of a cluster whose nodes die, join, or hold writes that the others have not seen.

use std::collections::BTreeSet;

use kvorum_client::{Level, PutOptions};
use rustix::process::Signal;
use serde_json::json;

use super::harness::{
    Place, Running, assert_same, client_of, content, fill, id_of, json_of, key, stderr,
};
use crate::harness::{Cluster, Network, block_on, client, hints, wait_for, wait_until_no_hints};

const PARTITIONS: [&str; 2] = ["--partitions", "16"];

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_write_that_surfaces_late_is_in_the_next_backup() {
    let network = Network::new();
    let mut cluster = Cluster::behind(&network, 3, &PARTITIONS);
    for name in ["overwritten", "untouched"] {
        cluster.run("n1", &["put", name, "old", "-w", "all"]);
    }
    network.cut(&["n3"], &["n1", "n2"]);
    let late = block_on(async {
        let (n3, one) = (client(&cluster, &["n3"]), PutOptions::new().level(Level::One));
        n3.put_with("added", "late", &one).await.unwrap();
        n3.put_with("overwritten", "late", &one).await.unwrap().timestamp
    });
    cluster.node_mut("n3").kill();
    cluster.run("n1", &["put", "newer", "than the late writes"]);
    let before = content(&cluster, "default");
    assert_eq!(before.len(), 3);
    let places = Place::both();
    for place in &places {
        let first = place.create(&cluster, &[]);
        assert!(late.millis() < first["started_at"].as_u64().unwrap());
        assert_same(&place.export(&[]), &before, place);
    }

    network.heal();
    cluster.node_mut("n3").restart();
    for name in ["added", "overwritten"] {
        wait_for("the late write has reached all replicas", || {
            let why = block_on(async { client(&cluster, &["n1"]).admin().why(name).await }).ok()?;
            let mut newest = why.replicas.iter().map(|replica| replica.versions.first());
            let is_late = |it: &kvorum_client::WhyVersion| it.bytes == 4 && it.timestamp <= late;
            newest.all(|version| version.is_some_and(is_late)).then_some(())
        });
    }
    let after = content(&cluster, "default");
    assert_eq!(after[&b"overwritten"[..]].values, [(b"late".to_vec(), None)]);
    for place in &places {
        let second = place.create(&cluster, &[]);
        assert_eq!([&second["keys"], &second["changed"]], [4, 2], "{second}");
        assert_same(&place.export(&[]), &after, place);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_warns_of_writes_that_fallback_nodes_hold() {
    let mut cluster = Cluster::start(4, &PARTITIONS);
    let places = Place::both();
    for place in &places {
        assert_eq!(place.create(&cluster, &[])["warnings"], json!([]));
    }
    cluster.node_mut("n4").kill();
    cluster.wait_until_up(3);
    // Where n4 is a replica, the third acknowledgement has to come from a fallback node.
    for number in 0..10 {
        cluster.run("n1", &["put", &key(number), "v", "-w", "3", "--sloppy"]);
    }
    wait_for("hints that counted towards W are listed", || {
        let listed = block_on(async { hints(&client_of(&cluster, "default")).await })?;
        listed.queues.iter().any(|queue| queue.owed > 0).then_some(())
    });
    for place in &places {
        let output = place.run(Some(&cluster), "backup create", &[]);
        let (warnings, text) = (json_of(&output)["warnings"].to_string(), stderr(&output));
        assert!(warnings.contains("fallback"), "{warnings}");
        assert!(text.contains("warning") && text.contains("fallback"), "{text}");
    }

    cluster.node_mut("n4").restart();
    cluster.wait_until_up(4);
    block_on(async { wait_until_no_hints(&client_of(&cluster, "default")).await });
    for place in &places {
        let created = place.create(&cluster, &[]);
        assert_eq!((&created["keys"], &created["warnings"]), (&json!(10), &json!([])));
    }
}

const KEYS: usize = 600;

/// The numbers in "partitions 0-3, 7 of keyspace".
fn named_partitions(message: &str) -> BTreeSet<u32> {
    let list =
        message.split_once("partitions ").and_then(|(_, rest)| rest.split_once(" of keyspace"));
    let ranges = list.unwrap_or_else(|| panic!("no partitions in: {message}")).0.split(", ");
    let bounds = ranges.map(|range| range.split_once('-').unwrap_or((range, range)));
    bounds.flat_map(|(first, last)| first.parse().unwrap()..=last.parse().unwrap()).collect()
}

/// Starts a full backup to each place, and pauses them all while `fault` happens.
fn during_backups(
    places: &[Place],
    cluster: &mut Cluster,
    fault: impl FnOnce(&mut Cluster),
) -> Vec<Running> {
    let flags = ["--full", "--rate", "120KiB", "--parallel", "2"];
    let mut backups = Place::start_and_pause(places, cluster, &flags, 1);
    fault(cluster);
    for backup in &mut backups {
        backup.assert_running();
        backup.signal(Signal::CONT);
    }
    backups
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_outlasts_a_joining_and_a_dying_node_but_needs_a_quorum() {
    let mut cluster = Cluster::start(3, &PARTITIONS);
    fill(&cluster, "default", 0..KEYS, 1_000, 0);
    let expected = content(&cluster, "default");
    let places = Place::both();
    let assert_complete = |backups: Vec<Running>| {
        for (place, mut backup) in places.iter().zip(backups) {
            let id = id_of(&json_of(&backup.finish()));
            assert_same(&place.export(&["--backup", &id]), &expected, place);
        }
    };
    assert_complete(during_backups(&places, &mut cluster, |cluster| cluster.join(&PARTITIONS)));
    cluster.wait_until_up(4);
    cluster.run("n1", &["layout", "show", "--watch"]);
    // This is the node that `kvctl` contacts first.
    assert_complete(during_backups(&places, &mut cluster, |cluster| cluster.node_mut("n1").kill()));

    let mut without_quorum = BTreeSet::new();
    block_on(async {
        let client = client_of(&cluster, "default");
        for name in (0..KEYS).map(key) {
            let place = client.ring(Some(name.as_bytes())).await.unwrap().place.unwrap();
            if ["n1", "n2"].iter().all(|node| place.replicas.iter().any(|name| name == node)) {
                without_quorum.insert(place.partition);
            }
        }
    });
    let complete: Vec<_> = places.iter().map(Place::ids).collect();
    let failing = during_backups(&places, &mut cluster, |cluster| cluster.node_mut("n2").kill());
    for ((place, mut backup), complete) in places.iter().zip(failing).zip(complete) {
        let output = backup.finish();
        let message = stderr(&output);
        assert_eq!(output.status.code(), Some(3), "{message}");
        assert_eq!(named_partitions(&message), without_quorum, "{message}");
        assert_eq!(place.ids(), complete);
    }
}
