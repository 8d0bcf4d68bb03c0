//! Backups and restores of keyspaces in pools.

use super::{create, kinds, own_replication};
use crate::harness::Cluster;
use crate::placement::{assert_intact, assert_refused, json, run};

fn start(nodes: usize, partitions: &str, dc: &str) -> Cluster {
    let first = ["--partitions", partitions, "--replication", "2"];
    Cluster::bootstrap(nodes, &first, &["--engine", "memory", "--dc", dc])
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_has_all_keys_and_the_replication_of_every_mode_and_placement() {
    let source = start(1, "4", "paris");
    let location = source.path("backups").display().to_string();
    for (keyspace, flags) in kinds() {
        create(&source, &keyspace, &flags);
    }
    run(&source, &format!("backup create {location}"));
    for (keyspace, _) in kinds() {
        run(&source, &format!("keyspace alter {keyspace} --replication paris=1 --force --yes"));
        assert_intact(&source, &keyspace);
    }
    let backup = json(&source, &format!("backup create {location}"));
    assert_eq!(backup["keys"], 100 * kinds().len());
    let id = backup["id"].as_str().unwrap();
    let manifest = std::fs::read(format!("{location}/backups/{id}.manifest")).unwrap();
    assert_eq!(manifest[4..6], 4_u16.to_be_bytes(), "the format");

    let target = start(1, "2", "paris");
    run(&target, &format!("restore {location}"));
    for (keyspace, _) in kinds() {
        let exported = run(&source, &format!("backup export {location} -k {keyspace}"));
        assert_eq!(exported.lines().count(), 100, "{keyspace}");
        assert_intact(&target, &keyspace);
        assert_eq!(own_replication(&target, &keyspace).unwrap(), "paris=1");
    }
    // A target with keys and another placement needs the backup sorted.
    run(&target, "put other key");
    run(&target, &format!("restore {location} -k lww-single --into default --replace --yes"));
    assert_intact(&target, "default");

    let abroad = start(1, "2", "rome");
    assert_refused(&abroad, &format!("restore {location}"), "needs data centre paris");
    assert_eq!(run(&abroad, "keyspace list --names"), "default\n");
    let restore = format!("restore {location} -k strong-range --replication");
    assert_refused(&abroad, &format!("{restore} rome=1"), "--accept-loss");
    run(&abroad, &format!("{restore} rome=1 --accept-loss"));
    assert_eq!(own_replication(&abroad, "strong-range").unwrap(), "rome=1");
    run(&abroad, &format!("restore {location} -k lww-tag --replication cluster"));
    assert_eq!(own_replication(&abroad, "lww-tag"), None);
    assert_intact(&abroad, "lww-tag");
}
