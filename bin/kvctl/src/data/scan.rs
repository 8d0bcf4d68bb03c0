//! `kvctl scan` and `kvctl range`: stream keys and values page by page. Text output is TSV, with a
//! line for each sibling; JSON output is one document.

use std::collections::VecDeque;

use kvorum_bulk::{flatten_next, to_record};
use kvorum_cli::Failure;
use kvorum_client::{Error, RangeOptions, Replicas, Row, ScanOptions, TypedRow, WatchCursor, json};
use kvorum_dump::{OutputFormat, Record, add_bom_if_ambiguous, write_tsv_key};
use kvorum_inspect::internal::wording::number_of_keys;
use kvorum_json::Shown;

use crate::KVCTL;
use crate::args::{self, RangeArgs, ScanArgs};
use crate::data::collection;
use crate::output::terminal::{print_data, print_json_text};
use crate::output::{print, unix_ms};
use crate::target::Target;

/// Output state of a scan.
#[derive(Debug)]
struct ScanOutput {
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
}

type PageParts = (Vec<TypedRow>, Replicas, Option<WatchCursor>);

pub(crate) async fn run(target: &Target, args: ScanArgs) -> Result<(), Failure> {
    let prefix = args.prefix.map(args::bytes).unwrap_or_default();
    let mut options = ScanOptions::new().prefix(prefix).limit(args.limit).level(args.read);
    if args.keys_only {
        options = options.keys_only();
    }
    let mut scan = target.client.scan(options.roots());
    let printer = ScanOutput::new(target.wants_json(), args.keys_only);
    print_pages(target, printer, "scan the keys", async || {
        let page = scan.next_typed_page().await?;
        Ok(page.map(|page| (page.rows, page.replicas, page.snapshot)))
    })
    .await
}

pub(crate) async fn range(target: &Target, args: RangeArgs) -> Result<(), Failure> {
    if args.to.is_some() && args.to <= args.from.clone().max(args.scan.prefix.clone()) {
        KVCTL.complain(
            "note: the range is empty; --to is a whole key and the upper bound, also in reverse",
        );
    }
    let mut options = RangeOptions::new()
        .prefix(args.scan.prefix.map(args::bytes).unwrap_or_default())
        .start(args.from.map(args::bytes).unwrap_or_default())
        .after(args.after.map(args::bytes))
        .limit(args.scan.limit)
        .level(args.scan.read);
    if let Some(to) = args.to {
        options = options.end(args::bytes(to));
    }
    if args.reverse {
        options = options.reverse();
    }
    if args.scan.keys_only {
        options = options.keys_only();
    }
    let mut range = target.client.range(options.roots());
    let printer = ScanOutput::new(target.wants_json(), args.scan.keys_only);
    print_pages(target, printer, "read the range", async || {
        let page = range.next_page().await?;
        Ok(page.map(|page| (page.rows, page.replicas, page.snapshot)))
    })
    .await
}

async fn print_pages(
    target: &Target,
    mut printer: ScanOutput,
    action: &str,
    mut next_page: impl AsyncFnMut() -> Result<Option<PageParts>, Error>,
) -> Result<(), Failure> {
    // Print nothing if the first page fails.
    let mut page = next_page().await.map_err(|error| failure(action, 0, &error))?;
    print(printer.header())?;
    while let Some((rows, replicas, snapshot)) = page {
        if let Some(snapshot) = snapshot {
            printer.cursor.get_or_insert_with(|| snapshot.clone()).merge(&snapshot);
        }
        let mut rows = VecDeque::from(rows);
        loop {
            let next = flatten_next(&target.client, &mut rows).await;
            let next = next.map_err(|error| failure(action, printer.rows, &error))?;
            printer.print(&next, replicas)?;
            if rows.is_empty() {
                break;
            }
        }
        page = next_page().await.map_err(|error| failure(action, printer.rows, &error))?;
    }
    print(printer.end())?;
    if printer.rows == 0 {
        target.note_nothing_found();
    }
    if printer.keys_with_siblings > 0 {
        KVCTL.complain(&format!(
            "note: the siblings of {} take one line each, with the newest last",
            number_of_keys(printer.keys_with_siblings)
        ));
    }
    if printer.collections > 0 {
        KVCTL.complain(&format!(
            "note: import would read the collections above ({}) as strings; to copy them, use \
             export --format jsonl",
            number_of_keys(printer.collections)
        ));
    }
    Ok(())
}

fn failure(action: &str, printed: u64, error: &Error) -> Failure {
    let what = match printed {
        0 => action.to_owned(),
        rows => format!("continue the scan after {rows} keys"),
    };
    Failure::offering("-r", &what, error)
}

impl ScanOutput {
    fn new(json: bool, keys_only: bool) -> ScanOutput {
        ScanOutput {
            json,
            keys_only,
            rows: 0,
            keys_with_siblings: 0,
            collections: 0,
            replicas: None,
            cursor: None,
        }
    }

    /// Returns the output that precedes the first page.
    fn header(&self) -> &'static [u8] {
        if self.json { br#"{"rows":["# } else { b"" }
    }

    fn print(&mut self, rows: &[TypedRow], replicas: Replicas) -> Result<(), Failure> {
        let is_first = self.rows == 0;
        let mut text = self.page(rows, replicas)?;
        // As in `export`: keep a first key that resembles a byte-order mark or magic number from
        // being misread on import.
        if is_first && !self.json && !self.keys_only {
            add_bom_if_ambiguous(&mut text);
        }
        if self.json { print_json_text(&String::from_utf8_lossy(&text)) } else { print_data(&text) }
    }

    fn page(&mut self, rows: &[TypedRow], replicas: Replicas) -> Result<Vec<u8>, Failure> {
        let mut out = Vec::new();
        let rows = rows.iter().filter(|typed| !typed.row.versions.is_empty());
        for TypedRow { row, value_type, .. } in rows {
            let values = if self.keys_only { &[][..] } else { &row.versions };
            match (self.json, self.keys_only, collection::elements(&row.key, *value_type, values)?)
            {
                (true, _, elements) => self.json_row(row, elements.as_ref(), &mut out),
                (false, true, _) => write_tsv_key(&row.key, &mut out),
                (false, false, Some(elements)) => {
                    collection::write_pair(&row.key, &elements, &mut out);
                    collection::note_length(&row.key, &elements);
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
        Ok(out)
    }

    fn json_row(&self, row: &Row, elements: Option<&Shown>, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.rows > 0 { b",\n" } else { b"\n" });
        let written = if self.keys_only {
            serde_json::to_writer(out, &json::key(&row.key))
        } else if let Some(elements) = elements {
            serde_json::to_writer(out, &json::row_as(row, elements, unix_ms()))
        } else {
            serde_json::to_writer(out, &json::row(row, unix_ms()))
        };
        written.expect("strings and numbers always serialise");
    }

    /// Returns the output that follows the last page.
    fn end(&self) -> Vec<u8> {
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
            out.extend(printer.page(&page.rows, page.replicas).unwrap());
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
