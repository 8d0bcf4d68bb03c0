//! Imports of files as people save them. Each yields the intended entries, or one message that
//! names the cause of the failure.

#[cfg(feature = "slow")]
mod limits;
#[cfg(feature = "slow")]
mod misreads;
#[cfg(feature = "slow")]
mod signals;

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;

use crate::harness::{Cluster, SharedCluster, assert_success, binary, finish, kvctl};

static CLUSTER: SharedCluster =
    SharedCluster::new(|| Cluster::start(1, &["--engine", "memory", "--partitions", "8"]));

/// A shared node, a directory for files, and a new keyspace for each import.
struct Fixture {
    cluster: Arc<Cluster>,
    directory: TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self { cluster: CLUSTER.get(), directory: tempfile::tempdir().unwrap() }
    }

    fn keyspace(&self, flags: &[&str]) -> String {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("k{}", NEXT.fetch_add(1, Ordering::Relaxed));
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
    fn assert_imports(&self, name: &str, saved: &[u8], flags: &[&str], expected: &str) {
        let (found, output) = self.import(name, saved, flags);
        assert_success(&output, name);
        assert_eq!(
            (found.as_str(), stderr_of(&output)),
            (expected, ""),
            "{name}: {}",
            saved.escape_ascii()
        );
    }

    /// Asserts that importing a file stores nothing and prints one message that contains `words`.
    fn assert_rejects(&self, name: &str, saved: &[u8], flags: &[&str], words: &[&str]) {
        let (found, output) = self.import(name, saved, flags);
        assert_eq!(
            (output.status.code(), found.as_str()),
            (Some(4), ""),
            "{name}: {}",
            stderr_of(&output)
        );
        assert_eq!(stderr_of(&output).lines().count(), 1, "{}", stderr_of(&output));
        assert_words(&output, words);
    }
}

fn stderr_of(output: &Output) -> &str {
    str::from_utf8(&output.stderr).unwrap()
}

fn assert_words(output: &Output, words: &[&str]) {
    for word in words {
        assert!(stderr_of(output).contains(word), "{word:?} not found in: {}", stderr_of(output));
    }
}

const ONE: &str = r#"{"key":"a","value":"b"}"#;
const TWO: &str = "{\"key\":\"a\",\"value\":\"b\"}\n{\"key\":\"c\",\"value\":\"d\"}";

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect()
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    compressed.write_all(text).unwrap();
    compressed.finish().unwrap()
}

fn zstd(text: &[u8]) -> Vec<u8> {
    let mut compressed = ::zstd::Encoder::new(Vec::new(), 1).unwrap();
    compressed.include_checksum(true).unwrap();
    compressed.write_all(text).unwrap();
    compressed.finish().unwrap()
}

