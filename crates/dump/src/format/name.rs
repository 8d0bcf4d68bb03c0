//! Derives a file's format from its extension, ignoring case.

use std::path::Path;

use super::{Format, OutputFormat};
use crate::Error;

/// Extensions of compressed files.
const COMPRESSED: [&str; 4] = ["gz", "gzip", "zst", "zstd"];

/// Extensions of formats that an [`OutputFormat`] cannot write.
const UNWRITABLE: [&str; 17] = [
    "bz2", "csv", "db", "gz", "gzip", "json", "ods", "parquet", "rdb", "sql", "sqlite", "xls",
    "xlsx", "xz", "zip", "zst", "zstd",
];

impl Format {
    /// Returns the format that the extension implies, if any.
    pub(crate) fn of(file: &Path) -> Option<Format> {
        match format_extension(file)?.as_str() {
            "jsonl" | "ndjson" | "json" => Some(Format::Jsonl),
            "csv" => Some(Format::Csv),
            "tsv" => Some(Format::Tsv),
            "rdb" => Some(Format::Rdb),
            _ => None,
        }
    }
}

impl OutputFormat {
    /// Returns the requested format, or else TSV for `.tsv`, and otherwise JSON Lines, which loses
    /// nothing.
    ///
    /// # Errors
    /// [`Error::UnsupportedExtension`] if the extension implies compression or, unless a format is
    /// requested, a format that cannot be written.
    pub fn choose(asked: Option<OutputFormat>, file: Option<&Path>) -> Result<OutputFormat, Error> {
        let last = file.and_then(last_extension).unwrap_or_default();
        let is_compressed = COMPRESSED.contains(&&*last);
        if is_compressed || (asked.is_none() && UNWRITABLE.contains(&&*last)) {
            return Err(Error::UnsupportedExtension(last));
        }
        let named = if last == "tsv" { OutputFormat::Tsv } else { OutputFormat::Jsonl };
        Ok(asked.unwrap_or(named))
    }
}

/// Returns the extension, ignoring a compression suffix.
fn format_extension(file: &Path) -> Option<String> {
    let last = last_extension(file)?;
    if COMPRESSED.contains(&&*last) {
        last_extension(Path::new(file.file_stem()?))
    } else {
        Some(last)
    }
}

fn last_extension(file: &Path) -> Option<String> {
    Some(file.extension()?.to_str()?.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_extensions_select_a_format() {
        for (name, format) in [
            ("a.jsonl", Format::Jsonl),
            ("A.JSONL", Format::Jsonl),
            ("a.ndjson", Format::Jsonl),
            ("a.Json", Format::Jsonl),
            ("a.jsonl.gz", Format::Jsonl),
            ("a.CSV", Format::Csv),
            ("a.csv.zst", Format::Csv),
            ("a.tsv", Format::Tsv),
            ("a.tsv.GZ", Format::Tsv),
        ] {
            assert_eq!(Format::of(Path::new(name)), Some(format), "{name}");
        }
        for name in ["a.txt", "a.gz", "csv", "-"] {
            assert_eq!(Format::of(Path::new(name)), None, "{name}");
        }
    }

    #[test]
    fn an_export_rejects_unsupported_extensions() {
        let of = |asked, name| {
            OutputFormat::choose(asked, Some(Path::new(name))).map_err(|it| it.to_string())
        };
        for (name, dump) in [
            ("a.tsv", OutputFormat::Tsv),
            ("A.NDJSON", OutputFormat::Jsonl),
            ("a", OutputFormat::Jsonl),
            ("a.2026", OutputFormat::Jsonl),
        ] {
            assert_eq!(of(None, name), Ok(dump), "{name}");
        }
        assert_eq!(OutputFormat::choose(None, None).unwrap(), OutputFormat::Jsonl);
        for name in ["a.csv", "a.rdb", "a.XLSX", "a.json", "a.jsonl.gz"] {
            assert!(of(None, name).is_err(), "{name}");
        }
        assert_eq!(of(Some(OutputFormat::Jsonl), "a.json"), Ok(OutputFormat::Jsonl));
        assert_eq!(
            of(Some(OutputFormat::Jsonl), "a.jsonl.gz"),
            Err(Error::UnsupportedExtension("gz".into()).to_string())
        );
    }
}
