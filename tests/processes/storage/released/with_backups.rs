//! The releases with strong keyspaces, users and backups, whose clusters all went through the same
//! writes and failures.

use std::sync::Mutex;

use kvorum_client::Client;
use serde_json::json;

use super::{Release, start_all_but, wait_until_replicas_agree};
use crate::harness::{Cluster, REDIS, block_on, client, config, for_each, wait_until_no_hints};
use crate::redis::harness::stock;

/// The stored clusters have the same fixed ports. A poisoned lock excludes too.
pub(super) static PORTS: Mutex<()> = Mutex::new(());

const FLAGS: &[&str] = &["--memory", "64MiB", "--gc-grace", "10s", REDIS[0], REDIS[1]];

pub(super) struct Sample {
    pub(super) release: Release,
    /// The name, mode and placement of each keyspace.
    keyspaces: &'static [[&'static str; 3]],
    token_id: &'static str,
    version_of_account1: u64,
    full_backup: &'static str,
    increment: &'static str,
}

#[cfg(feature = "slow")]
const OF_B6C8FEF: Sample = Sample {
    release: Release { commit: "b6c8fef", nodes: 3, first_port: 19_900, flags: FLAGS },
    keyspaces: &[
        ["default", "lww", "key"],
        ["carts", "causal", "key"],
        ["sessions", "lww", "key"],
        ["bank", "strong", "key"],
        ["db0", "strong", "key"],
        ["db1", "strong", "key"],
    ],
    token_id: "48b4fe4aef2afbde",
    version_of_account1: 117_858_178_759_000_064,
    full_backup: "20261227T120355Z-2732d90f",
    increment: "20261227T120451Z-2d6ad11c",
};

#[cfg(feature = "slow")]
pub(super) const OF_9BFA14D: Sample = Sample {
    release: Release { commit: "9bfa14d", nodes: 3, first_port: 19_900, flags: FLAGS },
    keyspaces: &[
        ["default", "lww", "key"],
        ["carts", "causal", "key"],
        ["sessions", "lww", "key"],
        ["bank", "strong", "key"],
        ["posts", "lww", "tag"],
        ["sorted", "lww", "single"],
        ["shop", "strong", "tag"],
        ["db0", "strong", "single"],
        ["db1", "strong", "single"],
        ["db2", "strong", "key"],
    ],
    token_id: "f8ca07fb7360ffcb",
    version_of_account1: 117_882_538_280_615_936,
    full_backup: "20261231T191852Z-0c0960bf",
    increment: "20261231T191948Z-10c83c7c",
};

