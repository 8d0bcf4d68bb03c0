//! The cluster's side of backups: the record of the last one, users, and version floors.

use std::time::Duration;

use kvorum_client::{
    AuthToken, BackupRecord, Client, Credentials, Error, ImportUsersOptions, NewUser, Rights,
};
use serde_json::Value;

use super::harness::client_of;
use crate::harness::{Cluster, Node, block_on, client, config, now_ms, wait_for};

const HOUR_MS: u64 = 3_600_000;
const AGE: &str = "kvorum_backup_age_seconds";
const CREATE_LOCKS: [&str; 5] = ["keyspace", "create", "locks", "--mode", "strong"];

fn backup(id: &str, ended_ms: u64) -> BackupRecord {
    BackupRecord::new(id, ended_ms - 1000, ended_ms)
}

fn single_with(variable: &'static str, value: &str) -> Cluster {
    let directory = tempfile::tempdir().unwrap();
    let mut node =
        Node::configured(directory.path(), "n1", &["--http-hosts", "x", "--partitions", "16"]);
    node.variables.push((variable, value.to_owned()));
    node.launch();
    node.wait_until_ready();
    Cluster::of_nodes(vec![node], directory)
}

pub(super) fn an_hour_behind() -> Cluster {
    single_with("KVORUM_TEST_CLOCK_OFFSET_MS", &format!("-{HOUR_MS}"))
}

fn restart(cluster: &mut Cluster, name: &str) {
    cluster.node_mut(name).kill();
    cluster.node_mut(name).restart();
}

fn rights(set: impl FnOnce(&mut Rights)) -> Rights {
    let mut rights = Rights::default();
    set(&mut rights);
    rights
}

fn with_token(cluster: &Cluster, token: &AuthToken) -> Client {
    let credentials = Credentials::new().token(token.clone());
    Client::lazy(config(cluster, &["n1"]).credentials(credentials)).unwrap()
}

async fn create_user(cluster: &Cluster, name: &str, rights: Rights) -> AuthToken {
    client(cluster, &["n1"]).create_user(&NewUser::new(name, rights)).await.unwrap().token
}

/// Writes a key of `locks`, and returns its version.
fn next_token(cluster: &Cluster, key: &'static str) -> u64 {
    wait_for("a write to a strong keyspace", || {
        block_on(async { client_of(cluster, "locks").increment(key, 1).await.ok() })
    })
    .version
}