#[test]
fn a_byte_order_mark_is_not_part_of_the_first_key() {
    let fixture = Fixture::new();
    for (name, text) in [("bom.tsv", "a\tb\n"), ("bom.jsonl", ONE), ("bom.csv", "key,value\na,b\n")]
    {
        fixture.assert_imports(name, format!("\u{feff}{text}").as_bytes(), &[], ONE);
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn utf_16_is_converted_unless_the_encoding_is_bytes() {
    let fixture = Fixture::new();
    for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        fixture.assert_imports("utf16.tsv", &utf16("a\tb", to_bytes), &[], ONE);
        fixture.assert_imports("utf16.jsonl", &utf16(ONE, to_bytes), &[], ONE);
        fixture.assert_imports("utf16.csv", &utf16("key;value\r\na;b\r\n", to_bytes), &[], ONE);
    }
    let as_it_is = r#"{"key":"//5hAA==","key_encoding":"base64","value":"\u0000b\u0000"}"#;
    fixture.assert_imports(
        "utf16.tsv",
        &utf16("a\tb", u16::to_le_bytes),
        &["--encoding", "bytes"],
        as_it_is,
    );
}

#[test]
fn a_compressed_file_is_read_or_rejected_with_advice() {
    let fixture = Fixture::new();
    fixture.assert_imports("packed.tsv.gz", &gzip(b"a\tb\n"), &[], ONE);
    fixture.assert_imports("packed.jsonl.GZ", &gzip(ONE.as_bytes()), &[], ONE);
    fixture.assert_imports("packed", &gzip(b"a\tb\n"), &[], ONE);
    fixture.assert_imports(
        "packed.csv.zst",
        &zstd::encode_all(&b"key,value\na,b"[..], 1).unwrap(),
        &[],
        ONE,
    );
    fixture.assert_rejects(
        "packed.tsv.xz",
        b"\xfd7zXZ\0\0\x04",
        &[],
        &["compressed with xz", "`xz -d`"],
    );
    fixture.assert_rejects("book.xlsx", b"PK\x03\x04\x14\0", &[], &["save the sheet as CSV"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn legacy_encodings_are_stored_unchanged_with_one_note() {
    let fixture = Fixture::new();
    let (found, output) = fixture.import("old.tsv", b"a\tb\nk\tcaf\xe9\nl\tcaf\xe9\n", &[]);
    assert_success(&output, "old.tsv");
    assert!(found.contains(r#""value":"Y2Fm6Q==""#), "{found}");
    assert_eq!(stderr_of(&output).lines().count(), 1, "{}", stderr_of(&output));
    assert_words(&output, &["old.tsv line 2", "legacy code page", "--encoding windows-1252"]);
    let converted = "{\"key\":\"k\",\"value\":\"caf\u{e9}\"}";
    fixture.assert_imports("old.tsv", b"k\tcaf\xe9\n", &["--encoding", "windows-1252"], converted);
}

#[test]
fn blank_lines_are_skipped() {
    let fixture = Fixture::new();
    fixture.assert_imports("blank.tsv", b"a\tb\n\n", &[], ONE);
    fixture.assert_imports("blank.jsonl", format!("{ONE}\n\n").as_bytes(), &[], ONE);
    fixture.assert_imports("blank.csv", b"key,value\n\n,\na,b\n\n", &[], ONE);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn all_line_endings_are_accepted() {
    let fixture = Fixture::new();
    for end in ["\n", "\r\n", "\r"] {
        fixture.assert_imports("ends.tsv", "a\tb\nc\td\n".replace('\n', end).as_bytes(), &[], TWO);
        fixture.assert_imports(
            "ends.jsonl",
            format!("{TWO}\n").replace('\n', end).as_bytes(),
            &[],
            TWO,
        );
        fixture.assert_imports(
            "ends.csv",
            "key,value\na,b\nc,d\n".replace('\n', end).as_bytes(),
            &[],
            TWO,
        );
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn format_names_and_extensions_are_case_insensitive() {
    let fixture = Fixture::new();
    fixture.assert_imports("CAPITALS.JSONL", ONE.as_bytes(), &[], ONE);
    fixture.assert_imports("CAPITALS.CSV", b"KEY,VALUE\na,b", &[], ONE);
    fixture.assert_imports("CAPITALS", ONE.as_bytes(), &["--format", "JSONL"], ONE);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn csv_is_detected_by_extension_and_reported_once_if_read_as_tsv() {
    let fixture = Fixture::new();
    let (found, output) = fixture.import("comma.csv", b"a,b\n", &[]);
    assert_success(&output, "comma.csv");
    assert_eq!(found, ONE);
    let many = "a,b\n".repeat(100);
    fixture.assert_rejects("comma.tsv", many.as_bytes(), &[], &["looks like csv", "--format csv"]);
    fixture.assert_rejects("comma.txt", b"a;b\nc;d\n", &[], &["looks like csv"]);
    let (_, output) = fixture.import("asked.csv", many.as_bytes(), &["--format", "tsv"]);
    assert_eq!(stderr_of(&output).matches("looks like csv").count(), 1, "{}", stderr_of(&output));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_explicit_format_is_never_overridden() {
    let fixture = Fixture::new();
    let empty = "{\"key\":\"user,1\",\"value\":\"\"}\n{\"key\":\"user,2\",\"value\":\"\"}";
    fixture.assert_imports("empty.tsv", b"user,1\t\nuser,2\t\n", &[], empty);
    // The first lines are invalid, but that does not stop the import of later ones.
    let late = format!("{}a\tb\n", "x,y\n".repeat(30));
    let (found, output) = fixture.import("late.tsv", late.as_bytes(), &["--format", "tsv"]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
    assert_words(&output, &["30 lines"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_unclosed_quote_stops_an_import_with_the_resume_line() {
    let fixture = Fixture::new();
    let rows: String = (0..20).map(|n| format!("k{n},v\n")).collect();
    let (found, output) =
        fixture.import("quote.csv", format!("key,value\n{rows}x,\"y\nz,1\n").as_bytes(), &[]);
    assert_eq!(
        (output.status.code(), found.lines().count()),
        (Some(4), 20),
        "{}",
        stderr_of(&output)
    );
    assert_words(&output, &["starts on line 22", "is a closing quote missing", "--from-line 22"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_truncated_single_line_array_resumes_from_that_line() {
    let fixture = Fixture::new();
    let half = r#"[{"key":"a","value":"1"},{"key":"b","value":"2"},"#;
    let (found, output) = fixture.import("half.json", half.as_bytes(), &[]);
    assert_eq!(
        (output.status.code(), found.lines().count()),
        (Some(4), 2),
        "{}",
        stderr_of(&output)
    );
    assert_words(&output, &["starts on line 1 has no end", "resume with --from-line 1"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn many_small_entries_import_under_a_large_size_limit() {
    let cluster = Cluster::bootstrap(1, &["--max-pair", "1MiB"], &["--engine", "memory"]);
    let file: String = (0..20_000).map(|n| format!("k{n}\tv\n")).collect();
    let output =
        kvctl(&cluster.node("n1").client, &["import", "-", "--timeout", "1m"], file.as_bytes());
    assert_success(&output, "import");
    assert!(String::from_utf8_lossy(&output.stdout).contains("imported 20000 entries"));
}

#[test]
fn csv_columns_are_selected_by_name_or_combined_into_json() {
    let fixture = Fixture::new();
    let file =
        "Customers;;\r\nid;name;note\r\n1;Ada;\"two\r\nlines; and \"\"quotes\"\"\"\r\n".as_bytes();
    let object = concat!(
        r#"{"key":"1","value":"#,
        r#""{\"name\":\"Ada\",\"note\":\"two\\r\\nlines; and \\\"quotes\\\"\"}"}"#
    );
    let (found, output) = fixture.import("customers.csv", file, &["--key", "id"]);
    assert_success(&output, "customers.csv");
    assert_eq!(found, object);
    let (found, _) = fixture.import("customers.csv", file, &["--key", "id", "--value", "name"]);
    assert_eq!(found, r#"{"key":"1","value":"Ada"}"#);
    fixture.assert_rejects("customers.csv", file, &[], &["--key", "id, name, note"]);
}

#[test]
fn json_is_read_as_lines_an_array_or_an_object() {
    let fixture = Fixture::new();
    fixture.assert_imports("object.json", ONE.as_bytes(), &[], ONE);
    fixture.assert_imports(
        "array.json",
        format!("[{}]", TWO.replace('\n', ",\n")).as_bytes(),
        &[],
        TWO,
    );
    fixture.assert_imports(
        "pretty.json",
        b"{\n  \"key\": \"a\",\n  \"value\": \"b\"\n}\n",
        &[],
        ONE,
    );
    fixture.assert_imports("lines.ndjson", TWO.as_bytes(), &[], TWO);
    fixture.assert_imports("lines.txt", TWO.as_bytes(), &[], TWO);
    fixture.assert_rejects(
        "object.tsv",
        ONE.as_bytes(),
        &[],
        &["looks like jsonl", "--format jsonl"],
    );
    fixture.assert_rejects("pairs.jsonl", b"a\tb\n", &[], &["based on its name", "looks like tsv"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_expiry_in_seconds_is_rejected_with_its_line() {
    let fixture = Fixture::new();
    let file = format!("{ONE}\n{}\n", r#"{"key":"c","value":"d","expires_at":4102444800}"#);
    let (found, output) = fixture.import("seconds.jsonl", file.as_bytes(), &[]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
    assert_words(
        &output,
        &["line 2: expires_at is in milliseconds; 4102444800 is in February 1970"],
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn expired_entries_are_counted_and_named() {
    let fixture = Fixture::new();
    let gone =
        |key: &str| format!("{{\"key\":\"{key}\",\"value\":\"x\",\"expires_at\":1700000000000}}\n");
    let file = ["p", "q", "r", "s"].map(gone).concat() + ONE;
    let (found, output) = fixture.import("gone.jsonl", file.as_bytes(), &[]);
    assert_success(&output, "gone.jsonl");
    assert_eq!(found, ONE);
    assert_words(&output, &["4 of ", "`p` (line 1), `q` (line 2), `r` (line 3), ..."]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("skipped 4 that had expired"));
}

#[test]
fn a_null_expiry_overrides_the_keyspace_ttl() {
    let fixture = Fixture::new();
    let end = |keyspace: &str, key: &str| {
        let found = fixture.cluster.run("n1", &["-k", keyspace, "-o", "json", "get", key]);
        serde_json::from_str::<serde_json::Value>(&found).unwrap()["values"][0]["expires_at"]
            .clone()
    };
    let import = |file: &str, flags: &[&str]| {
        let keyspace = fixture.keyspace(&["--ttl", "1h"]);
        let output = fixture.import_into(&keyspace, "file.jsonl", file.as_bytes(), flags);
        assert_success(&output, file);
        (keyspace, output)
    };
    let (keyspace, _) = import(r#"{"key":"a","value":"b","expires_at":null}"#, &[]);
    assert!(end(&keyspace, "a").is_null());
    let exported = fixture.export(&keyspace);
    assert!(end(&import(&exported, &[]).0, "a").is_null(), "{exported}");
    // Without `expires_at`, the keyspace's TTL or the import's flags decide.
    let (keyspace, output) = import(ONE, &[]);
    assert!(end(&keyspace, "a").is_u64());
    assert_words(&output, &["expire after 1h", "--no-ttl"]);
    assert!(end(&import(ONE, &["--no-ttl"]).0, "a").is_null());
    // Exports of the first release omit `expires_at` for values that never expire.
    let earlier = format!("{ONE}\n{}", r#"{"key":"c","value":"d","expires_at":4102444800000}"#);
    let (keyspace, output) = import(&earlier, &[]);
    assert!(end(&keyspace, "a").is_null());
    assert_eq!(end(&keyspace, "c"), 4_102_444_800_000_u64);
    assert_words(&output, &["never expire, because others in the file have one (1 of them)"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_corrupt_compressed_file_is_reported_as_corrupt() {
    let fixture = Fixture::new();
    for (name, mut compressed, checksum) in
        [("dump.tsv.gz", gzip(b"a\tb\nc\td\n"), 8), ("dump.tsv.zst", zstd(b"a\tb\nc\td\n"), 4)]
    {
        let at = compressed.len() - checksum;
        compressed[at] ^= 1;
        let (_, output) = fixture.import(name, &compressed, &[]);
        assert_eq!(output.status.code(), Some(4));
        assert_words(&output, &["The file is corrupt", "Import all of it again"]);
        assert!(!stderr_of(&output).contains("permission"), "{}", stderr_of(&output));
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_export_rejects_a_directory_and_a_cursor_of_another_cluster() {
    let fixture = Fixture::new();
    let keyspace = fixture.keyspace(&[]);
    let export = |name: &str, flags: &[&str]| {
        let path = fixture.directory.path().join(name);
        let export = [&["-k", &keyspace, "export", path.to_str().unwrap()], flags].concat();
        fixture.cluster.kvctl("n1", &export)
    };
    let output = export("", &[]);
    assert_eq!(output.status.code(), Some(2));
    assert_words(&output, &["is a directory"]);
    let write = |name: &str, text: &str| {
        std::fs::write(fixture.directory.path().join(name), text).unwrap();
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
fn an_export_drops_siblings_or_an_expiry_only_on_request() {
    let fixture = Fixture::new();
    let causal = fixture.keyspace(&["--mode", "causal"]);
    for value in ["milk", "bread"] {
        fixture.cluster.run("n1", &["-k", &causal, "put", "cart", value]);
    }
    let expiring = fixture.keyspace(&[]);
    fixture.cluster.run("n1", &["-k", &expiring, "put", "code", "7", "--ttl", "1h"]);
    for (keyspace, name, lost) in [
        (&causal, "carts.rdb", "siblings of `cart`"),
        (&causal, "carts.tsv", "siblings of `cart`"),
        (&expiring, "codes.tsv", "expiry of `code`"),
    ] {
        let path = fixture.directory.path().join(name);
        let export = ["-k", keyspace, "export", path.to_str().unwrap()];
        let refused = fixture.cluster.kvctl("n1", &export);
        assert_eq!((refused.status.code(), path.exists()), (Some(4), false), "{name}");
        assert_words(&refused, &[lost, "--accept-loss"]);
        fixture.cluster.run("n1", &[&export[..], &["--accept-loss"]].concat());
        assert!(path.exists(), "{name}");
    }
}

#[test]
fn ten_bad_lines_are_shown_and_the_others_counted() {
    let fixture = Fixture::new();
    let (found, output) =
        fixture.import("bad.tsv", format!("a\tb\n{}", "no tab\n".repeat(500)).as_bytes(), &[]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
    assert_eq!(
        stderr_of(&output).lines().filter(|line| line.contains("no tab")).count(),
        10,
        "{}",
        stderr_of(&output)
    );
    assert_words(&output, &["line 11: ", "only counted", "500 lines"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_export_rejects_unsupported_extensions() {
    let fixture = Fixture::new();
    for name in ["a.csv", "a.XLSX", "a.tsv.gz"] {
        let path = fixture.directory.path().join(name);
        let output = fixture.cluster.kvctl("n1", &["export", path.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(2), "{}", stderr_of(&output));
        assert_words(&output, &[name, "tsv or jsonl"]);
        assert!(!path.exists());
    }
}

#[test]
fn an_export_and_an_import_without_flags_lose_nothing() {
    let fixture = Fixture::new();
    let causal = || fixture.keyspace(&["--mode", "causal"]);
    let source = causal();
    for put in [&["code", "839201", "--ttl", "1h"][..], &["cart", "milk"], &["cart", "bread"]] {
        fixture.cluster.run("n1", &[&["-k", &source, "put"], put].concat());
    }
    let dump = fixture.cluster.run("n1", &["-k", &source, "export"]);
    let from_file = causal();
    assert_success(&fixture.import_into(&from_file, "dump", dump.as_bytes(), &[]), "a file");
    let from_pipe = causal();
    let import = ["-k", &from_pipe, "import", "-"];
    assert_success(&kvctl(&fixture.cluster.node("n1").client, &import, dump.as_bytes()), "a pipe");
    for copy in [from_file, from_pipe] {
        let exported = fixture.export(&copy);
        assert_eq!(exported.lines().last(), fixture.export(&source).lines().last());
        for part in ["expires_at", "milk", "bread"] {
            assert!(exported.contains(part), "{exported}");
        }
    }
}

#[test]
fn only_the_owner_can_read_exports_and_redirected_tokens() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    let directory = tempfile::tempdir().unwrap();
    cluster.run("n1", &["put", "card", "4111-0000"]);
    let script = "umask 022 && $0 backup create backups && $0 export 1 && $0 export > 2 && \
                  $0 backup export backups 3 && $0 backup export backups > 4 && \
                  $0 user create root --admin > 5 && $0 token create root -o json > 6";
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(binary("kvctl").get_program()).current_dir(directory.path());
    xtask::process::hide_contexts(&mut shell);
    shell.env("KVORUM_ENDPOINT", &cluster.node("n1").client);
    assert_success(&finish(shell), script);
    for name in ["1", "2", "3", "4", "5", "6"] {
        let file = std::fs::metadata(directory.path().join(name)).unwrap();
        assert!(file.len() > 0, "{name}");
        assert_eq!(file.permissions().mode() & 0o777, 0o600, "{name}");
    }
}

#[test]
fn a_key_that_would_lose_siblings_is_imported_only_if_that_is_accepted() {
    let fixture = Fixture::new();
    let line = |count: usize, bytes: usize| {
        let value = |number| format!(r#"{{"value":"{number:0bytes$}"}}"#);
        let values: Vec<_> = (0..count).map(value).collect();
        format!("{ONE}\n{{\"key\":\"cart\",\"values\":[{}]}}\n", values.join(","))
    };
    for (mode, dump, kept) in
        [("causal", line(101, 3), 100), ("causal", line(20, 10_000), 13), ("lww", line(2, 3), 1)]
    {
        let keyspace = fixture.keyspace(&["--mode", mode]);
        let refused = fixture.import_into(&keyspace, "dump", dump.as_bytes(), &[]);
        assert_eq!((refused.status.code(), fixture.export(&keyspace)), (Some(4), ONE.into()));
        assert_words(&refused, &["`cart`", "--accept-loss"]);
        let accepted = fixture.import_into(&keyspace, "dump", dump.as_bytes(), &["--accept-loss"]);
        assert_success(&accepted, mode);
        let stored = fixture.cluster.run("n1", &["-k", &keyspace, "get", "cart"]);
        let mut numbers: Vec<usize> = stored.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..kept));
    }
    // An expired sibling is no loss, and does not displace a live one.
    let expired =
        br#"{"key":"a","values":[{"value":"old","expires_at":1000000000000},{"value":"b"}]}"#;
    assert_eq!(fixture.import("dump", expired, &[]).0, ONE);
}
