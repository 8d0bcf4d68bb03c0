//! The formats, and their detection from a file's name and first lines.

pub(crate) mod content;
mod name;

use std::fmt;

/// A format that can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// `key<TAB>value`, with backslash escapes.
    Tsv,
    /// JSON objects: one per line, or in an array.
    Jsonl,
    /// CSV as spreadsheets write it.
    Csv,
    /// CSV as cqlsh's `COPY TO` writes it, with backslash escapes.
    Cqlsh,
    /// The output of `etcdctl get -w json`, or the entries of its array `kvs`.
    Etcd,
    /// The output of `consul kv export`.
    Consul,
    /// A snapshot of Redis. It has no lines: see [`Reader::into_rdb`](crate::Reader::into_rdb).
    Rdb,
}

/// A format that can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutputFormat {
    /// Holds only the newest value of each key, without its expiry.
    Tsv,
    /// Holds siblings and expiry too.
    Jsonl,
}

impl From<OutputFormat> for Format {
    fn from(format: OutputFormat) -> Format {
        match format {
            OutputFormat::Tsv => Format::Tsv,
            OutputFormat::Jsonl => Format::Jsonl,
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Tsv => "tsv",
            Format::Jsonl => "jsonl",
            Format::Csv => "csv",
            Format::Cqlsh => "cqlsh",
            Format::Etcd => "etcd",
            Format::Consul => "consul",
            Format::Rdb => "rdb",
        })
    }
}

impl fmt::Display for OutputFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Format::from(*self).fmt(f)
    }
}