const OF_5CB9C4F: Sample = Sample {
    release: Release { commit: "5cb9c4f", nodes: 3, first_port: 19_900, flags: FLAGS },
    keyspaces: &[
        ["default", "lww", "key"],
        ["carts", "causal", "key"],
        ["sessions", "lww", "key"],
        ["bank", "strong", "key"],
        ["posts", "lww", "tag"],
        ["sorted", "lww", "single"],
        ["shop", "strong", "tag"],
        ["ledger", "strong", "range"],
        ["db0", "strong", "single"],
        ["db1", "strong", "single"],
        ["db2", "strong", "key"],
        ["db3", "strong", "range"],
        ["db4", "strong", "single"],
        ["memcached", "strong", "single"],
    ],
    token_id: "d267b874edfa7cb1",
    version_of_account1: 117_905_158_025_773_056,
    full_backup: "20270104T191121Z-3e4552dd",
    increment: "20270104T191217Z-21c884b2",
};

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn data_directories_of_commit_b6c8fef_open_without_loss() {
    let _ports = PORTS.lock();
    OF_B6C8FEF.assert_directories_open();
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn backups_of_commit_b6c8fef_restore_without_loss() {
    OF_B6C8FEF.assert_backups_restore();
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn data_directories_of_commit_9bfa14d_open_without_loss() {
    let _ports = PORTS.lock();
    assert_notifications_and_script(&OF_9BFA14D.assert_directories_open());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn backups_of_commit_9bfa14d_restore_without_loss() {
    OF_9BFA14D.assert_backups_restore();
}

#[test]
fn data_directories_of_commit_5cb9c4f_open_without_loss() {
    let _ports = PORTS.lock();
    assert_notifications_and_script(&OF_5CB9C4F.assert_directories_open());
}

#[test]
fn backups_of_commit_5cb9c4f_restore_without_loss() {
    OF_5CB9C4F.assert_backups_restore();
}

fn assert_notifications_and_script(cluster: &Cluster) {
    /// The SHA-1 digest of `return 42`.
    const SCRIPT: &str = "1fa00e76656cc152ad327c13fe365858fd7be306";
    assert_eq!(cluster.json("n3", &["keyspace", "show", "db0"])["notifications"], "xE");
    let mut redis = stock(&cluster.node("n3").redis);
    assert_eq!(::redis::cmd("EVALSHA").arg(SCRIPT).arg(0).query::<i64>(&mut redis).unwrap(), 42);
}

impl Sample {
    fn assert_directories_open(&self) -> Cluster {
        let mut cluster = self.release.unpack();
        start_all_but(&mut cluster, &[]);
        cluster.wait_until_up(3);
        assert_eq!(cluster.json("n1", &["status"])["partitions"], 16);
        self.assert_state(&cluster, &["n3"]);

        // n3 had the deleted values on disk, and repair must not spread them.
        block_on(async { wait_until_no_hints(&client(&cluster, &["n1"])).await });
        cluster.run("n1", &["repair", "--watch"]);
        wait_until_replicas_agree(&cluster, "missed", 30);
        block_on(async {
            for keyspace in ["default", "bank"] {
                let client = Client::lazy(config(&cluster, &["n3"]).keyspace(keyspace)).unwrap();
                for prefix in ["deleted", "purged"] {
                    let key = |number| format!("{prefix}{number}");
                    for_each(1..31, 10, |number| assert_deleted(client.clone(), key(number))).await;
                }
            }
        });
        self.assert_state(&cluster, &["n1", "n2"]);

        self.assert_version_of_account1_rises(&cluster);
        for [keyspace, ..] in self.keyspaces {
            cluster.run("n2", &["-k", keyspace, "put", "new", "value"]);
        }
        cluster
    }

    fn assert_backups_restore(&self) {
        let directory = self.release.extract("backup.tar.gz");
        let backups = directory.path().join("backup");
        let backups = backups.to_str().unwrap();
        let restore = |id: &str| {
            let cluster = Cluster::start(1, &["--partitions", "4"]);
            cluster.run("n1", &["restore", backups, "--backup", id, "--users", "--timeout", "60s"]);
            cluster
        };
        let increment = restore(self.increment);
        assert_eq!(increment.json("n1", &["backup", "verify", backups])["ok"], true);
        self.assert_state(&increment, &["n1"]);
        self.assert_version_of_account1_rises(&increment);

        // The full backup precedes the writes that n3 missed.
        let full = restore(self.full_backup);
        for keyspace in ["default", "bank"] {
            let count = |prefix| full.run("n1", &["-k", keyspace, "count", "--prefix", prefix]);
            assert_eq!(["deleted", "missed", "purged"].map(count), ["30\n", "0\n", "0\n"]);
        }
        assert_eq!(full.run("n1", &["-k", "bank", "get", "account1"]), "100\n");
    }

    /// Asserts the data, the keyspaces and the user. The exports have none of the deleted keys.
    fn assert_state(&self, cluster: &Cluster, nodes: &[&str]) {
        std::thread::scope(|scope| {
            for [keyspace, ..] in self.keyspaces {
                scope.spawn(|| self.release.assert_exports(cluster, keyspace, nodes));
            }
        });
        for &[keyspace, mode, placement] in self.keyspaces {
            let settings = cluster.json("n1", &["keyspace", "show", keyspace]);
            assert_eq!(settings["mode"], mode, "{settings}");
            assert_eq!(settings["placement"], placement, "{settings}");
            let ttl_ms = if keyspace == "sessions" { Some(315_360_000_000) } else { None };
            assert_eq!(settings["ttl_ms"].as_u64(), ttl_ms, "{settings}");
        }
        let user = cluster.json("n1", &["user", "show", "app"]);
        let rights = &user["rights"];
        assert!(rights["write"] == json!(["db0"]) && rights["read"] == json!(["bank"]), "{user}");
        assert!(rights["admin"] == false && rights["monitor"] == false, "{user}");
        assert_eq!(rights["manage"], json!([]));
        assert_eq!(user["tokens"][0]["id"], self.token_id);
    }

    fn assert_version_of_account1_rises(&self, cluster: &Cluster) {
        let next = cluster.json("n1", &["-k", "bank", "incr", "account1", "--timeout", "60s"]);
        assert_eq!(next["value"], 102);
        let version: u64 = next["version"].as_str().unwrap().parse().unwrap();
        assert!(version > self.version_of_account1, "{next}");
    }
}

/// Asserts that none of the three replicas has a value.
async fn assert_deleted(client: Client, key: String) {
    let why = client.admin().why(key.clone()).await.unwrap();
    let deleted = why.replicas.iter().filter(|replica| {
        replica.error.is_none() && replica.versions.iter().all(|version| version.tombstone)
    });
    assert_eq!(deleted.count(), 3, "{key}: {why:?}");
    assert_eq!(client.get(key.clone()).await.unwrap().value(), None, "{key}");
}
