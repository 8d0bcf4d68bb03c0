//! What opening does to a directory on a real disk.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Db, Error, Options, Runner};

use crate::support::{image_after_kill, tiny};

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

#[test]
fn files_with_names_like_those_of_a_database_are_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| fs::write(dir.path().join(name), bytes).unwrap();
    write("20270103.log", b"a line that the application wrote\n");
    write("000001.log", b"another\n");
    write("000002.log.new", b"");
    let mut theirs = files(dir.path());
    Db::open(dir.path(), tiny()).unwrap().put("key", "value").unwrap();
    for name in ["20270104.log", "20270104.table"] {
        write(name, b"");
        theirs.insert(dir.path().join(name), Vec::new());
    }
    let db = Db::open(dir.path(), tiny()).unwrap();
    db.compact().unwrap();
    drop(db);
    kvorum_lsm::repair(dir.path(), &tiny()).unwrap();
    assert!(Db::open(dir.path(), tiny()).unwrap().contains_key("key").unwrap());
    let now = files(dir.path());
    assert!(theirs.iter().all(|(path, bytes)| now.get(path) == Some(bytes)), "{:?}", now.keys());
}

#[test]
fn no_database_is_created_beside_a_file_that_it_could_take_for_its_own() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("000001.log"), b"").unwrap();
    let before = files(dir.path());
    assert!(matches!(Db::open(dir.path(), tiny()), Err(Error::ForeignFile { .. })));
    assert_eq!(files(dir.path()), before);
}

#[test]
fn a_new_database_creates_its_parents_and_takes_little_space() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("a/b/db");
    for _ in 0..2 {
        let _db = Db::open(&dir, Options::default()).unwrap();
        let entries = fs::read_dir(&dir).unwrap();
        let blocks: u64 = entries.map(|entry| entry.unwrap().metadata().unwrap().blocks()).sum();
        assert!(blocks * 512 < 1 << 20, "{blocks} blocks");
    }
}

#[test]
fn a_relative_path_is_resolved_once() {
    let dir = tempfile::tempdir().unwrap();
    let current = std::env::current_dir().unwrap();
    let to_root: PathBuf = current.components().skip(1).map(|_| "..").collect();
    let db = Db::open(to_root.join(dir.path().strip_prefix("/").unwrap()), tiny()).unwrap();
    assert!(format!("{db:?}").contains(current.to_str().unwrap()), "{db:?}");
}

#[test]
fn readers_share_a_database_and_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let read_only = || Db::at(dir.path()).options(tiny()).read_only().open();
    assert!(matches!(read_only(), Err(Error::Io { .. })));
    let db = Db::open(dir.path(), tiny()).unwrap();
    db.put("flushed", "1").unwrap();
    db.flush().unwrap();
    db.put("logged", "2").unwrap();
    assert!(matches!(read_only(), Err(Error::Locked { .. })));
    drop(db);

    let before = files(dir.path());
    let readers = [read_only().unwrap(), read_only().unwrap()];
    for reader in &readers {
        assert_eq!(reader.iter().map(Result::unwrap).count(), 2);
        assert!(matches!(reader.put("key", "value"), Err(Error::Invalid(_))));
        assert!(matches!(reader.compact(), Err(Error::Invalid(_))));
    }
    assert!(matches!(Db::open(dir.path(), tiny()), Err(Error::Locked { .. })));
    drop(readers);
    assert!(files(dir.path()) == before);
}

#[test]
fn a_reader_recovers_from_a_crash_in_memory() {
    let disk = SimDisk::new(1);
    let db = Db::open_on(disk.clone(), "db", tiny(), Runner::Manual).unwrap();
    db.put("key", [7; 100]).unwrap();
    let image = image_after_kill(&disk, &[Path::new("db")]);
    let used = image.used();
    let options = tiny().min_separated_bytes(Some(64));
    let reader = Db::at("db").disk(image.clone()).options(options).read_only().open().unwrap();
    assert_eq!(reader.get("key").unwrap().unwrap(), [7; 100]);
    assert_eq!((reader.metrics().value_tables.tables, image.used()), (1, used));
}
