//! `key<TAB>value`. Tab, newline, carriage return and backslash are escaped as `\t`, `\n`, `\r` and
//! `\\`; all other bytes are literal. A backslash before any other byte is literal too, in both
//! directions, so that a file of JSON values round-trips unchanged.

mod notes;
mod table;

use std::io;

use kvorum_textfile::{MARK, TextFile, needs_mark};

use crate::error::malformed;
use crate::format::content::HEAD;
use crate::lines::Lines;
use crate::read::Parser;
use crate::{BadLine, Entry, Expiry, Loss, ReadOptions, Record, Value};
use notes::Notes;

const SHOWN_BY_SCAN: &str = "\
    this is how `kvctl scan` shows a collection or a large value; copy such keys with `kvctl \
    export`, or pass --format tsv to store the text as a string";

/// How TSV is read.
#[derive(Debug, Clone, Copy)]
struct TsvOptions {
    /// If false, every backslash is literal.
    has_escapes: bool,
    /// Earlier lines are not imported, and get no notes.
    from_line: u64,
}

/// Reads a file line by line.
#[derive(Debug)]
pub(crate) struct TsvReader {
    lines: Lines<TextFile>,
    has_escapes: bool,
    /// Whether a byte-order mark at the start of a line stems from joining files.
    strips_marks: bool,
    /// Whether the user has asked for TSV, and so for every value to be stored as a string.
    is_explicit: bool,
    notes: Notes,
}

impl TsvReader {
    /// # Errors
    /// If the format was not specified, and the file looks like a spreadsheet's table.
    pub(crate) fn open(
        text: TextFile,
        head: &[u8],
        options: &ReadOptions,
    ) -> io::Result<TsvReader> {
        // An export has a mark only if it needs one, and its keys may start with U+FEFF.
        let is_from_editor = text.has_mark() && !needs_mark(head);
        let is_explicit = options.format.is_some();
        if !is_explicit {
            table::check(head, is_from_editor, options.from_line).map_err(malformed)?;
        }
        let options = TsvOptions { has_escapes: !options.no_escapes, from_line: options.from_line };
        Ok(TsvReader {
            lines: Lines::new(text, 0),
            has_escapes: options.has_escapes,
            strips_marks: is_from_editor,
            is_explicit,
            notes: Notes::new(head, options),
        })
    }
}

impl Parser for TsvReader {
    fn next(&mut self) -> io::Result<Option<Entry>> {
        for line in self.lines.by_ref() {
            let line = line?;
            let Some(mut text) = line.text else {
                return Ok(Some(Entry {
                    line: line.number,
                    next_line: line.number + 1,
                    record: Err(BadLine::too_long()),
                    note: None,
                }));
            };
            if self.strips_marks && text.starts_with(MARK) {
                text.drain(..MARK.len());
            }
            if !is_blank(&text) {
                let note = self.notes.of(line.number, &text);
                let (line, next_line) = (line.number, line.number + 1);
                let record = match split(&text) {
                    Ok((_, value)) if !self.is_explicit && is_shown_by_scan(value) => {
                        Err(BadLine(SHOWN_BY_SCAN.into()))
                    }
                    _ => parse(&text, self.has_escapes),
                };
                return Ok(Some(Entry { line, next_line, record, note }));
            }
        }
        Ok(None)
    }
}

/// Whether a line has only whitespace, or a spreadsheet's empty cells. A key may be a space, but
/// not empty.
fn is_blank(line: &[u8]) -> bool {
    line.trim_ascii().is_empty() && (line.starts_with(b"\t") || !line.contains(&b'\t'))
}

/// Whether lone carriage returns terminate lines, rather than occur in values: every part between
/// them must contain a tab. The last part may be truncated.
pub(crate) fn has_old_line_ends(head: &[u8]) -> bool {
    let mut parts = head.split(|byte| *byte == b'\r').rev().skip(1).filter(|part| !part.is_empty());
    let last = head.rsplit(|byte| *byte == b'\r').next().unwrap_or_default();
    let is_cut_off = head.len() >= HEAD;
    parts.all(|part| part.contains(&b'\t'))
        && (is_cut_off || last.is_empty() || last.contains(&b'\t'))
}

