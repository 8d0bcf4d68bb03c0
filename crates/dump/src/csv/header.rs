//! Determines the key and value columns: from the header's names, from the options, or by position
//! if there are two columns and no header. Otherwise it returns an error with advice.

use std::collections::HashSet;

use super::key::Key;
use super::rows::{HEADER_WITHIN, Row, imported_rows};
use crate::ReadOptions;
use crate::limits::MAX_HEADER;

/// The column mapping of a file.
#[derive(Debug)]
pub(super) struct Header {
    /// One name for each column.
    pub(super) names: Vec<String>,
    pub(super) key: Key,
    pub(super) layout: Layout,
    /// The line of the header, if the file has one.
    pub(super) line: Option<u64>,
    /// How the file was interpreted, where the user should know.
    pub(super) notes: Vec<String>,
}

#[derive(Debug)]
pub(super) enum Layout {
    /// One value column, and optionally an expiry column.
    Value { value: usize, end: Option<usize> },
    /// These columns, as one JSON object.
    Object(Vec<(usize, String)>),
}

/// Returns the index of the header among the first rows.
pub(super) fn locate(first: &[Row], options: &ReadOptions) -> Option<usize> {
    // A resumed import must find the same header, so skipped rows are searched too.
    let skipped = first.iter().take_while(|row| row.line <= options.from_line).count();
    let first = &first[..first.len().min(skipped.max(HEADER_WITHIN))];
    let has = |row: &Row, wanted: &str| row.filled() > 1 && Key::new(wanted, &names(row)).is_ok();
    if let Some(given) = &options.column_names {
        return first.iter().position(|row| are_alike(&names(row)[..row.width()], given));
    }
    if let Some(key) = &options.key_column {
        return first.iter().position(|row| has(row, key));
    }
    let value = options.value_column.as_deref().unwrap_or("value");
    if let Some(index) = first.iter().position(|row| has(row, "key") && has(row, value)) {
        return Some(index);
    }
    // The word alone may be a key in a table without a header, so it counts only below titles.
    let index = first.iter().position(|row| has(row, "key"))?;
    first[..index].iter().all(|row| row.filled() < first[index].filled()).then_some(index)
}

impl Header {
    /// Maps the columns of a file with these first rows. Also returns the number of rows before the
    /// first record.
    pub(super) fn find(first: &[Row], options: &ReadOptions) -> Result<(Header, usize), String> {
        if let Some(index) = locate(first, options) {
            return Ok((Header::written(&first[..index], &first[index], options)?, index + 1));
        }
        let rows = imported_rows(first, options.from_line);
        let header = match &options.column_names {
            Some(names) => Header::given(names, rows, options)?,
            None => Header::of_pairs(rows, options)?,
        };
        Ok((header, 0))
    }

    /// The file has a header, below `titles`.
    fn written(titles: &[Row], row: &Row, options: &ReadOptions) -> Result<Header, String> {
        let line = row.line;
        if row.cells.as_slice().len() > MAX_HEADER {
            return Err(format!("the header is longer than {} MiB", MAX_HEADER >> 20));
        }
        let titles: Vec<_> = titles.iter().filter(|row| row.line >= options.from_line).collect();
        // Sorting a file moves its header below some entries, which must not be dropped.
        if let Some(title) = titles.iter().find(|title| title.filled() == row.filled()) {
            return Err(format!(
                "the header is in line {line}, and line {} above it may be a title or an entry; \
                 skip a title with --from-line {line}",
                title.line
            ));
        }
        let mut names = names(row);
        let is_unconfirmed = options.key_column.is_none()
            && options.value_column.is_none()
            && options.column_names.is_none()
            && position(&names, "value").is_none();
        // In a table of keys and values, one of the keys may be `key`.
        if is_unconfirmed && row.width() == 2 {
            return Err(format!(
                "line {line} may be a header or an entry; for a header, pass --value '{}', and \
                 otherwise --columns key,value",
                names[usize::from(position(&names, "key") == Some(0))]
            ));
        }
        // A user who names the value column has chosen to leave out the others.
        if options.value_column.is_none() {
            names.truncate(row.width());
        }
        let mut header = Header::named(names, options)?;
        header.line = Some(line);
        if !titles.is_empty() {
            header
                .notes
                .insert(0, format!("the lines above the header in line {line} are skipped"));
        }
        if let Some(unnamed) = header.names[..row.width()].iter().position(String::is_empty) {
            header.notes.push(format!("column {} has no name, and is not imported", unnamed + 1));
        }
        Ok(header)
    }

