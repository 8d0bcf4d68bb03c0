//! Writes records, one line for each.

use kvorum_textfile::{MARK, needs_mark};

use crate::{OutputFormat, Record, Value, jsonl, tsv};

/// The parts of a record that a format could not represent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// The expiry time was dropped.
    pub expiry: bool,
    /// All values but the newest were dropped.
    pub siblings: bool,
    /// Nothing was written, because the value is a collection: TSV holds none, and JSON Lines only
    /// those that [`Elements`](crate::Elements) can decode. TSV holds no part of a string either.
    pub record: bool,
    /// memcached's flags were dropped.
    pub flags: bool,
}

impl OutputFormat {
    /// Appends the record's line to `out`, or nothing if it has no values.
    pub fn write(self, record: &Record, out: &mut Vec<u8>) -> Loss {
        if !record.values.iter().all(Value::is_string) {
            let is_written = self == OutputFormat::Jsonl && jsonl::collection::write(record, out);
            return Loss { record: !is_written, ..Loss::default() };
        }
        match self {
            OutputFormat::Tsv if record.values.iter().any(|value| value.part.is_some()) => {
                Loss { record: true, ..Loss::default() }
            }
            OutputFormat::Tsv => tsv::write(record, out),
            OutputFormat::Jsonl => jsonl::write(record, out),
        }
    }
}

/// Appends a line with only a key, escaped as in TSV.
pub fn write_tsv_key(key: &[u8], out: &mut Vec<u8>) {
    tsv::escape(key, out);
    out.push(b'\n');
}

/// Prepends a byte-order mark to the first lines of a dump if a reader would otherwise mistake
/// their first bytes for an encoding or a compression format.
pub fn add_bom_if_ambiguous(first_lines: &mut Vec<u8>) {
    if needs_mark(first_lines) {
        first_lines.splice(0..0, MARK.iter().copied());
    }
}
