//! Errors that tell the user what is in the way, on the real file system.

use std::fs;

use kvorum_lsm::{Db, Error, Options, repair};

#[test]
fn a_second_open_says_which_process_has_the_database() {
    let temp = tempfile::tempdir().unwrap();
    let (dir, link) = (temp.path().join("db"), temp.path().join("link"));
    let db = Db::open(&dir, Options::default()).unwrap();
    std::os::unix::fs::symlink(&dir, &link).unwrap();
    let refused = [
        (&dir, Db::open(&dir, Options::default()).unwrap_err()),
        (&link, Db::open(&link, Options::default()).unwrap_err()),
        (&dir, repair(&dir, &Options::default()).unwrap_err()),
    ];
    // With `?`, the first handle is usually gone by the time the error is printed.
    drop(db);
    for (given, error) in refused {
        assert!(matches!(&error, Error::Locked { path } if path == given), "{error:?}");
        let expected = format!("{} is already in use in this process", given.display());
        assert!(error.to_string().starts_with(&expected), "{error}");
    }

    // To the engine, a lock that it did not take is another process's.
    let other = fs::File::open(dir.join("LOCK")).unwrap();
    other.try_lock().unwrap();
    for given in [dir.clone(), dir.join(".")] {
        let error = Db::open(&given, Options::default()).unwrap_err();
        assert!(matches!(&error, Error::Locked { path } if *path == given), "{error:?}");
        assert_eq!(error.to_string(), format!("{} is in use by another process", dir.display()));
    }
    drop(other);
    Db::open(&link, Options::default()).unwrap();
}

#[cfg(not(feature = "zstd"))]
#[test]
fn a_zstd_block_names_the_missing_feature_and_is_not_discarded() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path(), Options::default()).unwrap();
    db.put("key", "value").unwrap();
    db.flush().unwrap();
    drop(db);
    let mut files = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let table = files.find(|path| path.extension().is_some_and(|it| it == "table")).unwrap();

    // A block ends with its codec and a checksum, salted with the file number and the offset.
    let number: u64 = table.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    let checksum = |block: &[u8]| {
        crc32fast::hash(&[block, &number.to_le_bytes(), &[0; 8]].concat()).to_le_bytes()
    };
    let mut bytes = fs::read(&table).unwrap();
    let end = (1..).find(|&end| checksum(&bytes[..end]) == bytes[end..end + 4]).unwrap();
    const ZSTD: u8 = 2;
    bytes[end - 1] = ZSTD;
    let valid = checksum(&bytes[..end]);
    bytes[end..end + 4].copy_from_slice(&valid);
    fs::write(&table, &bytes).unwrap();

    let db = Db::open(dir.path(), Options::default()).unwrap();
    let mut errors = vec![db.get("key").unwrap_err(), db.first().unwrap_err()];
    errors.push(db.check_tables(|_| true).unwrap_err());
    drop(db);
    errors.push(Db::at(dir.path()).set_aside([table.clone()]).open().unwrap_err());
    errors.push(repair(dir.path(), &Options::default()).unwrap_err());
    for error in errors {
        assert!(matches!(&error, Error::MissingFeature { file, .. } if *file == table), "{error}");
        assert!(error.to_string().contains("the feature `zstd`"), "{error}");
        assert_eq!(error.damaged_table(), None);
    }
    assert_eq!(fs::read(&table).unwrap(), bytes);
}