fn parse(line: &[u8], has_escapes: bool) -> Result<Record, BadLine> {
    let decode = if has_escapes { unescape } else { <[u8]>::to_vec };
    let (key, value) = split(line)?;
    let value = Value::new(decode(value).into(), Expiry::Unspecified);
    Ok(Record { key: decode(key).into(), values: vec![value] })
}

/// Whether a value has the form in which `kvctl get` and `scan` show a collection or a large value,
/// such as `(hash) {"a": "b"}`.
fn is_shown_by_scan(value: &[u8]) -> bool {
    let types = ["(hash) ", "(list) ", "(set) ", "(zset) ", "(stream) ", "(string) "];
    let rest = types.iter().find_map(|name| value.strip_prefix(name.as_bytes()));
    rest.is_some_and(|rest| matches!(rest, [b'{' | b'[', ..]) || rest.starts_with(b"too large"))
}

/// Writes the newest value. Writes nothing for a key without values.
pub(crate) fn write(record: &Record, out: &mut Vec<u8>) -> Loss {
    let Some(newest) = record.values.first() else { return Loss::default() };
    escape(&record.key, out);
    out.push(b'\t');
    escape(&newest.bytes, out);
    out.push(b'\n');
    Loss {
        expiry: matches!(newest.expiry, Expiry::At(_)),
        siblings: record.values.len() > 1,
        record: false,
        flags: newest.flags != 0,
    }
}

fn split(line: &[u8]) -> Result<(&[u8], &[u8]), BadLine> {
    let tab = line.iter().position(|&byte| byte == b'\t');
    let tab = tab.ok_or_else(|| BadLine("there is no tab between key and value".into()))?;
    Ok((&line[..tab], &line[tab + 1..]))
}

/// Returns the escape letter for a byte.
fn letter(byte: u8) -> Option<u8> {
    match byte {
        b'\t' => Some(b't'),
        b'\n' => Some(b'n'),
        b'\r' => Some(b'r'),
        b'\\' => Some(b'\\'),
        _ => None,
    }
}

pub(crate) fn escape(bytes: &[u8], out: &mut Vec<u8>) {
    for (at, &byte) in bytes.iter().enumerate() {
        let next = bytes.get(at + 1);
        // A backslash needs no escaping unless the following output would turn it into an escape.
        let alone = byte == b'\\'
            && !next.is_some_and(|&next| unescaped(next).is_some() || letter(next).is_some());
        match letter(byte) {
            Some(letter) if !alone => out.extend([b'\\', letter]),
            _ => out.push(byte),
        }
    }
}

/// Returns the byte that an escape letter represents.
fn unescaped(letter: u8) -> Option<u8> {
    match letter {
        b't' => Some(b'\t'),
        b'n' => Some(b'\n'),
        b'r' => Some(b'\r'),
        b'\\' => Some(b'\\'),
        _ => None,
    }
}

