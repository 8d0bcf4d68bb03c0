use std::os::unix::fs::PermissionsExt;

use super::*;

fn directory(path: impl Into<PathBuf>) -> Storage {
    Storage::open(&Location::directory(path), &StorageOptions::default()).unwrap()
}

#[tokio::test]
async fn a_directory_and_memory_store_objects_alike() {
    let root = tempfile::tempdir().unwrap();
    for storage in [directory(root.path()), Storage::in_memory()] {
        for (name, data) in [("f/b", "old"), ("f/b", "0123456789"), ("f/a", ""), ("f/g/c", "c")] {
            storage.put(name, data.into()).await.unwrap();
        }
        let listed = storage.list("f").await.unwrap();
        let sizes: Vec<_> = listed.iter().map(|object| (&*object.name, object.size)).collect();
        assert_eq!(sizes, [("a", 0), ("b", 10)]);
        assert!(listed[0].modified_ms.abs_diff(unix_ms(std::time::SystemTime::now())) < 3_600_000);
        assert_eq!(storage.list("missing").await.unwrap(), []);
        assert_eq!(storage.get("f/b").await.unwrap(), "0123456789");
        for (range, part) in [(2..5, "234"), (8..u64::MAX, "89"), (20..30, "")] {
            assert_eq!(storage.get_range("f/b", range).await.unwrap(), part);
        }
        assert!(storage.exists("f/b").await.unwrap());
        storage.delete("f/b").await.unwrap();
        storage.delete("f/b").await.unwrap();
        assert!(!storage.exists("f/b").await.unwrap());
        assert!(storage.get("f/b").await.unwrap_err().is_not_found());
        assert!(storage.get_range("f/b", 0..1).await.unwrap_err().is_not_found());
    }
}

#[tokio::test]
async fn only_a_write_creates_the_directory_and_keeps_it_private() {
    let root = tempfile::tempdir().unwrap();
    let storage = directory(root.path().join("a/b"));
    assert_eq!(storage.list("f").await.unwrap(), []);
    storage.delete("f/x").await.unwrap();
    assert_eq!(storage.clear_temporary(Duration::ZERO).await.unwrap(), 0);
    let error = storage.require_existing().await.unwrap_err();
    assert_eq!(error.kind(), StorageErrorKind::Usage, "{error}");
    assert!(!root.path().join("a").exists());

    storage.put("f/x", "x".into()).await.unwrap();
    storage.require_existing().await.unwrap();
    let mode = |path| root.path().join(path).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(["a", "a/b", "a/b/f", "a/b/f/x"].map(mode), [0o700, 0o700, 0o700, 0o600]);
    let file = Location::directory(root.path().join("a/b/f/x"));
    let error = Storage::open(&file, &StorageOptions::default()).unwrap_err();
    assert_eq!(error.kind(), StorageErrorKind::Usage, "{error}");
}

#[tokio::test]
async fn temporary_files_are_hidden_and_cleared_when_old() {
    let root = tempfile::tempdir().unwrap();
    let storage = directory(root.path());
    storage.put("f/g/x", "x".into()).await.unwrap();
    storage.put("f/y", "y".into()).await.unwrap();
    // Fails at the rename, after the temporary file is written.
    storage.put("f/g", "failed".into()).await.unwrap_err();
    std::fs::write(root.path().join("f/.kvorum-tmp-killed"), "123").unwrap();
    assert_eq!(storage.list("f").await.unwrap().len(), 1);
    assert_eq!(storage.clear_temporary(Duration::from_secs(3600)).await.unwrap(), 0);
    assert_eq!(storage.clear_temporary(Duration::ZERO).await.unwrap(), 3);
    assert_eq!(root.path().join("f").read_dir().unwrap().count(), 2);
}

#[tokio::test]
async fn a_name_cannot_lead_out_of_the_location() {
    let root = tempfile::tempdir().unwrap();
    let outside = root.path().join("outside");
    let storage = directory(root.path().join("inside"));
    storage.put("x", "x".into()).await.unwrap();
    for name in ["../outside", outside.to_str().unwrap()] {
        storage.put(name, "x".into()).await.unwrap_err();
    }
    assert!(!outside.exists());
}

#[tokio::test]
async fn an_oversized_file_is_not_read() {
    let root = tempfile::tempdir().unwrap();
    let file = std::fs::File::create(root.path().join("x")).unwrap();
    file.set_len(MAX_OBJECT_BYTES as u64 + 1).unwrap();
    let storage = directory(root.path());
    assert!(storage.get("x").await.is_err_and(|error| error.is_too_large()));
    assert_eq!(storage.get_range("x", 0..1).await.unwrap(), "\0");
}