    /// The file has no header, and the options name its columns.
    fn given(names: &[String], rows: &[Row], options: &ReadOptions) -> Result<Header, String> {
        let names = names.iter().map(|name| name.trim().to_owned()).collect();
        let mut header = Header::named(names, options)?;
        let Some(row) = rows.first() else { return Ok(header) };
        if !row.fits(header.names.len()) {
            return Err(format!(
                "--columns has {} names, but line {} has {} cells; correct the names or \
                 --separator, or skip a title with --from-line {}",
                header.names.len(),
                row.line,
                row.cells.len(),
                row.line + 1
            ));
        }
        if starts_with_title(rows) {
            let line = row.line;
            header.notes.push(format!("line {line} is stored; if it is a title, delete its key"));
        }
        Ok(header)
    }

    /// Nothing names the columns, so there must be two: the key and the value.
    fn of_pairs(rows: &[Row], options: &ReadOptions) -> Result<Header, String> {
        let mut header = Header {
            names: vec!["key".into(), "value".into()],
            key: Key::column(0),
            layout: Layout::Value { value: 1, end: None },
            line: None,
            notes: Vec::new(),
        };
        // An empty file is valid.
        let Some(top) = rows.first() else { return Ok(header) };
        let widest = rows.iter().map(Row::width).max();
        let row = rows.iter().find(|row| Some(row.width()) == widest).unwrap_or(top);
        let (line, names) = (row.line, names(row));
        let there = names[..row.width()].join(", ");
        if let Some(key) = &options.key_column
            && let Err(error) = Key::new(key, &names)
        {
            return Err(format!(
                "{error}; line {line} has: {there}. Without a header, name the columns with \
                 --columns"
            ));
        }
        if rows.iter().all(|row| row.cells.len() == 1) {
            return Err(format!(
                "line {line} has only one column; name the separator with --separator"
            ));
        }
        // A few rows with more cells are bad lines, but most of them make a wider table.
        let wide = rows.iter().filter(|row| row.width() > 2).count();
        let names_a_column = options.key_column.is_some() || options.value_column.is_some();
        if names_a_column || top.width() > 2 || 2 * wide >= rows.len() {
            return Err(format!(
                "cannot determine the key column; pick one from line {line} with --key: {there}. \
                 Without a header, name the columns with --columns"
            ));
        }
        if starts_with_title(rows) {
            return Err(format!(
                "line {} may be a title or an entry; skip a title with --from-line {}, or store \
                 the line with --columns key,value",
                top.line,
                top.line + 1
            ));
        }
        // An import that resumes further down must not stumble over an ordinary entry.
        let is_at_start = (options.from_line..=HEADER_WITHIN as u64).contains(&top.line);
        if is_at_start && top.cells.iter().take(2).all(may_be_name) {
            let names = self::names(top);
            return Err(format!(
                "line {} may be a header or an entry; for a header, pass --key '{}' --value '{}', \
                 and otherwise --columns key,value",
                top.line, names[0], names[1]
            ));
        }
        if top.line >= options.from_line {
            header.notes.push(format!(
                "no column is called key, so each row is a key and its value; if this is a header, \
                 use --key '{}'",
                String::from_utf8_lossy(&top.cells[0])
            ));
        }
        Ok(header)
    }

