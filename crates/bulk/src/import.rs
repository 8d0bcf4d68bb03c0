//! The interface of an import: its options, events and result.

mod builder;
pub(crate) mod compare;
mod input;
mod pipeline;
pub(crate) mod rdb;
pub(crate) mod redis;
mod repeats;
mod sorter;
mod store;
mod unordered;
mod writes;

use std::time::Duration;

use kvorum_client::{Bytes, Level};

use crate::Totals;
pub use pipeline::import;

/// How records are written.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ImportOptions {
    /// The consistency level of the writes; by default that of the keyspace.
    pub level: Option<Level>,
    /// The TTL of values whose expiry the dump does not specify.
    pub ttl: Ttl,
    /// Stores what the keyspace can hold of a key, such as its newest siblings. By default a key
    /// that would lose something is skipped and reported.
    pub accept_loss: bool,
    /// Only keys with this prefix are imported.
    pub prefix: Bytes,
    /// Leaves the keys that exist as they are. In a `strong` keyspace, the test and the write are
    /// atomic. In any other, a write between them is overwritten, or becomes a sibling.
    pub only_missing: bool,
}

/// The TTL of values whose expiry a dump does not specify.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ttl {
    /// The keyspace's TTL, or none if the dump [has expiries](kvorum_dump::Reader::has_expiries).
    #[default]
    Auto,
    /// The values expire this long after they are written.
    After(Duration),
    /// The values never expire.
    Never,
}

/// Progress and diagnostics of a running import.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum ImportEvent<'a> {
    /// This many bytes of the input have been read.
    Read(u64),
    /// Another record was stored.
    Stored(Totals),
    /// The reader warns that it may have misinterpreted the input.
    Note {
        /// The line number.
        line: u64,
        /// The warning.
        note: &'a str,
    },
    /// A line was skipped because it is malformed or the cluster rejects it as invalid.
    BadLine {
        /// The line number.
        line: u64,
        /// The problem.
        reason: &'a str,
    },
    /// A record was stored whose key an earlier record of the input had. Beyond a million keys,
    /// only some of these are noticed.
    Repeated {
        /// The line number.
        line: u64,
        /// The record's key.
        key: &'a [u8],
    },
    /// A record was skipped because all its values have expired.
    Expired {
        /// The line number.
        line: u64,
        /// The record's key.
        key: &'a [u8],
    },
}

/// The result of an import that reached the end of its input.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportSummary {
    /// The stored records.
    pub totals: Totals,
    /// The number of bad lines.
    pub bad_lines: u64,
    /// With [`ImportOptions::only_missing`], the number of records whose keys existed.
    pub existing: u64,
    /// The number of records that had expired.
    pub expired: u64,
    /// The number of stored records whose key an earlier one had. They replace its values, or in a
    /// causal keyspace become its siblings.
    pub repeated: u64,
    /// Whether `repeated` is an estimate, because the input has more than a million keys.
    pub is_repeated_estimate: bool,
    /// The number of values to which [`ImportOptions::ttl`] applied.
    pub unspecified_expiries: u64,
}

/// Why an import ended early. All lines before `resume_line` have been processed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// A record could not be stored within the client's timeout.
    #[error("cannot store a record; resume from line {resume_line}")]
    Write {
        /// The line to resume from.
        resume_line: u64,
        /// The record's key.
        key: Bytes,
        /// The last failure.
        source: Box<kvorum_client::Error>,
    },
    /// The input could not be read further.
    #[error("cannot read the input from line {resume_line}")]
    Read {
        /// The line to resume from, unless the input is corrupt.
        resume_line: u64,
        /// The reader's error.
        source: kvorum_dump::Error,
    },
    /// A stop was requested.
    #[error("stopped; resume from line {resume_line}")]
    Stopped {
        /// The line to resume from.
        resume_line: u64,
    },
}
