//! Warns about TSV lines that are probably misinterpreted, such as the output of spreadsheets and
//! other programs. It never changes a record, because an export may contain the same bytes.

use kvorum_textfile::MARK;

use super::{TsvOptions, is_blank, unescaped};
use crate::format::content::{
    LEGACY_TEXT_NOTE, TOTAL_NOTE, looks_like_legacy_text, looks_like_total,
};

pub(super) const HEADER: &str = "\
    this line names columns, but is stored as an entry; tsv has no header, \
    --from-line 2 would skip it";
const QUOTES: &str =
    "the quotes are stored too; if a spreadsheet added them, --format csv removes them";
const ESCAPES: &str = "the escapes \\t, \\n, \\r and \\\\ are decoded, here and below; if these \
                       are plain backslashes, as in Windows paths, use --no-escapes";
const EMPTY_COLUMNS: &str =
    "the line ends with empty columns, whose tabs are stored in the value; --format csv drops them";
const MARKED_KEY: &str = "the key starts with a byte-order mark, which is stored; if files were \
                          joined, delete that key, and import them one by one";

/// Words that are common in column names.
const COLUMN_WORDS: [&str; 12] = [
    "key",
    "value",
    "id",
    "name",
    "code",
    "email",
    "sku",
    "uuid",
    "username",
    "title",
    "description",
    "number",
];
/// The maximum length of a column name in bytes, and the number of lines sampled to detect a
/// header.
const MAX_NAME_BYTES: usize = 64;
const SAMPLE: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Title,
    Total,
    Columns,
    EmptyColumns,
    Quotes,
    Escapes,
    LegacyText,
    MarkedKey,
}

/// Gives each kind of note once.
#[derive(Debug)]
pub(super) struct Notes {
    options: TsvOptions,
    /// The first cell of the table as a shell argument, if it may name a column.
    key: Option<String>,
    has_header: bool,
    /// The number of lines without a value that are still to come above the table.
    titles: usize,
    given: Vec<Kind>,
}

impl Notes {
    pub(super) fn new(head: &[u8], options: TsvOptions) -> Notes {
        let lines = head.split(|byte| matches!(byte, b'\n' | b'\r'));
        let lines: Vec<_> = lines.filter(|line| !is_blank(line)).take(SAMPLE).collect();
        let has_value = |line: &&[u8]| cells(line).skip(1).any(|cell| !cell.is_empty());
        let titles = lines.iter().position(has_value).unwrap_or(0);
        let lines = &lines[titles..];
        let key = lines.first().and_then(|line| name(cells(line).next()?));
        let key = key.map(|key| if key.contains(' ') { format!("'{key}'") } else { key.into() });
        Notes { options, key, has_header: has_header(lines), titles, given: Vec::new() }
    }

    /// Returns the note for a non-blank line, if any.
    pub(super) fn of(&mut self, line: u64, text: &[u8]) -> Option<String> {
        let is_title = self.titles > 0;
        self.titles = self.titles.saturating_sub(1);
        let is_header = !is_title && std::mem::take(&mut self.has_header);
        if line < self.options.from_line {
            return None;
        }
        let is_wide = cells(text).skip(2).any(|cell| !cell.is_empty());
        let as_csv = format_args!("--format csv --key {}", self.key.as_deref().unwrap_or("COLUMN"));
        let mut notes = Vec::new();
        if line == 1 && text.eq_ignore_ascii_case(b"key\tvalue") {
            notes.push(HEADER.into());
        } else if is_header && !is_wide {
            notes.push(format!(
                "each row is a key and its value; if this is a header, use {as_csv}, or skip it \
                 with --from-line {}",
                line + 1
            ));
        }
        for kind in [
            Kind::Title,
            Kind::Total,
            Kind::Columns,
            Kind::EmptyColumns,
            Kind::Quotes,
            Kind::Escapes,
            Kind::LegacyText,
            Kind::MarkedKey,
        ] {
            if self.given.contains(&kind) {
                continue;
            }
            notes.push(match kind {
                // Without a tab, it is a bad line.
                Kind::Title if is_title && text.contains(&b'\t') => format!(
                    "the line is stored as a key without a value; if it is a title, delete that \
                     key, and skip the line with --from-line {}",
                    line + 1
                ),
                Kind::Total if cells(text).take(1).any(looks_like_total) => TOTAL_NOTE.into(),
                Kind::Columns if is_wide => format!(
                    "the line has {} columns, and everything after the first tab is stored as the \
                     value; for a table with a header, use {as_csv}",
                    cells(text).count()
                ),
                Kind::EmptyColumns if !is_wide && cells(text).nth(2).is_some() => {
                    EMPTY_COLUMNS.into()
                }
                Kind::Quotes if is_quoted(text) => QUOTES.into(),
                Kind::Escapes if self.options.has_escapes && has_escape(text) => ESCAPES.into(),
                Kind::LegacyText if looks_like_legacy_text(text) => LEGACY_TEXT_NOTE.into(),
                Kind::MarkedKey if text.starts_with(MARK) => MARKED_KEY.into(),
                _ => continue,
            });
            self.given.push(kind);
        }
        (!notes.is_empty()).then(|| notes.join(". Also, "))
    }
}

pub(super) fn cells(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| *byte == b'\t')
}

/// Returns the cell as a column name, if it could be one.
fn name(cell: &[u8]) -> Option<&str> {
    let name = str::from_utf8(cell).ok()?.trim_matches('"');
    let is_plain = name.chars().all(|c| c.is_alphabetic() || " _-.".contains(c));
    (is_plain && (2..=MAX_NAME_BYTES).contains(&name.len())).then_some(name)
}

/// Whether the first two cells are names, and one of them is a common name or heads a column of
/// numbers.
pub(super) fn has_header(lines: &[&[u8]]) -> bool {
    let [first, rest @ ..] = lines else { return false };
    let names: Vec<_> = cells(first).take(2).filter_map(name).collect();
    let is_usual = |word: &str| COLUMN_WORDS.iter().any(|usual| word.eq_ignore_ascii_case(usual));
    let has_numbers = |column| {
        let is_number = |cell: &[u8]| cell.first().is_some_and(u8::is_ascii_digit);
        !rest.is_empty() && rest.iter().all(|line| cells(line).nth(column).is_some_and(is_number))
    };
    names.len() == 2
        && (names.iter().flat_map(|name| name.split([' ', '_', '-', '.'])).any(is_usual)
            || (0..2).any(has_numbers))
}

/// Whether a spreadsheet quoted a cell. Spreadsheets quote either all cells, or those with a quote,
/// a comma, a tab or a line break. The last two leave the quote unclosed.
fn is_quoted(line: &[u8]) -> bool {
    cells(line).enumerate().any(|(column, cell)| match cell {
        [b'"', inner @ .., b'"'] => {
            column == 0 || inner.contains(&b',') || inner.windows(2).any(|two| two == b"\"\"")
        }
        [b'"', rest @ ..] => rest.iter().filter(|byte| **byte == b'"').count() % 2 == 0,
        _ => false,
    })
}

fn has_escape(line: &[u8]) -> bool {
    line.contains(&b'\\')
        && line.windows(2).any(|two| two[0] == b'\\' && unescaped(two[1]).is_some())
}