#[track_caller]
fn assert_invalid<T: std::fmt::Debug>(result: Result<T, Error>, words: &str) {
    assert!(
        matches!(&result, Err(Error::Invalid { message, .. }) if message.contains(words)),
        "{result:?}"
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_last_backup_never_moves_back_and_survives_a_restart() {
    let mut cluster = Cluster::start(1, &["--partitions", "4"]);
    cluster.run("n1", &CREATE_LOCKS);
    let ended_ms = now_ms() - 3 * HOUR_MS;
    let record = |cluster: &Cluster, id, ended_ms| {
        block_on(async { client(cluster, &["n1"]).record_backup(&backup(id, ended_ms)).await })
    };
    assert_eq!(cluster.json("n1", &["status"])["last_backup"], Value::Null);
    assert!(!cluster.node("n1").http("/metrics").contains(AGE));
    record(&cluster, "nightly", ended_ms).unwrap();
    record(&cluster, "late", ended_ms - HOUR_MS).unwrap();
    record(&cluster, "nightly", now_ms()).unwrap();
    assert_invalid(record(&cluster, "tomorrow", now_ms() + 24 * HOUR_MS), "in the future");
    assert_invalid(record(&cluster, "a b", now_ms()), "invalid backup id");

    restart(&mut cluster, "n1");
    let last = cluster.json("n1", &["status"])["last_backup"].take();
    assert_eq!((&last["id"], &last["ended_ms"]), (&"nightly".into(), &ended_ms.into()));
    assert_eq!(last["age_ms"].as_u64().unwrap() / HOUR_MS, 3);
    let text = cluster.run("n1", &["status"]);
    assert!(text.contains("last backup: 3 h ago (nightly)\n"), "{text}");
    assert_eq!((cluster.node("n1").metric(AGE) / 3600.0) as u64, 3);
    let overview = cluster.node("n1").http("/api/cluster");
    assert!(overview.contains(r#""id":"nightly""#), "{overview}");
}

#[test]
fn users_move_to_another_cluster_and_every_call_checks_its_right() {
    let directory = tempfile::tempdir().unwrap();
    let source_log = directory.path().join("source.log").display().to_string();
    let source = Cluster::start(1, &["--engine", "memory", "--audit-log", &source_log]);
    let log = directory.path().join("audit.log");
    let target = Cluster::start(1, &["--engine", "memory", "--audit-log", log.to_str().unwrap()]);
    source.run("n1", &["security", "audit", "bank", "on"]);
    source.run("n1", &CREATE_LOCKS);
    block_on(async {
        let all = create_user(&source, "all", rights(|it| it.read = vec!["*".into()])).await;
        let some = rights(|it| (it.read, it.manage) = (vec!["d*".into()], vec!["locks".into()]));
        let some = create_user(&source, "some", some).await;
        let old_root = create_user(&source, "root", rights(|it| it.monitor = true)).await;
        let [reader, manager, monitor] = [&all, &some, &old_root].map(|it| with_token(&source, it));
        let record = backup("b", now_ms());
        reader.record_backup(&record).await.unwrap();
        assert_eq!(monitor.last_backup().await.unwrap().unwrap().id, "b");
        assert_eq!(manager.raise_version_floor("locks", 7).await.unwrap(), 7);
        let ahead = |minutes: u64| (now_ms() + minutes * 60_000) << 16;
        manager.raise_version_floor("locks", ahead(9)).await.unwrap();
        let distant = manager.raise_version_floor("locks", ahead(15)).await.unwrap_err();
        assert!(distant.is_denied(), "{distant}");
        assert!(distant.to_string().contains("check the clocks"), "{distant}");
        let users = client(&source, &["n1"]).export_users().await.unwrap();
        let options = ImportUsersOptions::new();
        for denied in [
            manager.record_backup(&record).await,
            monitor.record_backup(&record).await,
            reader.last_backup().await.map(drop),
            reader.raise_version_floor("locks", 8).await.map(drop),
            reader.export_users().await.map(drop),
            manager.import_users(users.clone(), options.dry_run(true)).await.map(drop),
        ] {
            assert!(matches!(denied, Err(Error::PermissionDenied { .. })), "{denied:?}");
        }

        let root = create_user(&target, "root", rights(|it| it.admin = true)).await;
        let other = create_user(&target, "some", Rights::default()).await;
        let admin = with_token(&target, &root);
        let anonymous = admin.user("anonymous").await.unwrap().rights;
        admin.revoke_rights("anonymous", &anonymous).await.unwrap();
        let working = async || {
            let mut working = Vec::new();
            for token in [&all, &some, &old_root, &root, &other] {
                working.push(with_token(&target, token).who_am_i().await.is_ok());
            }
            working
        };
        assert_invalid(admin.import_users(users.slice(..50), options).await, "damaged");
        let planned = admin.import_users(users.clone(), options.dry_run(true)).await.unwrap();
        assert_eq!(working().await, [false, false, false, true, true]);
        let added = admin.import_users(users.clone(), options).await.unwrap();
        assert_eq!(added, planned);
        assert_eq!([added.added, added.audited], [["all"], ["bank"]]);
        assert_eq!(added.kept, ["root", "some"]);
        assert_eq!(working().await, [true, false, false, true, true]);
        let replaced = admin.import_users(users, options.replace(true)).await.unwrap();
        assert_eq!(replaced.replaced, ["some"]);
        assert_eq!(working().await, [true, true, false, true, false]);
        assert!(admin.user("anonymous").await.unwrap().rights.is_empty());
    });
    let imports = wait_for("the audit log has the last import", || {
        let text = std::fs::read_to_string(&log).unwrap();
        text.contains("0 added, 1 replaced, 0 audited: some").then_some(text)
    });
    assert_eq!(imports.matches("user.import").count(), 2, "{imports}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_version_floor_needs_all_quorums_and_outlasts_truncations_and_restarts() {
    let mut cluster = Cluster::start(3, &["--partitions", "8", "--replication", "2"]);
    cluster.run("n1", &CREATE_LOCKS);
    let raise = |cluster: &Cluster, keyspace, version| {
        block_on(async { client(cluster, &["n1"]).raise_version_floor(keyspace, version).await })
    };
    let floor = (now_ms() + HOUR_MS) << 16;
    assert!(next_token(&cluster, "a") < floor);
    assert_invalid(raise(&cluster, "default", floor), "not strong");
    assert_invalid(raise(&cluster, "locks", u64::MAX), "more than a year ahead");

    // Two voters can agree, but some partitions have only one of their two replicas.
    cluster.node_mut("n3").kill();
    let impatient = config(&cluster, &["n1"]).timeout(Duration::from_secs(1));
    wait_for("the floor is agreed", || {
        let raised = block_on(async {
            Client::lazy(impatient.clone()).unwrap().raise_version_floor("locks", floor).await
        });
        let Error::Indeterminate { message, .. } = raised.unwrap_err() else { return None };
        (message.contains("is agreed") && message.contains("n3")).then_some(())
    });
    cluster.node_mut("n3").restart();
    cluster.wait_until_up(3);
    assert_eq!(raise(&cluster, "locks", floor - 1).unwrap(), floor);

    cluster.run("n1", &["keyspace", "truncate", "locks", "--yes"]);
    restart(&mut cluster, "n1");
    for key in ["a", "b", "c", "d", "e"] {
        assert!(next_token(&cluster, key) > floor);
    }
    let shown = cluster.json("n1", &["keyspace", "show", "locks"]);
    assert_eq!(shown["version_floor"], floor.to_string());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn fencing_tokens_rise_across_a_restore_into_a_cluster_whose_clock_is_behind() {
    let source = Cluster::start(1, &["--partitions", "16"]);
    let mut target = an_hour_behind();
    let place = super::harness::Place::directory();
    source.run("n1", &CREATE_LOCKS);
    next_token(&source, "saved");
    let id = super::harness::id_of(&place.create(&source, &[]));
    assert_eq!(source.json("n1", &["status"])["last_backup"]["id"], *id);
    let highest = next_token(&source, "saved").max(next_token(&source, "later"));

    place.restore(&target, &[]);
    assert_eq!(target.run("n1", &["get", "saved", "-k", "locks"]).trim(), "1");
    assert!(next_token(&target, "saved") > highest);
    restart(&mut target, "n1");
    assert!(next_token(&target, "later") > highest);

    // Only another keyspace needs a floor, which covers that of every keyspace in the backup.
    let floor = |name| source.json("n1", &["keyspace", "show", name])["version_floor"].take();
    source.run("n1", &["keyspace", "create", "ahead", "--mode", "strong"]);
    let ahead = (now_ms() + HOUR_MS) << 16;
    block_on(async { client(&source, &["n1"]).raise_version_floor("ahead", ahead).await }).unwrap();
    place.create(&source, &[]);
    let rewound = place.restore(&source, &["-k", "locks", "--replace", "--yes"]);
    assert_eq!((floor("locks"), &rewound["warnings"]), (Value::Null, &Value::Array(Vec::new())));
    let planned = place.restore(&source, &["-k", "locks", "--into", "copy", "--dry-run"]);
    assert!(planned["warnings"].to_string().contains("check the clocks"), "{planned}");
    source.run("n1", &["keyspace", "create", "copy", "--mode", "strong"]);
    place.restore(&source, &["-k", "locks", "--into", "copy"]);
    assert!(floor("copy").as_str().unwrap().parse::<u64>().unwrap() > ahead);

    // This machine's clock is an hour ahead of the target's.
    let last = block_on(async {
        let client = client(&target, &["n1"]);
        client.record_backup(&backup("old", now_ms() - 2 * HOUR_MS - 60_000)).await.unwrap();
        client.last_backup().await.unwrap().unwrap()
    });
    assert_eq!(last.age.as_secs() / 3600, 2);
}
