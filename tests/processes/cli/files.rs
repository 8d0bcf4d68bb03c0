//! Imports of files as people save them. Each yields the intended entries, or one message that
//! names the cause of the failure.

mod limits;
mod misreads;
mod signals;

use std::io::Write;
use std::process::Output;

use tempfile::TempDir;

use crate::harness::{Cluster, assert_success, kvctl};

/// One node, a directory for files, and a new keyspace for each import.
struct Desk {
    cluster: Cluster,
    directory: TempDir,
    keyspaces: std::cell::Cell<u32>,
}

impl Desk {
    fn new() -> Self {
        let cluster = Cluster::start(1, &["--engine", "memory"]);
        Self { cluster, directory: tempfile::tempdir().unwrap(), keyspaces: 0.into() }
    }

    fn keyspace(&self, flags: &[&str]) -> String {
        let name = format!("k{}", self.keyspaces.replace(self.keyspaces.get() + 1));
        self.cluster.run("n1", &[&["keyspace", "create", &name], flags].concat());
        name
    }

    fn import_into(&self, keyspace: &str, name: &str, saved: &[u8], flags: &[&str]) -> Output {
        let path = self.directory.path().join(name);
        std::fs::write(&path, saved).unwrap();
        let import = [&["-k", keyspace, "import", path.to_str().unwrap()], flags].concat();
        kvctl(&self.cluster.node("n1").client, &import, b"")
    }

    fn export(&self, keyspace: &str) -> String {
        let lines = self.cluster.run("n1", &["-k", keyspace, "export", "--format", "jsonl"]);
        let mut lines: Vec<&str> = lines.lines().collect();
        lines.sort_unstable();
        lines.join("\n")
    }

    /// Imports a file into a new keyspace. Returns an export of that keyspace, and the import's
    /// output.
    fn import(&self, name: &str, saved: &[u8], flags: &[&str]) -> (String, Output) {
        let keyspace = self.keyspace(&[]);
        let output = self.import_into(&keyspace, name, saved, flags);
        (self.export(&keyspace), output)
    }

    /// Asserts that importing a file stores `expected` and prints nothing to standard error.
    fn gives(&self, name: &str, saved: &[u8], flags: &[&str], expected: &str) {
        let (found, output) = self.import(name, saved, flags);
        assert_success(&output, name);
        assert_eq!(
            (found.as_str(), said(&output)),
            (expected, ""),
            "{name}: {}",
            saved.escape_ascii()
        );
    }

    /// Asserts that importing a file stores nothing and prints one message that contains `words`.
    fn refuses(&self, name: &str, saved: &[u8], flags: &[&str], words: &[&str]) {
        let (found, output) = self.import(name, saved, flags);
        assert_eq!(
            (output.status.code(), found.as_str()),
            (Some(4), ""),
            "{name}: {}",
            said(&output)
        );
        assert_eq!(said(&output).lines().count(), 1, "{}", said(&output));
        assert_words(&output, words);
    }
}

fn said(output: &Output) -> &str {
    str::from_utf8(&output.stderr).unwrap()
}

fn assert_words(output: &Output, words: &[&str]) {
    for word in words {
        assert!(said(output).contains(word), "{word:?} not found in: {}", said(output));
    }
}

const ONE: &str = r#"{"key":"a","value":"b"}"#;
const TWO: &str = "{\"key\":\"a\",\"value\":\"b\"}\n{\"key\":\"c\",\"value\":\"d\"}";

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect()
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(text).unwrap();
    packed.finish().unwrap()
}

fn zstd(text: &[u8]) -> Vec<u8> {
    let mut packed = ::zstd::Encoder::new(Vec::new(), 1).unwrap();
    packed.include_checksum(true).unwrap();
    packed.write_all(text).unwrap();
    packed.finish().unwrap()
}

#[test]
fn a_byte_order_mark_is_no_part_of_the_first_key() {
    let desk = Desk::new();
    for (name, text) in [("bom.tsv", "a\tb\n"), ("bom.jsonl", ONE), ("bom.csv", "key,value\na,b\n")]
    {
        desk.gives(name, format!("\u{feff}{text}").as_bytes(), &[], ONE);
    }
}

#[test]
fn utf_16_is_converted_and_kept_as_it_is_only_on_demand() {
    let desk = Desk::new();
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        desk.gives("utf16.tsv", &utf16("a\tb", to_bytes), &[], ONE);
        desk.gives("utf16.jsonl", &utf16(ONE, to_bytes), &[], ONE);
        desk.gives("utf16.csv", &utf16("key;value\r\na;b\r\n", to_bytes), &[], ONE);
    }
    let as_it_is = r#"{"key":"//5hAA==","key_encoding":"base64","value":"\u0000b\u0000"}"#;
    desk.gives("utf16.tsv", &utf16("a\tb", u16::to_le_bytes), &["--encoding", "bytes"], as_it_is);
}

