//! The output of `kvctl scan` and `kvctl range`. Text is TSV, with a line for each sibling; JSON is
//! one document.

use kvorum_bulk::to_record;
use kvorum_cli::Failure;
use kvorum_client::{Error, Replicas, Row, TypedRow, WatchCursor, json};
use kvorum_dump::{OutputFormat, Record, add_bom_if_ambiguous, write_tsv_key};
use kvorum_json::Shown;

use super::collection;
use crate::internal::wording::number_of_keys;

/// Turns the pages of a scan into its output.
#[derive(Debug)]
pub struct ScanOutput {
    json: bool,
    keys_only: bool,
    rows: u64,
    /// Number of keys that take several lines of the text output.
    keys_with_siblings: u64,
    /// Number of collections in the text output.
    collections: u64,
    /// Replica counts of the page with the fewest responses.
    replicas: Option<Replicas>,
    /// The snapshot of each partition's first page.
    cursor: Option<WatchCursor>,
    /// Notes on the rows, until they are taken.
    notes: Vec<String>,
}

impl ScanOutput {
    /// Starts the output of a scan, as TSV or as JSON.
    pub fn new(json: bool, keys_only: bool) -> ScanOutput {
        ScanOutput {
            json,
            keys_only,
            rows: 0,
            keys_with_siblings: 0,
            collections: 0,
            replicas: None,
            cursor: None,
            notes: Vec::new(),
        }
    }

    /// Returns the output that precedes the first page.
    pub fn header(&self) -> &'static [u8] {
        if self.json { br#"{"rows":["# } else { b"" }
    }

    /// The number of keys in the output so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Adds the snapshot of a partition to the cursor that ends the JSON output.
    pub fn add_snapshot(&mut self, snapshot: &WatchCursor) {
        self.cursor.get_or_insert_with(|| snapshot.clone()).merge(snapshot);
    }

    /// Returns the output for some rows. The time `unix_ms` gives their remaining TTLs.
    pub fn page(
        &mut self,
        rows: &[TypedRow],
        replicas: Replicas,
        unix_ms: u64,
    ) -> Result<Vec<u8>, Failure> {
        let is_first = self.rows == 0;
        let mut out = Vec::new();
        let rows = rows.iter().filter(|typed| !typed.row.versions.is_empty());
        for TypedRow { row, value_type, .. } in rows {
            let values = if self.keys_only { &[][..] } else { &row.versions };
            match (self.json, self.keys_only, collection::elements(&row.key, *value_type, values)?)
            {
                (true, _, elements) => self.json_row(row, elements.as_ref(), unix_ms, &mut out),
                (false, true, _) => write_tsv_key(&row.key, &mut out),
                (false, false, Some(elements)) => {
                    collection::write_pair(&row.key, &elements, &mut out);
                    self.notes.extend(collection::length_note(&row.key, &elements));
                    self.collections += 1;
                }
                (false, false, None) => {
                    // The newest comes last, because it then wins in a reader's map.
                    for value in to_record(row, false).values.into_iter().rev() {
                        let line = Record::new(row.key.clone(), vec![value]);
                        OutputFormat::Tsv.write(&line, &mut out);
                    }
                    self.keys_with_siblings += u64::from(row.versions.len() > 1);
                }
            }
            self.rows += 1;
        }
        let counts = |replicas: &Replicas| (replicas.answered, replicas.agreed);
        let weakest = self.replicas.filter(|earlier| counts(earlier) <= counts(&replicas));
        let sloppy = replicas.sloppy || self.replicas.is_some_and(|earlier| earlier.sloppy);
        self.replicas = Some(Replicas { sloppy, ..weakest.unwrap_or(replicas) });
        // As in `export`: keep a first key that resembles a byte-order mark or magic number from
        // being misread on import.
        if is_first && !self.json && !self.keys_only {
            add_bom_if_ambiguous(&mut out);
        }
        Ok(out)
    }

