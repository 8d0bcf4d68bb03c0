use std::sync::Arc;

use super::*;
use crate::codec::cluster::tests::cluster;

#[test]
fn a_second_process_is_locked_out() {
    let temp = tempfile::tempdir().unwrap();
    let first = DataDir::open(temp.path()).unwrap();
    assert!(matches!(DataDir::open(temp.path()), Err(DataDirError::Locked(_))));
    drop(first);
    DataDir::open(temp.path()).unwrap();
}

/// A directory with these empty files.
fn directory(names: &[&str]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    names.iter().for_each(|name| fs::write(directory.path().join(name), "").unwrap());
    directory
}

#[test]
fn foreign_files_are_named_and_left_untouched() {
    for names in [
        &["thesis.tex"][..],
        &["LOCK", "CURRENT", "MANIFEST-000004"],
        &["lost+found", "thesis.tex"],
    ] {
        let theirs = directory(names);
        let rejected = DataDir::open(theirs.path()).unwrap_err().to_string();
        let named = names.iter().find(|name| !["LOCK", "lost+found"].contains(name)).unwrap();
        assert!(
            rejected.contains("no Kvorum data") && rejected.contains(&format!("`{named}`")),
            "{rejected}"
        );
        assert_eq!(fs::read_dir(theirs.path()).unwrap().count(), names.len());
    }
    let locked = directory(&[]);
    fs::write(locked.path().join("LOCK"), "4711\n").unwrap();
    assert!(matches!(DataDir::open(locked.path()), Err(DataDirError::Foreign(_))));
}

#[test]
fn an_engine_directory_without_an_identity_is_foreign() {
    for name in ["sled", "lsm"] {
        let theirs = directory(&["LOCK"]);
        fs::create_dir(theirs.path().join(name)).unwrap();
        let rejected = DataDir::open(theirs.path()).unwrap_err();
        assert!(matches!(&rejected, DataDirError::Foreign(it) if it.ends_with(name)), "{rejected}");
    }
}

#[test]
fn a_node_that_has_lost_its_identity_does_not_start_as_another() {
    let node = directory(&["LOCK", "clock.ceiling", "cluster.state"]);
    fs::create_dir(node.path().join("lsm")).unwrap();
    let rejected = DataDir::open(node.path()).unwrap_err().to_string();
    assert!(
        rejected.contains("identity.toml is missing") && rejected.contains("restore it"),
        "{rejected}"
    );
}

#[test]
fn volume_entries_and_crash_leftovers_count_as_empty() {
    for names in
        [&["lost+found", ".snapshot"][..], &["LOCK"], &["LOCK", "identity.toml.new", "lost+found"]]
    {
        DataDir::open(directory(names).path()).unwrap();
    }
}

#[test]
fn saved_state_round_trips() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    assert_eq!(dir.identity().unwrap(), None);
    let mut identity = DataDir::new_identity(NodeId(0xab), "lsm".to_owned());
    identity.directory = Some("00000000000000cd".to_owned());
    dir.save_identity(&identity).unwrap();
    assert_eq!(dir.identity().unwrap(), Some(identity.clone()));
    assert_eq!((identity.node(), identity.directory()), (NodeId(0xab), DirectoryId(0xcd)));

    assert_eq!(dir.ceiling().unwrap(), Timestamp::MIN);
    dir.save_ceiling(Timestamp::from_bits(99)).unwrap();
    assert_eq!(dir.ceiling().unwrap(), Timestamp::from_bits(99));

    let state = SavedState {
        cluster: Some(Arc::new(cluster(3))),
        known: [(NodeId(1), "p:1".into())].into(),
        ..SavedState::default()
    };
    assert_eq!(dir.state().unwrap(), SavedState::default());
    dir.save_state(&state).unwrap();
    assert_eq!(dir.state().unwrap(), state);
}

#[test]
fn the_format_rises_with_the_peer_protocol_and_never_falls() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    dir.save_identity(&DataDir::new_identity(NodeId(1), "lsm".to_owned())).unwrap();
    // An outdated state leaves the format as it is, so that its release can open it again.
    for (protocol, format) in [(8, 2), (14, 2), (15, 8), (16, 9), (15, 9)] {
        let cluster = Some(Arc::new(cluster(1).with_protocol(protocol)));
        dir.save_state(&SavedState { cluster, ..SavedState::default() }).unwrap();
        assert_eq!(dir.identity().unwrap().unwrap().format, format, "protocol {protocol}");
    }
}

#[cfg(unix)]
#[test]
fn the_state_file_is_readable_only_by_its_owner() {
    use std::os::unix::fs::PermissionsExt;
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    // A world-readable file left behind by a crash.
    fs::write(temp.path().join("cluster.state.new"), "x").unwrap();
    let state = SavedState { cluster: Some(Arc::new(cluster(1))), ..SavedState::default() };
    for _ in 0..2 {
        dir.save_state(&state).unwrap();
        let mode = fs::metadata(temp.path().join("cluster.state")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
    assert_eq!(dir.state().unwrap(), state);
}

#[test]
fn any_flipped_or_missing_byte_is_noticed() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    dir.save_ceiling(Timestamp::from_bits(99)).unwrap();
    let path = temp.path().join("clock.ceiling");
    let whole = fs::read(&path).unwrap();
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(&path, &bytes).unwrap();
        assert!(matches!(dir.ceiling(), Err(DataDirError::Damaged { .. })));
        fs::write(&path, &whole[..at]).unwrap();
        assert!(matches!(dir.ceiling(), Err(DataDirError::Damaged { .. })));
    }
}

#[test]
fn the_parents_of_a_new_directory_are_synced_and_a_failure_is_reported() {
    let temp = tempfile::tempdir().unwrap();
    let top = temp.path().canonicalize().unwrap();
    let mut synced = Vec::new();
    let record = |parent: &Path| {
        synced.push(parent.to_owned());
        Ok(())
    };
    create_and_sync(&top.join("a/b"), record).unwrap();
    assert_eq!(synced[..2], [top.join("a"), top.clone()]);
    assert!(create_and_sync(&top.join("c"), |_| Err(std::io::Error::other("bad disk"))).is_err());
}
