//! The current version restores backups in every released format. `tests/released` holds the
//! samples, and its README describes them.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::harness::{Place, assert_same, content, id_of, parse_export};
use crate::harness::Cluster;

const KEYSPACES: [&str; 4] = ["default", "sessions", "carts", "db0"];

#[test]
fn backups_of_format_1_restore_without_loss() {
    assert_format_1_restores(Place::directory);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn backups_of_format_1_restore_from_s3_without_loss() {
    assert_format_1_restores(Place::s3);
}

fn assert_format_1_restores(new_place: fn() -> Place) {
    let sample = Sample(std::path::absolute("released/backup-format-1").unwrap());
    let cluster = Cluster::start(1, &["--partitions", "4"]);
    let key = sample.path("sample.key");
    for (folder, key_flags) in [("plain", &[][..]), ("encrypted", &["--key-file", &key])] {
        let place = new_place();
        println!("{folder}, from {place}");
        sample.copy(folder, &place);
        sample.assert_restores(&cluster, &place, key_flags);
    }
}

/// The directory of a sample.
struct Sample(PathBuf);

impl Sample {
    fn path(&self, name: &str) -> String {
        self.0.join(name).to_str().unwrap().to_owned()
    }

    fn copy(&self, folder: &str, to: &Place) {
        let from = Place::at(&self.0.join(folder));
        from.objects("").keys().for_each(|name| to.write(name, &from.read(name)));
    }

    /// Restores each backup into empty keyspaces, and leaves the cluster as it was.
    fn assert_restores(&self, cluster: &Cluster, place: &Place, key_flags: &[&str]) {
        assert_eq!(place.verify(key_flags)["ok"], true);
        let listing = place.json(None, "backup list", key_flags);
        let ids: Vec<_> = listing["backups"].as_array().unwrap().iter().map(id_of).collect();
        assert_eq!(ids.len(), 3, "{listing}");
        for (number, id) in (1..).zip(&ids) {
            place.restore(cluster, &[key_flags, &["--backup", id, "--users"]].concat());
            for keyspace in KEYSPACES {
                let name = format!("expected/{number}-{keyspace}.jsonl");
                let expected = parse_export(fs::read(self.path(&name)).unwrap());
                assert!(!expected.is_empty());
                assert_same(&content(cluster, keyspace), &expected, name);
            }
            self.assert_settings(cluster);
            self.assert_user(cluster);

            cluster.run("n1", &["user", "drop", "shop", "--yes"]);
            cluster.run("n1", &["keyspace", "truncate", "default", "--yes"]);
            for keyspace in &KEYSPACES[1..] {
                cluster.run("n1", &["keyspace", "drop", keyspace, "--yes"]);
            }
        }
    }

    /// Compares all fields that the sample's version listed, except the ids.
    fn assert_settings(&self, cluster: &Cluster) {
        let expected = fs::read(self.path("expected/keyspaces.json")).unwrap();
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        let listed = cluster.json("n1", &["keyspace", "list"]);
        for keyspace in expected["keyspaces"].as_array().unwrap() {
            let mut all = listed["keyspaces"].as_array().unwrap().iter();
            let found = all.find(|it| it["name"] == keyspace["name"]).unwrap();
            for (field, value) in keyspace.as_object().unwrap() {
                // These versions listed their default as sloppy, although no user had chosen it.
                let value = if value == "sloppy" { &Value::from("default") } else { value };
                assert!(field == "id" || found[field] == *value, "{found} is not {keyspace}");
            }
        }
    }

    /// The token from before the backup identifies its user, who has the same rights.
    fn assert_user(&self, cluster: &Cluster) {
        let token = self.path("expected/shop.token");
        let identity = cluster.json("n1", &["whoami", "--token-file", &token]);
        assert_eq!(identity["user"], "shop", "{identity}");
        assert_eq!(identity["rights"]["write"], json!(["carts"]), "{identity}");
        assert_eq!(identity["rights"]["read"], json!(["db*"]), "{identity}");
    }
}
