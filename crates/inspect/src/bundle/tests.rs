//! Tests of the archive and its file. `tests/processes` collects from real nodes.

use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;

use flate2::read::GzDecoder;

use super::*;

fn unpack(bundle: &Bundle) -> Vec<(String, String)> {
    let mut bytes = Vec::new();
    bundle.archive(&mut bytes).unwrap();
    let mut archive = tar::Archive::new(GzDecoder::new(bytes.as_slice()));
    let read = |entry: io::Result<tar::Entry<'_, _>>| {
        let (mut entry, mut content) = (entry.unwrap(), String::new());
        entry.read_to_string(&mut content).unwrap();
        (entry.path().unwrap().display().to_string(), content)
    };
    archive.entries().unwrap().map(read).collect()
}

#[test]
fn node_names_cannot_choose_paths_or_collide() {
    let long = "x".repeat(300);
    let mut bundle = Bundle::default();
    for name in ["db-1.eu", "../../etc", "..", "/", "", "-rf", "a\nb\u{1b}", "n1", "N1", &long] {
        bundle.add_node(name, NodeDiagnostics::default());
    }
    let files = unpack(&bundle);
    let directories: Vec<&str> = files
        .iter()
        .filter_map(|(path, _)| path.strip_prefix("kvorum-debug/nodes/"))
        .filter_map(|path| path.strip_suffix("/metrics.txt"))
        .collect();
    let expected =
        ["db-1.eu", "_._.._etc", "_.", "_", "_-2", "_rf", "a_b_", "n1", "N1-2", &long[..48]];
    assert_eq!(directories, expected);
}

#[test]
fn the_manifest_comes_first_and_names_what_is_missing() {
    let mut bundle = Bundle::default();
    bundle.add("status", &Ok(1));
    bundle.add("layout", &Err::<(), _>(Error::Config("no route".into())));
    let files = unpack(&bundle);
    assert_eq!(files[0].0, "kvorum-debug/manifest.json");
    assert_eq!(files[1..], [("kvorum-debug/status.json".to_owned(), "1\n".to_owned())]);
    let manifest: serde_json::Value = serde_json::from_str(&files[0].1).unwrap();
    assert_eq!(manifest["complete"], false);
    assert_eq!(manifest["files"], json!(["status.json"]));
    assert_eq!(
        manifest["missing"],
        json!([{"what": "layout", "node": null, "reason": "no route"}])
    );
}

#[test]
fn a_file_is_private_and_replaced_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("debug.tar.gz");
    let checked_earlier = Destination::new(&path).unwrap();
    fs::write(&path, "precious").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(matches!(Destination::new(&path), Err(WriteError::Exists)));
    assert!(matches!(Bundle::default().write(&checked_earlier), Err(WriteError::Exists)));

    let replacing = Destination::replacing(&path).unwrap();
    let fail_midway = |mut file: &fs::File| {
        file.write_all(b"half")?;
        Err(io::ErrorKind::StorageFull.into())
    };
    assert!(matches!(replacing.write(fail_midway), Err(WriteError::Io(_))));
    assert_eq!(fs::read(&path).unwrap(), b"precious");

    let bytes = Bundle::default().write(&replacing).unwrap();
    let written = fs::metadata(&path).unwrap();
    assert_eq!((written.len(), written.permissions().mode() & 0o777), (bytes, 0o600));
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "a temporary file is left");
}

#[test]
fn only_regular_files_in_existing_directories_are_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join("link");
    std::os::unix::fs::symlink(directory.path().join("elsewhere"), &link).unwrap();
    for path in [directory.path(), &link] {
        assert!(matches!(Destination::replacing(path), Err(WriteError::NotAFile)), "{path:?}");
    }
    let nested = Destination::new(directory.path().join("a/b"));
    assert!(matches!(nested, Err(WriteError::NoDirectory)));
}