    fn named(names: Vec<String>, options: &ReadOptions) -> Result<Header, String> {
        let all = names.join(", ");
        let key = Key::new(options.key_column.as_deref().unwrap_or("key"), &names)
            .map_err(|error| format!("{error}; pick the key with --key from: {all}"))?;
        let mut others: Vec<(usize, String)> = names.iter().cloned().enumerate().collect();
        others.retain(|(column, name)| !key.has(*column) && !name.is_empty());
        let value =
            match &options.value_column {
                Some(name) => Some(position(&names, name).ok_or_else(|| {
                    format!("no column is called `{name}`; the header has: {all}")
                })?),
                None if options.key_column.is_none() => position(&names, "value"),
                None => None,
            };
        let Some(value) = value else {
            let layout = object_layout(others)?;
            return Ok(Header { names, key, layout, line: None, notes: Vec::new() });
        };
        let end = position(&names, "expires_at").filter(|end| *end != value && !key.has(*end));
        others.retain(|(column, _)| *column != value && Some(*column) != end);
        let mut notes = Vec::new();
        if !others.is_empty() {
            let unused: Vec<&str> = others.iter().map(|(_, name)| name.as_str()).collect();
            let unused = unused.join(", ");
            // A user who names the value column has chosen to leave out the others.
            if options.value_column.is_none() {
                return Err(format!(
                    "these columns would be lost: {unused}; pass --value value to leave them out, \
                     or --key key to store all columns as JSON"
                ));
            }
            notes.push(format!("these columns are not imported: {unused}"));
        }
        Ok(Header { names, key, layout: Layout::Value { value, end }, line: None, notes })
    }

    /// Whether a later row is a header too, as in joined files.
    pub(super) fn repetition(&self, row: &Row) -> Option<Repetition> {
        // Nearly every row fails this test, which allocates nothing.
        let cell = row.cells.get(self.key.columns().next()?)?;
        let is_name = |name: &String| cell.eq_ignore_ascii_case(name.as_bytes());
        if cell.is_empty() || !self.names.iter().any(is_name) {
            return None;
        }
        let mut ours: Vec<String> = self.names.iter().map(|name| normalised(name)).collect();
        let mut theirs: Vec<String> = names(row).iter().map(|name| normalised(name)).collect();
        let is_in_order = ours.iter().zip(&theirs).all(|(our, their)| our == their);
        for names in [&mut ours, &mut theirs] {
            names.retain(|name| !name.is_empty());
            names.sort_unstable();
        }
        if ours != theirs {
            None
        } else if is_in_order {
            Some(Repetition::Same)
        } else {
            Some(Repetition::Reordered)
        }
    }
}

/// How a further header compares with the first.
pub(super) enum Repetition {
    Same,
    Reordered,
}

fn object_layout(columns: Vec<(usize, String)>) -> Result<Layout, String> {
    let mut seen = HashSet::new();
    if let Some((_, name)) = columns.iter().find(|(_, name)| !seen.insert(name)) {
        return Err(format!(
            "two columns are called `{name}`; select the value column with --value"
        ));
    }
    if columns.is_empty() {
        return Err("all columns are part of the key; select the value with --value".into());
    }
    Ok(Layout::Object(columns))
}

/// Whether the first row differs from the others as a title does: it has one cell, or it is prose
/// with a space after the separator.
fn starts_with_title(rows: &[Row]) -> bool {
    let [top, rest @ ..] = rows else { return false };
    if top.filled() == 1 {
        return top.cells.len() == 1 || !rest.is_empty();
    }
    let is_spaced = |row: &Row| row.cells.get(1).is_some_and(|cell| cell.starts_with(b" "));
    is_spaced(top) && !rest.iter().all(is_spaced)
}

/// Whether a cell may name a column: it has at least two letters, and no digit.
fn may_be_name(cell: &[u8]) -> bool {
    let text = String::from_utf8_lossy(cell);
    text.chars().filter(|c| c.is_alphabetic()).count() >= 2 && !text.contains(char::is_numeric)
}

/// Padding hides a cell's quotes from the parser, so they are removed here.
fn names(row: &Row) -> Vec<String> {
    let name = |cell: &[u8]| {
        let text = String::from_utf8_lossy(cell);
        let text = text.trim();
        text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text).to_owned()
    };
    row.cells.iter().map(name).collect()
}

fn are_alike(left: &[String], right: &[String]) -> bool {
    left.iter().map(|name| normalised(name)).eq(right.iter().map(|name| normalised(name)))
}

/// Finds a column by its exact name, or else by its normalised one.
pub(super) fn position(names: &[String], name: &str) -> Option<usize> {
    let wanted = normalised(name);
    let alike = || names.iter().position(|one| normalised(one) == wanted);
    names.iter().position(|one| one == name).or_else(alike)
}

/// A name in lower case, with underscores for spaces and hyphens.
fn normalised(name: &str) -> String {
    name.trim().to_lowercase().replace([' ', '-'], "_")
}
