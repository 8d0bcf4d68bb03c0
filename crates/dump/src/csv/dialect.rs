//! Determines from the start of a table how its cells are delimited. The start is parsed once for
//! each usual separator, and a file that several of them fit is refused.

use std::convert::Infallible;
use std::io::Read;
use std::str::FromStr;

use super::header;
use super::rows::{Row, Rows, StrayQuotes, first_rows, imported_rows};
use crate::ReadOptions;
use crate::format::content::HEAD;

const SEPARATORS: &[u8] = b",;\t|";

/// The character between the cells of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Separator(u8);

/// The text does not name a separator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected `tab`, or one ASCII character other than a quote or a line break, such as ';'")]
pub struct BadSeparator;

/// Parses one ASCII character, `tab` or `\t`.
impl FromStr for Separator {
    type Err = BadSeparator;

    fn from_str(text: &str) -> Result<Separator, BadSeparator> {
        match text.as_bytes() {
            b"tab" | b"\\t" => Ok(Separator(b'\t')),
            [b'"' | b'\r' | b'\n'] => Err(BadSeparator),
            [byte] => Ok(Separator(*byte)),
            _ => Err(BadSeparator),
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    pub(super) padding: Padding,
    pub(super) is_cqlsh: bool,
}

/// The spaces outside quotes that are not data.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Padding {
    None,
    /// One after each separator, as in `a, 1`.
    OneSpace,
    /// All around each cell, as in `a  ; 1`.
    Aligned,
}

/// The first rows, as one separator splits them.
struct Sample {
    separator: u8,
    first: Vec<Row>,
    /// The index of the header in `first`.
    header: Option<usize>,
}

impl Dialect {
    /// # Errors
    /// If several separators fit.
    pub(super) fn of(head: &[u8], options: &ReadOptions) -> Result<Dialect, String> {
        let named = options.separator.map(|named| named.0).or_else(|| named_separator(head));
        let sample = match named {
            Some(separator) => Sample::new(head, separator, options),
            None => choose(head, options)?,
        };
        let padding = match sample.header {
            Some(header) => padding(&sample.first[header..=header]),
            None => padding(imported_rows(&sample.first, options.from_line)),
        };
        Ok(Dialect { padding, ..Dialect::plain(sample.separator) })
    }

    pub(super) fn of_cqlsh(options: &ReadOptions) -> Dialect {
        let separator = options.separator.map_or(b',', |named| named.0);
        Dialect { is_cqlsh: true, ..Dialect::plain(separator) }
    }

    fn plain(separator: u8) -> Dialect {
        Dialect { separator, padding: Padding::None, is_cqlsh: false }
    }

    /// The rows in the start of a file. An error ends them: it is reported when the file is read.
    pub(super) fn rows_in(self, head: &[u8]) -> impl Iterator<Item = Row> {
        // The head may end within a quoted cell.
        let end: &[u8] = if head.len() == HEAD { b"x\"" } else { b"" };
        Rows::new(head.chain(end), self).map_while(Result::ok)
    }
}

/// Parses Excel's `sep=;` directive in the first line.
pub(super) fn named_separator(first: &[u8]) -> Option<u8> {
    let line = first.split(|byte| matches!(byte, b'\r' | b'\n')).next()?;
    let name = line.get(..4).filter(|name| name.eq_ignore_ascii_case(b"sep="));
    name.and(line.get(4).copied()).filter(|_| line.len() == 5)
}

impl Sample {
    fn new(head: &[u8], separator: u8, options: &ReadOptions) -> Sample {
        let rows = Dialect::plain(separator).rows_in(head).map(Ok::<_, Infallible>);
        let Ok(first) = first_rows(rows, options.from_line);
        Sample { separator, header: header::locate(&first, options), first }
    }
}

/// Takes the separator that finds the header, or else the only one that splits the rows.
fn choose(head: &[u8], options: &ReadOptions) -> Result<Sample, String> {
    let mut samples: Vec<Sample> =
        SEPARATORS.iter().map(|separator| Sample::new(head, *separator, options)).collect();
    if samples.iter().any(|sample| sample.header.is_some()) {
        samples.retain(|sample| sample.header.is_some());
    } else {
        narrow_without_header(&mut samples, options);
    }
    if samples.len() > 1 {
        let names: Vec<String> = samples.iter().map(|sample| argument(sample.separator)).collect();
        let names = names.join(" or ");
        let by_header = if options.key_column.is_none() && options.column_names.is_none() {
            ", or pick the key from the header with --key"
        } else {
            ""
        };
        return Err(format!("the separator may be {names}; name it with --separator{by_header}"));
    }
    Ok(samples.pop().unwrap_or_else(|| Sample::new(head, b',', options)))
}

/// Removes the separators that the rows speak against.
fn narrow_without_header(samples: &mut Vec<Sample>, options: &ReadOptions) {
    let count = |sample: &Sample, is_counted: &dyn Fn(&Row) -> bool| {
        imported_rows(&sample.first, options.from_line).iter().filter(|row| is_counted(row)).count()
    };
    let is_split = |row: &Row| row.cells.len() > 1;
    samples.retain(|sample| count(sample, &is_split) > 0);

    // A wrong separator cuts through quoted cells.
    let has_stray_quotes = |row: &Row| row.quotes != StrayQuotes::default();
    let fewest = samples.iter().map(|sample| count(sample, &has_stray_quotes)).min();
    samples.retain(|sample| Some(count(sample, &has_stray_quotes)) == fewest);

    if let Some(names) = &options.column_names {
        let fits = |sample: &Sample| count(sample, &|row| row.fits(names.len())) > 0;
        if samples.iter().any(fits) {
            samples.retain(fits);
        }
    }

    // A separator that splits only a few rows is punctuation in their values. But if it would end
    // up in a key, as in `apple;1,50`, the other rows may be titles.
    let is_frequent = |sample: &Sample| 2 * count(sample, &is_split) >= count(sample, &|_| true);
    let Some(best) = samples.iter().find(|sample| is_frequent(sample)) else { return };
    let mut keys = Vec::new();
    for row in imported_rows(&best.first, options.from_line) {
        if is_split(row) {
            keys.extend_from_slice(&row.cells[0]);
        }
    }
    samples.retain(|sample| is_frequent(sample) || keys.contains(&sample.separator));
}

/// The separator as an argument of `--separator`.
fn argument(separator: u8) -> String {
    if separator == b'\t' { "tab".into() } else { format!("'{}'", char::from(separator)) }
}

/// The padding that these rows share: the header, or else the first entries.
fn padding(rows: &[Row]) -> Padding {
    let is_spaced = |row: &&Row| {
        let mut later = row.cells.iter().skip(1);
        later.all(|cell| cell.is_empty() || cell.starts_with(b" "))
    };
    let is_aligned = |row: &&Row| {
        let mut neighbours = row.cells.iter().zip(row.cells.iter().skip(1));
        neighbours.any(|(left, right)| left.ends_with(b" ") || right.starts_with(b"  "))
    };
    // The spaces of a first row that alone has a value may be the punctuation of a title.
    if rows.len() > 1 && rows[1..].iter().all(|row| row.width() < 2) {
        return Padding::None;
    }
    let rows: Vec<&Row> = rows.iter().filter(|row| row.width() > 1).collect();
    // The widest cell of an aligned column needs no padding.
    let aligned = rows.iter().copied().filter(is_aligned).count();
    if 2 * aligned > rows.len() {
        Padding::Aligned
    } else if !rows.is_empty() && rows.iter().all(is_spaced) {
        if aligned > 0 { Padding::Aligned } else { Padding::OneSpace }
    } else {
        Padding::None
    }
}