#[test]
fn a_compressed_file_is_read_or_refused_with_what_unpacks_it() {
    let desk = Desk::new();
    desk.gives("packed.tsv.gz", &gzip(b"a\tb\n"), &[], ONE);
    desk.gives("packed.jsonl.GZ", &gzip(ONE.as_bytes()), &[], ONE);
    desk.gives("packed", &gzip(b"a\tb\n"), &[], ONE);
    desk.gives("packed.csv.zst", &zstd::encode_all(&b"key,value\na,b"[..], 1).unwrap(), &[], ONE);
    desk.refuses("packed.tsv.xz", b"\xfd7zXZ\0\0\x04", &[], &["compressed with xz", "`xz -d`"]);
    desk.refuses("book.xlsx", b"PK\x03\x04\x14\0", &[], &["save the sheet as CSV"]);
}

#[test]
fn old_text_is_stored_as_it_is_with_one_note_that_names_its_line() {
    let desk = Desk::new();
    let (found, output) = desk.import("old.tsv", b"a\tb\nk\tcaf\xe9\nl\tcaf\xe9\n", &[]);
    assert_success(&output, "old.tsv");
    assert!(found.contains(r#""value":"Y2Fm6Q==""#), "{found}");
    assert_eq!(said(&output).lines().count(), 1, "{}", said(&output));
    assert_words(&output, &["old.tsv line 2", "old code page", "--encoding windows-1252"]);
    let converted = "{\"key\":\"k\",\"value\":\"caf\u{e9}\"}";
    desk.gives("old.tsv", b"k\tcaf\xe9\n", &["--encoding", "windows-1252"], converted);
}

#[test]
fn blank_lines_are_no_pairs() {
    let desk = Desk::new();
    desk.gives("blank.tsv", b"a\tb\n\n", &[], ONE);
    desk.gives("blank.jsonl", format!("{ONE}\n\n").as_bytes(), &[], ONE);
    desk.gives("blank.csv", b"key,value\n\n,\na,b\n\n", &[], ONE);
}

#[test]
fn lines_end_as_on_any_system() {
    let desk = Desk::new();
    for end in ["\n", "\r\n", "\r"] {
        desk.gives("ends.tsv", "a\tb\nc\td\n".replace('\n', end).as_bytes(), &[], TWO);
        desk.gives("ends.jsonl", format!("{TWO}\n").replace('\n', end).as_bytes(), &[], TWO);
        desk.gives("ends.csv", "key,value\na,b\nc,d\n".replace('\n', end).as_bytes(), &[], TWO);
    }
}

#[test]
fn a_name_in_capitals_tells_the_format_too() {
    let desk = Desk::new();
    desk.gives("CAPITALS.JSONL", ONE.as_bytes(), &[], ONE);
    desk.gives("CAPITALS.CSV", b"KEY,VALUE\na,b", &[], ONE);
    desk.gives("CAPITALS", ONE.as_bytes(), &["--format", "JSONL"], ONE);
}

#[test]
fn csv_is_read_by_its_name_and_told_once_where_it_is_taken_for_tsv() {
    let desk = Desk::new();
    let (found, output) = desk.import("comma.csv", b"a,b\n", &[]);
    assert_success(&output, "comma.csv");
    assert_eq!(found, ONE);
    let many = "a,b\n".repeat(100);
    desk.refuses("comma.tsv", many.as_bytes(), &[], &["looks like csv", "--format csv"]);
    desk.refuses("comma.txt", b"a;b\nc;d\n", &[], &["looks like csv"]);
    let (_, output) = desk.import("asked.csv", many.as_bytes(), &["--format", "tsv"]);
    assert_eq!(said(&output).matches("looks like csv").count(), 1, "{}", said(&output));
}

#[test]
fn a_format_that_is_asked_for_is_never_refused() {
    let desk = Desk::new();
    let empty = "{\"key\":\"user,1\",\"value\":\"\"}\n{\"key\":\"user,2\",\"value\":\"\"}";
    desk.gives("empty.tsv", b"user,1\t\nuser,2\t\n", &[], empty);
    // The first lines are invalid, but that does not stop the import of later ones.
    let late = format!("{}a\tb\n", "x,y\n".repeat(30));
    let (found, output) = desk.import("late.tsv", late.as_bytes(), &["--format", "tsv"]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
    assert_words(&output, &["30 lines"]);
}

#[test]
fn a_quote_that_is_not_closed_stops_an_import_with_the_line_to_go_on_from() {
    let desk = Desk::new();
    let rows: String = (0..20).map(|n| format!("k{n},v\n")).collect();
    let (found, output) =
        desk.import("quote.csv", format!("key,value\n{rows}x,\"y\nz,1\n").as_bytes(), &[]);
    assert_eq!((output.status.code(), found.lines().count()), (Some(4), 20), "{}", said(&output));
    assert_words(&output, &["begins on line 22", "is a quote not closed", "--from-line 22"]);
}

#[test]
fn half_an_array_on_one_line_is_told_to_be_imported_from_that_line_again() {
    let desk = Desk::new();
    let half = r#"[{"key":"a","value":"1"},{"key":"b","value":"2"},"#;
    let (found, output) = desk.import("half.json", half.as_bytes(), &[]);
    assert_eq!((output.status.code(), found.lines().count()), (Some(4), 2), "{}", said(&output));
    assert_words(&output, &["begins on line 1 has no end", "go on with --from-line 1"]);
}

#[test]
fn many_small_pairs_are_imported_where_a_pair_may_be_large() {
    let cluster = Cluster::found(1, &["--max-pair", "1MiB"], &["--engine", "memory"]);
    let file: String = (0..20_000).map(|n| format!("k{n}\tv\n")).collect();
    let output = kvctl(&cluster.node("n1").client, &["import", "-"], file.as_bytes());
    assert_success(&output, "import");
    assert!(String::from_utf8_lossy(&output.stdout).contains("imported 20000 pairs"));
}

#[test]
fn columns_of_csv_are_named_and_others_become_one_object() {
    let desk = Desk::new();
    let file =
        "Customers;;\r\nid;name;note\r\n1;Ada;\"two\r\nlines; and \"\"quotes\"\"\"\r\n".as_bytes();
    let object = concat!(
        r#"{"key":"1","value":"#,
        r#""{\"name\":\"Ada\",\"note\":\"two\\r\\nlines; and \\\"quotes\\\"\"}"}"#
    );
    let (found, output) = desk.import("customers.csv", file, &["--key", "id"]);
    assert_success(&output, "customers.csv");
    assert_eq!(found, object);
    let (found, _) = desk.import("customers.csv", file, &["--key", "id", "--value", "name"]);
    assert_eq!(found, r#"{"key":"1","value":"Ada"}"#);
    desk.refuses("customers.csv", file, &[], &["--key", "id, name, note"]);
}

#[test]
fn json_is_read_as_lines_an_array_or_an_object() {
    let desk = Desk::new();
    desk.gives("object.json", ONE.as_bytes(), &[], ONE);
    desk.gives("array.json", format!("[{}]", TWO.replace('\n', ",\n")).as_bytes(), &[], TWO);
    desk.gives("pretty.json", b"{\n  \"key\": \"a\",\n  \"value\": \"b\"\n}\n", &[], ONE);
    desk.gives("lines.ndjson", TWO.as_bytes(), &[], TWO);
    desk.refuses("object.txt", ONE.as_bytes(), &[], &["looks like jsonl", "--format jsonl"]);
    desk.refuses("pairs.jsonl", b"a\tb\n", &[], &["by its name", "looks like tsv"]);
}

#[test]
fn seconds_in_the_place_of_milliseconds_are_noticed_with_their_line() {
    let desk = Desk::new();
    let file = format!("{ONE}\n{}\n", r#"{"key":"c","value":"d","expires_at":4102444800}"#);
    let (found, output) = desk.import("seconds.jsonl", file.as_bytes(), &[]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
    assert_words(
        &output,
        &["line 2: expires_at is in milliseconds; 4102444800 is in February 1970"],
    );
}

#[test]
fn what_had_expired_is_counted_and_named() {
    let desk = Desk::new();
    let gone =
        |key: &str| format!("{{\"key\":\"{key}\",\"value\":\"x\",\"expires_at\":1700000000000}}\n");
    let file = ["p", "q", "r", "s"].map(gone).concat() + ONE;
    let (found, output) = desk.import("gone.jsonl", file.as_bytes(), &[]);
    assert_success(&output, "gone.jsonl");
    assert_eq!(found, ONE);
    assert_words(&output, &["4 of ", "`p` (line 1), `q` (line 2), `r` (line 3), ..."]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("left away 4 that had expired"));
}

#[test]
fn a_value_that_never_expires_outlives_the_lifetime_of_its_keyspace() {
    let desk = Desk::new();
    let end = |keyspace: &str, key: &str| {
        let found = desk.cluster.run("n1", &["-k", keyspace, "-o", "json", "get", key]);
        serde_json::from_str::<serde_json::Value>(&found).unwrap()["values"][0]["expires_at"]
            .clone()
    };
    let import = |file: &str, flags: &[&str]| {
        let keyspace = desk.keyspace(&["--ttl", "1h"]);
        let output = desk.import_into(&keyspace, "file.jsonl", file.as_bytes(), flags);
        assert_success(&output, file);
        (keyspace, output)
    };
    let (keyspace, _) = import(r#"{"key":"a","value":"b","expires_at":null}"#, &[]);
    assert!(end(&keyspace, "a").is_null());
    let exported = desk.export(&keyspace);
    assert!(end(&import(&exported, &[]).0, "a").is_null(), "{exported}");
    // Without `expires_at`, the keyspace's TTL or the import's flags decide.
    let (keyspace, output) = import(ONE, &[]);
    assert!(end(&keyspace, "a").is_u64());
    assert_words(&output, &["live for 1h", "--no-ttl"]);
    assert!(end(&import(ONE, &["--no-ttl"]).0, "a").is_null());
    // Exports of the first release omit `expires_at` for values that never expire.
    let earlier = format!("{ONE}\n{}", r#"{"key":"c","value":"d","expires_at":4102444800000}"#);
    let (keyspace, output) = import(&earlier, &[]);
    assert!(end(&keyspace, "a").is_null());
    assert_eq!(end(&keyspace, "c"), 4_102_444_800_000_u64);
    assert_words(&output, &["never expire (1 of them)"]);
}

#[test]
fn a_packed_file_that_is_damaged_is_called_so() {
    let desk = Desk::new();
    for (name, mut packed, checksum) in
        [("dump.tsv.gz", gzip(b"a\tb\nc\td\n"), 8), ("dump.tsv.zst", zstd(b"a\tb\nc\td\n"), 4)]
    {
        let at = packed.len() - checksum;
        packed[at] ^= 1;
        let (_, output) = desk.import(name, &packed, &[]);
        assert_eq!(output.status.code(), Some(4));
        assert_words(&output, &["It is damaged", "Import the whole again"]);
        assert!(!said(&output).contains("permission"), "{}", said(&output));
    }
}

#[test]
fn an_export_goes_to_a_file_and_on_with_one_of_the_same_cluster() {
    let desk = Desk::new();
    let keyspace = desk.keyspace(&[]);
    let export = |name: &str, flags: &[&str]| {
        let path = desk.directory.path().join(name);
        let export = [&["-k", &keyspace, "export", path.to_str().unwrap()], flags].concat();
        desk.cluster.kvctl("n1", &export)
    };
    let output = export("", &[]);
    assert_eq!(output.status.code(), Some(2));
    assert_words(&output, &["is a directory"]);
    let write = |name: &str, text: &str| {
        std::fs::write(desk.directory.path().join(name), text).unwrap();
    };
    write("dump.tsv.partial", "a\tb\n");
    write(
        "dump.tsv.partial.cursor",
        &format!(
            r#"{{"cursor":"3.6b","bytes":4,"pairs":1,"carried":2,"keyspace":"{keyspace}",
                 "format":"tsv","origin":["4f2a",7]}}"#
        ),
    );
    let output = export("dump.tsv", &["--resume"]);
    assert_eq!(output.status.code(), Some(2));
    assert_words(&output, &["another keyspace or cluster"]);
}

#[test]
fn ten_bad_lines_are_shown_and_the_others_counted() {
    let desk = Desk::new();
    let (found, output) =
        desk.import("bad.tsv", format!("a\tb\n{}", "no tab\n".repeat(500)).as_bytes(), &[]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
    assert_eq!(
        said(&output).lines().filter(|line| line.contains("no tab")).count(),
        10,
        "{}",
        said(&output)
    );
    assert_words(&output, &["line 11: ", "only counted", "500 lines"]);
}

#[test]
fn an_export_refuses_a_name_that_it_cannot_keep() {
    let desk = Desk::new();
    for name in ["a.csv", "a.XLSX", "a.tsv.gz"] {
        let path = desk.directory.path().join(name);
        let output = desk.cluster.kvctl("n1", &["export", path.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(2), "{}", said(&output));
        assert_words(&output, &[name, "tsv or jsonl"]);
        assert!(!path.exists());
    }
}