    /// Returns the notes on the rows since the last call.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Notes on the output as a whole.
    pub fn closing_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.keys_with_siblings > 0 {
            notes.push(format!(
                "note: the siblings of {} take one line each, with the newest last",
                number_of_keys(self.keys_with_siblings)
            ));
        }
        if self.collections > 0 {
            notes.push(format!(
                "note: import cannot read the collections above ({}); to copy them, use \
                 export --format jsonl",
                number_of_keys(self.collections)
            ));
        }
        notes
    }

    fn json_row(&self, row: &Row, elements: Option<&Shown>, unix_ms: u64, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.rows > 0 { b",\n" } else { b"\n" });
        let written = if self.keys_only {
            serde_json::to_writer(out, &json::key(&row.key))
        } else if let Some(elements) = elements {
            serde_json::to_writer(out, &json::row_as(row, elements, unix_ms))
        } else {
            serde_json::to_writer(out, &json::row(row, unix_ms))
        };
        written.expect("strings and numbers always serialise");
    }

    /// Returns the output that follows the last page.
    pub fn end(&self) -> Vec<u8> {
        if !self.json {
            return Vec::new();
        }
        let replicas = serde_json::to_string(&self.replicas);
        let replicas = replicas.expect("numbers always serialise");
        let newline = if self.rows > 0 { "\n" } else { "" };
        let cursor = self.cursor.as_ref().map(|cursor| format!(",\"cursor\":\"{cursor}\""));
        let cursor = cursor.unwrap_or_default();
        format!("{newline}],\"replicas\":{replicas}{cursor}}}\n").into_bytes()
    }
}

/// Explains an error that came after `printed` keys.
pub fn failure(action: &str, printed: u64, error: &Error) -> Failure {
    let what = match printed {
        0 => action.to_owned(),
        rows => format!("continue the scan after {rows} keys"),
    };
    Failure::offering("-r", &what, error)
}

#[cfg(test)]
mod tests {
    use kvorum_client::{Bytes, Page, Timestamp, TypedPage, Version};

    use super::*;

    fn row(key: &'static [u8], values: &[&'static [u8]]) -> Row {
        let version = |value: &&'static [u8]| Version {
            value: Bytes::from_static(value),
            actor: 0xab,
            timestamp: Timestamp(7 << 16 | 2),
            expires_at_ms: None,
        };
        Row { key: Bytes::from_static(key), versions: values.iter().map(version).collect() }
    }

    fn page(rows: Vec<Row>, answered: u32) -> Page {
        Page {
            rows,
            next: None,
            replicas: Replicas { wanted: 2, answered, agreed: answered, sloppy: false },
        }
    }

    fn printer(mut printer: ScanOutput, pages: &[Page]) -> (Vec<u8>, ScanOutput) {
        let mut out = printer.header().to_vec();
        for page in pages.iter().cloned().map(TypedPage::from) {
            out.extend(printer.page(&page.rows, page.replicas, 0).unwrap());
        }
        out.extend(printer.end());
        (out, printer)
    }

    fn pages() -> [Page; 3] {
        [
            page(vec![row(b"a\tb", &[b"1", b"2"])], 3),
            page(Vec::new(), 2),
            page(vec![row(b"gone", &[]), row(b"\xff", &[b"x\ny"])], 3),
        ]
    }

    #[test]
    fn text_is_tsv_with_a_line_for_each_sibling() {
        let (out, printer) = printer(ScanOutput::new(false, false), &pages());
        assert_eq!(out, b"a\\tb\t2\na\\tb\t1\n\xff\tx\\ny\n");
        assert_eq!((printer.rows, printer.keys_with_siblings), (2, 1));
    }

    #[test]
    fn keys_alone_are_escaped_as_in_tsv() {
        let (out, printer) = printer(ScanOutput::new(false, true), &pages());
        assert_eq!(out, b"a\\tb\n\xff\n");
        assert_eq!(printer.keys_with_siblings, 0);
    }

    #[test]
    fn json_has_all_entries_and_the_lowest_replica_counts() {
        let (out, _) = printer(ScanOutput::new(true, false), &pages());
        let json: serde_json::Value = serde_json::from_slice(&out).unwrap();
        let value = |value: &str| {
            serde_json::json!({"value": value, "encoding": "utf8", "actor": "00000000000000ab",
                               "timestamp": "7.2", "expires_at": null, "expires_in_ms": null})
        };
        let expected = serde_json::json!({
            "rows": [{"key": "a\tb", "values": [value("1"), value("2")]},
                     {"key": "/w==", "key_encoding": "base64", "values": [value("x\ny")]}],
            "replicas": {"wanted": 2, "answered": 2, "agreed": 2, "sloppy": false},
        });
        assert_eq!(json, expected);
        let (keys, _) = printer(ScanOutput::new(true, true), &pages()[..1]);
        let keys: serde_json::Value = serde_json::from_slice(&keys).unwrap();
        assert_eq!(keys["rows"], serde_json::json!([{"key": "a\tb"}]));
    }

    #[test]
    fn an_empty_scan_gives_valid_output() {
        assert_eq!(printer(ScanOutput::new(false, false), &[page(Vec::new(), 2)]).0, b"");
        assert_eq!(
            printer(ScanOutput::new(true, false), &[]).0,
            b"{\"rows\":[],\"replicas\":null}\n"
        );
    }
}
