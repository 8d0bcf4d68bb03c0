//! The `.crate` files of the published crates, and their contents.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cargo::{self, Metadata};

/// The contents of files, by relative path.
pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Names the commit, and so differs even between equal packages.
const COMMIT_FILE: &str = ".cargo_vcs_info.json";

/// Packages the published crates of the workspace in `root`, without lock files and without
/// building them. Returns the files of each, by its name.
pub(crate) fn package(root: &Path, metadata: &Metadata) -> Result<BTreeMap<String, Files>> {
    let work = tempfile::tempdir()?;
    let mut command = cargo::command(root);
    command.args(["package", "--no-verify", "--allow-dirty", "--exclude-lockfile"]);
    command.args(metadata.published().map(|package| format!("--package={}", package.name)));
    cargo::output(command.arg("--target-dir").arg(work.path()))?;
    read(&work.path().join("package"), metadata)
}

/// The files of each published crate, from the archives in `directory`.
pub(crate) fn read(directory: &Path, metadata: &Metadata) -> Result<BTreeMap<String, Files>> {
    let mut packages = BTreeMap::new();
    for package in metadata.published() {
        let work = tempfile::tempdir()?;
        let stem = format!("{}-{}", package.name, package.version);
        let archive = directory.join(format!("{stem}.crate"));
        cargo::output(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(work.path()))?;
        let mut files = read_tree(&work.path().join(stem))?;
        files.remove(Path::new(COMMIT_FILE));
        packages.insert(package.name.clone(), files);
    }
    Ok(packages)
}

/// Unpacks each package into the folder of its name in `directory`, which then holds nothing else.
pub(crate) fn unpack(packages: &BTreeMap<String, Files>, directory: &Path) -> Result<()> {
    let files = packages.iter().flat_map(|(name, files)| {
        files.iter().map(move |(path, bytes)| (Path::new(name).join(path), bytes.clone()))
    });
    mirror(&files.collect(), directory)
}

/// Makes `directory` hold exactly these files.
///
/// Cargo finds changes by modification time, and all files of an archive have the same fixed one.
/// Writing only the files that differ makes Cargo rebuild what changed, and nothing else.
pub(crate) fn mirror(files: &Files, directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    let present = read_tree(directory)?;
    for path in present.keys().filter(|path| !files.contains_key(*path)) {
        fs::remove_file(directory.join(path))?;
    }
    for (path, bytes) in files.iter().filter(|(path, bytes)| present.get(*path) != Some(bytes)) {
        let path = directory.join(path);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(&path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

pub(crate) fn read_tree(directory: &Path) -> Result<Files> {
    let mut files = Files::new();
    let mut folders = vec![directory.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries =
            fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))?;
        for entry in entries {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                files.insert(path.strip_prefix(directory)?.to_owned(), fs::read(&path)?);
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
pub(crate) fn files(texts: &[(&str, &str)]) -> Files {
    texts.iter().map(|(path, text)| (path.into(), text.as_bytes().to_vec())).collect()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn a_mirror_touches_only_the_files_that_differ() {
        let directory = tempfile::tempdir().unwrap();
        let open = |path| fs::File::open(directory.path().join(path)).unwrap();
        let before = files(&[("src/same", "1"), ("src/changed", "1"), ("removed", "1")]);
        mirror(&before, directory.path()).unwrap();
        for path in ["src/same", "src/changed"] {
            open(path).set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }

        let after = files(&[("src/same", "1"), ("src/changed", "2"), ("new/file", "1")]);
        mirror(&after, directory.path()).unwrap();
        assert_eq!(read_tree(directory.path()).unwrap(), after);
        let modified = |path| open(path).metadata().unwrap().modified().unwrap();
        assert_eq!(modified("src/same"), SystemTime::UNIX_EPOCH);
        assert_ne!(modified("src/changed"), SystemTime::UNIX_EPOCH);
    }
}
