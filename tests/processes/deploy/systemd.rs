//! The commands of the backup unit, with the settings of its environment file. No systemd is
//! involved; `cargo xtask acceptance packages` checks the units' syntax.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::harness::{Cluster, assert_success, binary, finish};

fn read(name: &str) -> String {
    std::fs::read_to_string(format!("../deploy/systemd/{name}")).unwrap()
}

fn values<'a>(unit: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    unit.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Runs the unit's commands as a service of the type `oneshot` does: until one of them fails.
fn start_unit(variables: &BTreeMap<&str, &str>) -> bool {
    values(&read("kvorum-backup.service"), "ExecStart").all(|line| {
        let mut words = line.split(' ');
        let mut command = binary(words.next().unwrap().strip_prefix("/usr/bin/").unwrap());
        command.args(words).env_clear().envs(variables);
        let output = finish(command);
        eprintln!("{line}: {}", String::from_utf8_lossy(&output.stderr));
        output.status.success()
    })
}

#[test]
fn the_backup_unit_creates_a_backup_and_only_then_prunes() {
    let (unit, settings) = (read("kvorum-backup.service"), read("backup.env"));
    let assignments = settings.lines().filter(|line| !line.starts_with('#'));
    let mut variables: BTreeMap<_, _> = assignments.filter_map(|it| it.split_once('=')).collect();
    let writable = Path::new("/var/lib").join(values(&unit, "StateDirectory").next().unwrap());
    assert_eq!(Path::new(variables["KVORUM_BACKUP_LOCATION"]), writable);

    let cluster = Cluster::start(1, &["--partitions", "16", "--replication", "1"]);
    let location = cluster.path("backups").display().to_string();
    variables.insert("KVORUM_BACKUP_LOCATION", &location);
    variables.insert("KVORUM_ENDPOINT", &cluster.node("n1").client);
    let ids = || {
        let listed = cluster.run("n1", &["backup", "list", &location, "-o", "json"]);
        let listed: Value = serde_json::from_str(&listed).unwrap();
        Vec::from_iter(listed["backups"].as_array().unwrap().iter().map(|it| it["id"].clone()))
    };
    cluster.run("n1", &["put", "greeting", "hello"]);
    assert!(start_unit(&variables) && start_unit(&variables));
    let first = ids();
    assert_eq!(first.len(), 2);

    variables.remove("KVORUM_BACKUP_KEEP_DAILY").unwrap();
    variables.remove("KVORUM_BACKUP_KEEP_WITHIN").unwrap();
    variables.insert("KVORUM_BACKUP_KEEP", "1");
    // Only `create` reads this file.
    variables.insert("KVORUM_TLS_CA", "missing.crt");
    assert!(!start_unit(&variables));
    assert_eq!(ids(), first, "a failed backup was followed by a prune");

    variables.remove("KVORUM_TLS_CA");
    assert!(start_unit(&variables));
    assert!(matches!(&ids()[..], [only] if !first.contains(only)));
    assert!(cluster.run("n1", &["backup", "export", &location]).contains("hello"));
}

#[test]
fn kvctl_reads_every_variable_of_the_environment_file() {
    let mut help = String::new();
    for action in ["create", "prune"] {
        let mut command = binary("kvctl");
        command.args(["backup", action, "--help"]);
        let output = finish(command);
        assert_success(&output, action);
        help += str::from_utf8(&output.stdout).unwrap();
    }
    let settings = read("backup.env");
    let names = settings.lines().filter_map(|line| line.trim_start_matches('#').split_once('='));
    let names: Vec<_> = names.map(|(name, _)| name).filter(|it| it.starts_with("KVORUM")).collect();
    assert!(names.len() > 5);
    for name in names {
        assert!(help.split([' ', '\n', '=', ']']).any(|word| word == name), "{name}");
    }
}