pub(crate) fn unescape(text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [byte, behind @ ..] = rest {
        let escape =
            behind.first().filter(|_| *byte == b'\\').and_then(|&letter| unescaped(letter));
        bytes.push(escape.unwrap_or(*byte));
        rest = if escape.is_some() { &behind[1..] } else { behind };
    }
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::notes::HEADER;
    use super::*;
    use crate::format::content::LEGACY_TEXT_NOTE;
    use crate::testing::{row, shown};
    use crate::{Format, Reader};

    fn parse(line: &[u8]) -> Result<Record, BadLine> {
        super::parse(line, true)
    }

    /// Random bytes, biased towards those that need escaping.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(
            prop_oneof![Just(b'\\'), Just(b't'), Just(b'n'), Just(b'\t'), Just(b'\r'), any::<u8>()],
            0..12,
        )
    }

    fn written(key: &[u8], value: &[u8]) -> Vec<u8> {
        let mut line = Vec::new();
        assert_eq!(write(&row(key, &[(value, None)]), &mut line), Loss::default());
        line
    }

    #[test]
    fn only_delimiters_and_ambiguous_backslashes_are_escaped() {
        assert_eq!(written(b"a\tb", b"c\nd\re\\n\"\0\xff"), b"a\\tb\tc\\nd\\re\\\\n\"\0\xff\n");
    }

    #[test]
    fn a_backslash_before_anything_else_is_a_backslash() {
        let value = |line: &[u8]| parse(line).unwrap().values[0].bytes.to_vec();
        assert_eq!(
            value(br#"k	{"summary":"say \"hello\" \x"}"#),
            br#"{"summary":"say \"hello\" \x"}"#
        );
        assert_eq!(value(b"k\tends with \\"), b"ends with \\");
        assert_eq!(value(br"k	\\r and \\\\n"), br"\r and \\n");
        assert!(parse(b"no tab").unwrap_err().0.contains("tab"));
        assert!(parse(b"").is_err());
    }

    #[test]
    fn a_collection_in_the_output_of_scan_is_a_bad_line() {
        let file = "h\t(hash) {\"a\": \"b\"}\nl\t(list) too large to show\ns\t(set) in stone\n";
        for (format, expected) in [(None, [false, false, true]), (Some(Format::Tsv), [true; 3])] {
            let options = ReadOptions { format, ..ReadOptions::default() };
            let reader = Reader::new(file.as_bytes(), options).unwrap();
            let is_stored: Vec<_> = reader.map(|entry| entry.unwrap().record.is_ok()).collect();
            assert_eq!(is_stored, expected);
        }
    }

    #[test]
    fn a_line_of_json_comes_out_as_it_went_in() {
        for line in [&br#"k	{"a":"\"b\" \\n \\r \u00e9"}"#[..], br"k	a\\\\n", br"k\x	\\\t\"] {
            let pair = parse(line).unwrap();
            assert_eq!(
                written(&pair.key, &pair.values[0].bytes).strip_suffix(b"\n").unwrap(),
                line
            );
        }
    }

    #[test]
    fn blank_lines_are_skipped_and_all_line_endings_work() {
        let tsv = |file: &str| shown(Format::Tsv, file.as_bytes(), ReadOptions::default());
        let pair = |line, key: &str, value: &str| (line, key.to_owned(), value.to_owned());
        assert_eq!(tsv("a\tb\n\n  \r\nc\td"), [pair(1, "a", "b"), pair(4, "c", "d")]);
        assert_eq!(tsv("a\tb\rc\td\r"), [pair(1, "a", "b"), pair(2, "c", "d")]);
        assert_eq!(
            tsv("a\tb\rc"),
            [pair(1, "a", "b\rc")],
            "this carriage return is part of a value"
        );
        assert_eq!(
            tsv("\t\t\n \t\n"),
            [pair(2, " ", "")],
            "a row of empty cells is skipped, but a space is a key"
        );
        assert_eq!(
            tsv("a\t\n\tb"),
            [pair(1, "a", ""), pair(2, "", "b")],
            "the nodes reject an empty key"
        );
    }

    #[test]
    fn legacy_text_and_a_header_are_noted_once_and_stored() {
        let entries = crate::testing::read(
            Format::Tsv,
            b"Key\tValue\na\t\xe9\nb\t\xe9\n",
            ReadOptions::default(),
        );
        let notes: Vec<_> =
            entries.unwrap().into_iter().map(|entry| (entry.record.is_ok(), entry.note)).collect();
        assert_eq!(
            notes,
            [(true, Some(HEADER.into())), (true, Some(LEGACY_TEXT_NOTE.into())), (true, None)]
        );
        let quoted = b"a\t\"b\"\n\"a\"\tb\nc\t\"{\"\"d\"\":1}\"\n";
        let quoted = crate::testing::read(Format::Tsv, quoted, ReadOptions::default()).unwrap();
        assert_eq!(
            quoted.iter().map(|entry| entry.note.is_some()).collect::<Vec<_>>(),
            [false, true, false]
        );
        let binary = crate::testing::read(Format::Tsv, b"a\t\xe9\x00\n", ReadOptions::default());
        assert_eq!(binary.unwrap()[0].note, None);
    }

    #[test]
    fn a_title_the_header_below_it_and_a_total_are_noted() {
        let notes = |file: &str| -> Vec<_> {
            let entries =
                crate::testing::read(Format::Tsv, file.as_bytes(), ReadOptions::default());
            entries.unwrap().into_iter().filter_map(|entry| entry.note).collect()
        };
        let found = notes("Stock 2026\t\n\t\nsku\tcount\na\t1\nb\t\nTotal\t1\n");
        assert_eq!(found.len(), 3, "{found:?}");
        for (note, part) in found.iter().zip(["a title", "--key sku", "totals"]) {
            assert!(note.contains(part), "{note}");
        }
        assert!(notes("a\t\nb\t\n").is_empty(), "a list of keys has no title");
    }

    fn keys(file: &'static str, from_line: u64) -> Result<Vec<String>, String> {
        let options = ReadOptions { from_line, ..ReadOptions::default() };
        let reader = Reader::new(file.as_bytes(), options).map_err(|error| error.to_string())?;
        let keys = reader.map(|entry| entry.unwrap().record.unwrap().key);
        Ok(keys.map(|key| String::from_utf8(key.to_vec()).unwrap()).collect())
    }

    #[test]
    fn a_header_is_refused_unless_it_is_skipped_or_may_be_an_exported_entry() {
        for file in [
            "value\tkey\n1\ta\n",
            "key\tvalue\na\t1\n",
            "Key\tValue\r\na\t1\r\n",
            "\u{feff}key\tvalue\na\t1\n",
            "Stock\nkey\tvalue\na\t1\n",
            "key\tvalue\texpires_at\na\t1\t\n",
            "id\tname\n7\tAda\n",
            "Stock\t\nLand\tJahr\nPeru\t1821\n",
        ] {
            assert!(keys(file, 1).unwrap_err().contains("--format csv"), "{file}");
        }
        assert!(keys("value\tkey\n1\ta\n", 2).is_err());
        assert_eq!(keys("key\tvalue\r\na\t1\r\n", 2).unwrap(), ["a"]);
        assert_eq!(keys("a\t1\nkey\tvalue\n", 1).unwrap(), ["a", "key"]);
    }

    #[test]
    fn the_table_of_a_spreadsheet_is_refused_unless_it_may_be_an_export() {
        for (file, cause) in [
            ("Stock\t\n\t\na\t1\n", "--from-line 2"),
            ("id\tname\ttown\n7\tAda\tLondon\n", "more than two columns"),
            ("a\t1\t\nb\t2\t\n", "empty columns"),
            ("\"a\"\t\"1\"\r\n", "quotes"),
        ] {
            assert!(keys(file, 1).unwrap_err().contains(cause), "{file}");
        }
        assert_eq!(keys("Stock\t\n\t\na\t1\n", 2).unwrap(), ["a"]);
        assert_eq!(keys("Stock\t\n\"a\"\t\"1\"\n", 1).unwrap(), ["Stock", "\"a\""]);
    }

    #[test]
    fn the_marks_of_joined_files_are_removed_but_not_those_of_exported_keys() {
        assert_eq!(keys("\u{feff}a\t1\n\u{feff}b\t2\n", 1).unwrap(), ["a", "b"]);
        let exported = "\u{feff}\u{feff}a\t1\n\u{feff}b\t2\n";
        assert_eq!(keys(exported, 1).unwrap(), ["\u{feff}a", "\u{feff}b"]);
        let file = "a\t1\n\u{feff}b\t2\n".as_bytes();
        let entries = crate::testing::read(Format::Tsv, file, ReadOptions::default()).unwrap();
        assert!(entries[1].note.as_ref().unwrap().contains("byte-order mark"));
    }

    #[test]
    fn dropped_expiries_and_siblings_are_reported() {
        let mut line = Vec::new();
        let loss = write(&row(b"k", &[(b"new", Some(1)), (b"old", None)]), &mut line);
        assert_eq!(loss, Loss { expiry: true, siblings: true, record: false, flags: false });
        assert_eq!(line, b"k\tnew\n");
        line.clear();
        write(&row(b"k", &[]), &mut line);
        assert!(line.is_empty());
    }

    proptest! {
        #[test]
        fn any_bytes_round_trip(key in bytes(), value in bytes()) {
            let line = written(&key, &value);
            prop_assert_eq!(line.iter().filter(|&&byte| byte == b'\n').count(), 1);
            let pair = parse(line.strip_suffix(b"\n").unwrap()).unwrap();
            prop_assert_eq!((&pair.key[..], &pair.values[0].bytes[..]), (&key[..], &value[..]));
        }
    }
}
