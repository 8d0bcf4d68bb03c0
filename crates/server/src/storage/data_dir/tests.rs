use std::sync::Arc;

use super::*;
use crate::codec::cluster::tests::cluster;

#[test]
fn a_second_process_is_refused() {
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
fn what_belongs_to_somebody_else_is_named_and_not_touched() {
    for names in [
        &["thesis.tex"][..],
        &["LOCK", "CURRENT", "MANIFEST-000004"],
        &["lost+found", "thesis.tex"],
    ] {
        let theirs = directory(names);
        let refused = DataDir::open(theirs.path()).unwrap_err().to_string();
        let named = names.iter().find(|name| !["LOCK", "lost+found"].contains(name)).unwrap();
        assert!(
            refused.contains("no Kvorum data") && refused.contains(&format!("`{named}`")),
            "{refused}"
        );
        assert_eq!(fs::read_dir(theirs.path()).unwrap().count(), names.len());
    }
    let locked = directory(&[]);
    fs::write(locked.path().join("LOCK"), "4711\n").unwrap();
    assert!(matches!(DataDir::open(locked.path()), Err(DataDirError::Foreign(_))));
}

#[test]
fn a_directory_called_as_a_store_is_somebody_elses() {
    for name in ["sled", "lsm"] {
        let theirs = directory(&["LOCK"]);
        fs::create_dir(theirs.path().join(name)).unwrap();
        let refused = DataDir::open(theirs.path()).unwrap_err();
        assert!(matches!(&refused, DataDirError::Foreign(it) if it.ends_with(name)), "{refused}");
    }
}

#[test]
fn a_node_that_has_lost_its_identity_does_not_start_as_another() {
    let node = directory(&["LOCK", "clock.ceiling", "cluster.state"]);
    fs::create_dir(node.path().join("lsm")).unwrap();
    let refused = DataDir::open(node.path()).unwrap_err().to_string();
    assert!(
        refused.contains("identity.toml is missing") && refused.contains("restore it"),
        "{refused}"
    );
}

#[test]
fn the_root_of_a_new_volume_is_as_good_as_empty_and_so_is_what_a_crash_left() {
    for names in
        [&["lost+found", ".snapshot"][..], &["LOCK"], &["LOCK", "identity.toml.new", "lost+found"]]
    {
        DataDir::open(directory(names).path()).unwrap();
    }
}

#[test]
fn what_is_saved_is_found_again() {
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

#[cfg(unix)]
#[test]
fn nobody_else_may_read_what_holds_the_secret() {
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
    let place = tempfile::tempdir().unwrap();
    let top = place.path().canonicalize().unwrap();
    let mut synced = Vec::new();
    let record = |parent: &Path| {
        synced.push(parent.to_owned());
        Ok(())
    };
    create_and_sync(&top.join("a/b"), record).unwrap();
    assert_eq!(synced[..2], [top.join("a"), top.clone()]);
    assert!(create_and_sync(&top.join("c"), |_| Err(std::io::Error::other("bad disk"))).is_err());
}
