//! Limits the number of Rust files in one folder, so that the tree shows the structure.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

const MAX_FILES: usize = 20;

/// The folders in `root` that hold too many files. Skips build output and hidden folders.
pub(super) fn violations(root: &Path) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    let mut pending = vec![root.to_owned()];
    while let Some(folder) = pending.pop() {
        let entries =
            fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))?;
        let mut files = 0;
        for entry in entries {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if !entry.file_type()?.is_dir() {
                files += usize::from(name.ends_with(".rs"));
            } else if name != "target" && !name.starts_with('.') {
                pending.push(entry.path());
            }
        }
        if files > MAX_FILES {
            violations.push(format!(
                "{} has {files} Rust files, more than {MAX_FILES}: group them by subject",
                folder.strip_prefix(root)?.display()
            ));
        }
    }
    violations.sort();
    Ok(violations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowded_source_folder_is_found() {
        let root = tempfile::tempdir().unwrap();
        for (folder, files, extension) in [
            ("a/src", 20, "rs"),
            ("a/src/crowded", 21, "rs"),
            ("a/target/generated", 21, "rs"),
            ("docs", 21, "md"),
        ] {
            let folder = root.path().join(folder);
            fs::create_dir_all(&folder).unwrap();
            for number in 0..files {
                fs::write(folder.join(format!("{number}.{extension}")), "").unwrap();
            }
        }
        assert_eq!(
            violations(root.path()).unwrap(),
            ["a/src/crowded has 21 Rust files, more than 20: group them by subject"]
        );
    }
}
