//! The property that a table, however it was saved, is read right or refused before its first
//! record.

use std::io::Cursor;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::{Format, ReadOptions, Reader};

const KEYS: &[&str] = &["apple", "Doe, Jane", "a;b", "x|y", "caf\u{e9}", "7", "key", "5\" pipe"];
const VALUES: &[&str] =
    &["1", "1,50", "5 \u{20ac}", "a;b;c", "", "two\nlines", "{\"a\":1,\"b\":2}", "a\tb", "C:\\"];

type Pairs = Vec<(String, String)>;

#[derive(Debug, Clone)]
struct Table {
    pairs: Pairs,
    separator: char,
    encoding: &'static str,
    has_mark: bool,
    line_end: &'static str,
    header: Option<[&'static str; 2]>,
    title: Option<&'static str>,
    /// Whether the title and the empty rows have a cell for each column, as from a spreadsheet.
    is_rectangular: bool,
    has_empty_rows: bool,
    quotes_all: bool,
}

fn table() -> impl Strategy<Value = Table> {
    let pair = (select(KEYS), select(VALUES)).prop_map(|(key, value)| (key.into(), value.into()));
    let form = (
        select(&[',', ';', '\t', '|'][..]),
        select(&["utf-8", "utf-16le", "utf-16be", "windows-1252"][..]),
        select(&["\n", "\r\n", "\r"][..]),
        select(&[None, Some(["key", "value"]), Some(["Value", "Key"])][..]),
        select(&[None, Some("Prices"), Some("Prices, March"), Some("Stock; all shops")][..]),
    );
    (prop::collection::vec(pair, 1..14), form, any::<[bool; 4]>()).prop_map(
        |(pairs, (separator, encoding, line_end, header, title), flags)| Table {
            pairs,
            separator,
            encoding,
            has_mark: flags[0],
            line_end,
            header,
            title,
            is_rectangular: flags[1],
            has_empty_rows: flags[2],
            quotes_all: flags[3],
        },
    )
}

impl Table {
    fn line(&self, cells: &[&str]) -> String {
        let quoted = |cell: &&str| {
            if self.quotes_all || cell.contains([self.separator, '"', '\n']) {
                format!("\"{}\"", cell.replace('"', "\"\""))
            } else {
                (*cell).to_owned()
            }
        };
        let cells: Vec<String> = cells.iter().map(quoted).collect();
        cells.join(&self.separator.to_string()) + self.line_end
    }

    fn text(&self) -> String {
        let empty_row = match (self.has_empty_rows, self.is_rectangular) {
            (false, _) => String::new(),
            (true, false) => self.line_end.to_owned(),
            (true, true) => self.line(&["", ""]),
        };
        let mut text = match self.title {
            Some(title) if self.is_rectangular => self.line(&[title, ""]),
            Some(title) => format!("{title}{}", self.line_end),
            None => String::new(),
        };
        text += &empty_row;
        if let Some(header) = self.header {
            text += &self.line(&header);
        }
        let is_swapped = self.header.is_some_and(|header| header[0] == "Value");
        for (key, value) in &self.pairs {
            text += &self.line(&if is_swapped { [value, key] } else { [key, value] }.map(|c| &**c));
            text += &empty_row;
        }
        text
    }

    fn bytes(&self) -> Vec<u8> {
        let text = self.text();
        let marked = if self.has_mark { format!("\u{feff}{text}") } else { text.clone() };
        match self.encoding {
            "utf-8" => marked.into_bytes(),
            "utf-16le" => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            "utf-16be" => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => text.chars().map(|c| if c == '\u{20ac}' { 0x80 } else { c as u8 }).collect(),
        }
    }

    /// The options of a user who knows how the table was saved.
    fn exact_options(&self) -> ReadOptions {
        ReadOptions {
            encoding: self.encoding.parse().unwrap(),
            separator: Some(self.separator.to_string().parse().unwrap()),
            column_names: self.header.is_none().then(|| vec!["key".into(), "value".into()]),
            from_line: if self.title.is_some() { 2 } else { 1 },
            ..ReadOptions::default()
        }
    }

    /// Returns the pairs, or the reason for a refusal. Panics at any later failure.
    fn read(&self, options: ReadOptions) -> Result<Pairs, String> {
        let options = ReadOptions { format: Some(Format::Csv), ..options };
        let reader = Reader::new(Cursor::new(self.bytes()), options);
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let mut pairs = Vec::new();
        for entry in reader.map_err(|error| error.to_string())? {
            let record = entry.unwrap().record.unwrap();
            pairs.push((text(&record.key), text(&record.values[0].bytes)));
        }
        Ok(pairs)
    }

    /// The words with which a refusal of this table may name its cause.
    fn causes(&self) -> Vec<&'static str> {
        let mut causes = Vec::new();
        if self.encoding.starts_with("utf-16") && !self.has_mark {
            causes.push("UTF-16");
        }
        if self.title.is_some() {
            causes.push("--from-line");
        }
        if self.header.is_none() {
            causes.extend(["--separator", "--columns"]);
        }
        causes
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1500,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_table_is_read_right_or_refused_with_its_cause(table in table()) {
        let mut options = ReadOptions::default();
        // No bytes tell code pages apart.
        if table.encoding == "windows-1252" {
            options.encoding = table.encoding.parse().unwrap();
        }
        match table.read(options) {
            Ok(pairs) => prop_assert_eq!(&pairs, &table.pairs, "{:?}", table.text()),
            Err(why) => {
                let names_cause = table.causes().iter().any(|cause| why.contains(cause));
                prop_assert!(names_cause, "{why}: {:?}", table.text());
            }
        }
        prop_assert_eq!(table.read(table.exact_options()), Ok(table.pairs.clone()));
    }
}
