//! Builds and parses the names of database files.
//!
//! ```text
//! CURRENT            names the current manifest
//! MANIFEST-000007    lists the live tables and WAL segments
//! 000012.log         a segment of the write-ahead log
//! 000013.table       an SSTable of the tree, or a value table
//! SYNCED             how far the WAL and the manifest were synced
//! PROFILES           estimates of the garbage in tables; disposable, so recovery ignores it
//! LOCK               excludes other processes
//! damaged/           quarantined corrupt files
//! CURRENT.new        temporary; discarded after a crash
//! ```
//!
//! WAL segments, tables and manifests share one counter, and numbers are never reused.

use std::path::{Path, PathBuf};

/// The type of a database file, as determined by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileName {
    Current,
    Lock,
    Watermark,
    Manifest(u64),
    Log(u64),
    Table(u64),
    /// A temporary file left by an interrupted write.
    Unfinished,
}

impl FileName {
    /// Returns `None` if the name is not that of a database file.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        if name == "CURRENT" {
            return Some(Self::Current);
        }
        if name == "LOCK" {
            return Some(Self::Lock);
        }
        if name == "SYNCED" {
            return Some(Self::Watermark);
        }
        if name == "CURRENT.new" {
            return Some(Self::Unfinished);
        }
        if let Some(number) = name.strip_prefix("MANIFEST-") {
            return parse_number(number).map(Self::Manifest);
        }
        let (number, kind) = name.split_once('.')?;
        match kind {
            "log" => parse_number(number).map(Self::Log),
            "table" => parse_number(number).map(Self::Table),
            _ => None,
        }
    }

    /// Returns the number of a WAL segment, table or manifest.
    pub(crate) fn number(self) -> Option<u64> {
        match self {
            Self::Manifest(number) | Self::Log(number) | Self::Table(number) => Some(number),
            Self::Current | Self::Lock | Self::Watermark | Self::Unfinished => None,
        }
    }
}

/// An upper bound on file numbers that counting from 1 never reaches. Files with such numbers are
/// not ours.
pub(crate) const FILE_NUMBER_LIMIT: u64 = 1 << 62;

/// Accepts only the canonical form of a number: digits, zero-padded to six.
fn parse_number(digits: &str) -> Option<u64> {
    let plain = digits.len() >= 6 && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = plain.then(|| digits.parse().ok())??;
    (format!("{number:06}") == digits && number < FILE_NUMBER_LIMIT).then_some(number)
}

pub(crate) fn current(dir: &Path) -> PathBuf {
    dir.join("CURRENT")
}

pub(crate) fn current_new(dir: &Path) -> PathBuf {
    dir.join("CURRENT.new")
}

pub(crate) fn lock(dir: &Path) -> PathBuf {
    dir.join("LOCK")
}

pub(crate) fn watermark(dir: &Path) -> PathBuf {
    dir.join("SYNCED")
}

pub(crate) fn profiles(dir: &Path) -> PathBuf {
    dir.join("PROFILES")
}

pub(crate) fn manifest(dir: &Path, number: u64) -> PathBuf {
    dir.join(manifest_name(number))
}

pub(crate) fn manifest_name(number: u64) -> String {
    format!("MANIFEST-{number:06}")
}

pub(crate) fn log(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:06}.log"))
}

pub(crate) fn table(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:06}.table"))
}

/// Returns the quarantine directory.
pub(crate) fn quarantine_dir(dir: &Path) -> PathBuf {
    dir.join("damaged")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_round_trip() {
        let dir = Path::new("");
        for number in [1, 999_999, 1_000_000, FILE_NUMBER_LIMIT - 1] {
            let name = |path: PathBuf| FileName::parse(path.to_str().unwrap());
            assert_eq!(name(log(dir, number)), Some(FileName::Log(number)));
            assert_eq!(name(table(dir, number)), Some(FileName::Table(number)));
            assert_eq!(name(manifest(dir, number)), Some(FileName::Manifest(number)));
        }
        assert_eq!(FileName::parse("CURRENT.new"), Some(FileName::Unfinished));
        for strange in [
            "",
            "1.log",
            "0000001.log",
            "+00001.log",
            "000001.sst",
            "MANIFEST-",
            "notes.new",
            "000001.log.new",
            "000001.log.new.txt",
            "18446744073709551615.log",
        ] {
            assert_eq!(FileName::parse(strange), None, "{strange}");
        }
    }
}
