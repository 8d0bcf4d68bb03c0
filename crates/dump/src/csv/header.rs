//! Determines the key and value columns: from the header's names, from the options, or by position
//! if there are two columns and no header. Otherwise it returns an error with advice.

use std::collections::HashSet;

use ::csv::ByteRecord;

use crate::limits::MAX_HEADER;

/// The column names given in the options.
#[derive(Debug, Clone, Default)]
pub(crate) struct Columns {
    pub(crate) key: Option<String>,
    pub(crate) value: Option<String>,
}

/// The column mapping of a file.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) width: usize,
    pub(super) key: usize,
    pub(super) layout: Layout,
    /// Whether a space follows each separator, as in hand-written files.
    pub(super) is_spaced: bool,
    /// Whether the file has a header row.
    is_written: bool,
    /// Columns that are not imported.
    unused: Vec<String>,
}

#[derive(Debug)]
pub(super) enum Layout {
    /// One value column, and optionally an expiry column.
    Value { value: usize, end: Option<usize> },
    /// These columns, as one JSON object.
    Object(Vec<(usize, String)>),
}

type Rows = [(u64, ByteRecord)];

impl Header {
    /// Searches the first rows for the header. Also returns the number of rows before the first
    /// record.
    pub(super) fn find(first: &Rows, columns: &Columns) -> Result<(Header, usize), String> {
        let key = columns.key.as_deref().unwrap_or("key");
        let is_title =
            |(_, row): &(u64, ByteRecord)| row.iter().filter(|cell| !cell.is_empty()).count() < 2;
        let titles = first.iter().take_while(|row| is_title(row)).count();
        for (above, (_, row)) in first.iter().enumerate().take(titles + 1) {
            let names = names(row);
            if let Some(key) = position(&names, key) {
                let is_spaced =
                    row.len() > 1 && row.iter().skip(1).all(|cell| cell.starts_with(b" "));
                return Ok((
                    Header { is_spaced, ..Header::written(&names, key, columns)? },
                    above + 1,
                ));
            }
        }
        let Some((line, row)) = first.get(titles).or(first.first()) else {
            // An empty file is valid.
            return Ok((Header::pairs(), 0));
        };
        let there = names(row).join(", ");
        // A spreadsheet may add empty columns.
        let is_pair = |(_, row): &(u64, ByteRecord)| row.iter().skip(2).all(<[u8]>::is_empty);
        let has_pairs = first[0].1.len() == 2
            || (first[0].1.len() > 2 && titles == 0 && first.iter().all(is_pair));
        match &columns.key {
            Some(key) => Err(format!("no column is called `{key}`; line {line} has: {there}")),
            None if columns.value.is_none() && has_pairs => Ok((Header::pairs(), 0)),
            None => Err(format!(
                "cannot determine the key column; pick one from line {line} with --key: {there}"
            )),
        }
    }

    /// Two columns without a header.
    fn pairs() -> Header {
        let layout = Layout::Value { value: 1, end: None };
        Header { width: 2, key: 0, layout, is_spaced: false, is_written: false, unused: Vec::new() }
    }

    fn written(names: &[String], key: usize, columns: &Columns) -> Result<Header, String> {
        if names.iter().map(String::len).sum::<usize>() > MAX_HEADER {
            return Err(format!("the header is longer than {} MiB", MAX_HEADER >> 20));
        }
        let width = names.len();
        let others: Vec<(usize, String)> = names
            .iter()
            .cloned()
            .enumerate()
            .filter(|(column, name)| *column != key && !name.is_empty())
            .collect();
        let (end, value) = (position(names, "expires_at"), position(names, "value"));
        let value = match &columns.value {
            Some(name) => Some(position(names, name).ok_or_else(|| {
                format!("no column is called `{name}`; the header has: {}", names.join(", "))
            })?),
            None => value.filter(|_| columns.key.is_none()),
        };
        let mut unused = Vec::new();
        let layout = match value {
            Some(value) => {
                let end = end.filter(|end| *end != value && *end != key);
                let is_unused =
                    |(column, _): &&(usize, String)| *column != value && Some(*column) != end;
                unused = others.iter().filter(is_unused).map(|(_, name)| name.clone()).collect();
                // A user who names the value column has chosen to leave out the others.
                if columns.value.is_none() && !unused.is_empty() {
                    return Err(format!(
                        "these columns would be lost: {}; pass --value value to leave them out, \
                         or --key key to store all columns as JSON",
                        unused.join(", ")
                    ));
                }
                Layout::Value { value, end }
            }
            None => {
                let mut seen = HashSet::new();
                if let Some((_, name)) = others.iter().find(|(_, name)| !seen.insert(name)) {
                    return Err(format!(
                        "two columns are called `{name}`; select the value column with --value"
                    ));
                }
                if others.is_empty() {
                    return Err(format!(
                        "the only column is the key `{}`; does the file use another separator?",
                        names[key]
                    ));
                }
                Layout::Object(others)
            }
        };
        Ok(Header { width, key, layout, is_spaced: false, is_written: true, unused })
    }

    /// Returns a note on how the columns were interpreted, if the user should know.
    pub(super) fn note(&self, first: &Rows, above: usize) -> Option<String> {
        let (_, row) = first.first()?;
        if !self.is_written {
            let name = String::from_utf8_lossy(&row[0]).into_owned();
            let message = format!(
                "no column is called key, so each row is a key and its value; if this is a header, \
                 use --key '{name}'"
            );
            return Some(message);
        }
        let mut notes = Vec::new();
        if above > 1 {
            let line = first[above - 1].0;
            notes.push(format!("the lines above the header in line {line} are skipped"));
        }
        if !self.unused.is_empty() {
            notes.push(format!("these columns are not imported: {}", self.unused.join(", ")));
        }
        (!notes.is_empty()).then(|| notes.join("; "))
    }
}

fn names(row: &ByteRecord) -> Vec<String> {
    row.iter().map(|cell| String::from_utf8_lossy(cell).trim().to_owned()).collect()
}

/// Finds a column by its exact name, or else ignoring case and treating spaces and hyphens as
/// underscores.
fn position(names: &[String], name: &str) -> Option<usize> {
    let plain = |name: &str| name.to_lowercase().replace([' ', '-'], "_");
    let alike = || names.iter().position(|one| plain(one) == plain(name));
    names.iter().position(|one| one == name).or_else(alike)
}
