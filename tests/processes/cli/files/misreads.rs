//! Ambiguous files: each is read as intended, or produces a message.

use super::{Fixture, ONE, TWO, assert_success, assert_words, gzip, stderr_of, utf16, zstd};

/// A tar archive of one small file, with this magic number.
fn tar(magic: &[u8], content: &[u8]) -> Vec<u8> {
    let mut archive = vec![0; 2048];
    let size = format!("{:011o}", content.len());
    let fields: [(usize, &[u8]); 5] = [
        (0, b"pairs.tsv"),
        (124, size.as_bytes()),
        (148, b"        0"),
        (257, magic),
        (512, content),
    ];
    for (at, field) in fields {
        archive[at..at + field.len()].copy_from_slice(field);
    }
    let sum: u32 = archive[..512].iter().copied().map(u32::from).sum();
    archive[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    archive
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn skippable_frames_are_ignored_and_gzip_members_are_joined() {
    let fixture = Fixture::new();
    for (magic, length) in [(0x184d_2a50_u32, 4_u32), (0x184d_2a5f, 100_000)] {
        let skipped = [magic.to_le_bytes(), length.to_le_bytes()].concat();
        let skipped = [skipped, vec![9; length as usize]].concat();
        let file = [skipped.clone(), zstd(b"a\tb\n"), skipped, zstd(b"c\td\n")].concat();
        fixture.assert_imports("parallel.tsv.zst", &file, &[], TWO);
    }
    let members = [gzip(b"a\tb\n"), gzip(b"c\td\n")].concat();
    fixture.assert_imports("members.tsv.gz", &members, &[], TWO);
    for garbage in [&b"no gzip header"[..], &[0; 512]] {
        let (_, output) = fixture.import("garbage.tsv.gz", &[&members[..], garbage].concat(), &[]);
        assert_words(&output, &["corrupt"]);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn archives_are_rejected_but_similar_text_is_not() {
    let fixture = Fixture::new();
    for magic in [&b"ustar  "[..], b""] {
        let archive = tar(magic, b"a\tb\n");
        for file in [gzip(&archive), zstd(&archive), archive] {
            fixture.assert_rejects("pairs", &file, &[], &["tar archive", "`tar -xf`"]);
        }
    }
    fixture.assert_rejects("book.xls", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\t", &[], &["as CSV"]);
    // Earlier versions export these without a byte-order mark.
    fixture.assert_imports(
        "old.tsv",
        b"P*M\x18\tvalue\n",
        &[],
        r#"{"key":"P*M\u0018","value":"value"}"#,
    );
    let value = format!("{}ustar{}", "v".repeat(255), "v".repeat(300));
    let pair = format!(r#"{{"key":"a","value":"{value}"}}"#);
    fixture.assert_imports("old.tsv", format!("a\t{value}\n").as_bytes(), &[], &pair);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn ambiguous_input_gets_one_note() {
    let fixture = Fixture::new();
    for (name, file, stored, words) in [
        ("f.csv", "a\tb\t\t\n", ONE, &["each row is a key and its value"][..]),
        ("f.tsv", "a\tC:\\temp\nb\tC:\\new\n", r"C:\temp", &["decoded", "--no-escapes"]),
        ("f.tsv", "a\t\"two\nlines\tb\"\n", "two", &["line 1", "quotes", "--format csv"]),
        ("f.jsonl", "", "", &["is empty"]),
    ] {
        let (found, output) = fixture.import(name, file.as_bytes(), &[]);
        assert_success(&output, file);
        assert!(found.contains(stored), "{file}: {found}");
        assert_eq!(stderr_of(&output).lines().count(), 1, "{file}: {}", stderr_of(&output));
        assert_words(&output, words);
    }
    for (file, stored, words) in [
        ("id\tname\ttown\n7\tA\tB\n", r"A\tB", ["line 1", "--format csv --key id"]),
        ("id\tname\n7\tAda\n", "Ada", ["if this is a header", "--key id"]),
        ("Land\tJahr\nPeru\t1821\n", "Peru", ["line 1", "if this is a header"]),
        ("a\tb\t\t\nc\td\t\t\n", r"b\t\t", ["line 1", "empty columns"]),
    ] {
        fixture.assert_rejects("f.tsv", file.as_bytes(), &[], &["line 1", "--format csv"]);
        let (found, output) = fixture.import("f.tsv", file.as_bytes(), &["--format", "tsv"]);
        assert_success(&output, file);
        assert!(found.contains(stored), "{file}: {found}");
        assert_eq!(stderr_of(&output).lines().count(), 1, "{file}: {}", stderr_of(&output));
        assert_words(&output, &words);
    }
    let (_, output) = fixture.import("f.tsv", b"id\tname\ttown\n7\tA\tB\n", &["--from-line", "2"]);
    assert_words(&output, &["line 2", "3 columns"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn escapes_can_be_turned_off() {
    let pair = r#"{"key":"dir","value":"C:\\temp\\\\new"}"#;
    Fixture::new().assert_imports("paths.tsv", b"dir\tC:\\temp\\\\new\n", &["--no-escapes"], pair);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn json_takes_any_rfc_3339_time_and_names_a_null_value() {
    let fixture = Fixture::new();
    let file = br#"{"key":"a","value":"b","expires_at":"2100-01-01 05:30:00+05:30"}"#;
    fixture.assert_imports(
        "offset.jsonl",
        file,
        &[],
        r#"{"key":"a","value":"b","expires_at":4102444800000}"#,
    );
    let (_, output) = fixture.import("null.jsonl", br#"{"key":"a","value":null}"#, &[]);
    assert_words(&output, &["\"value\" is null"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn fields_and_columns_are_dropped_only_on_request() {
    let fixture = Fixture::new();
    for (name, file, flags) in [
        ("f.csv", "key,value,ttl\na,b,60\n", &["--value", "value"][..]),
        ("f.jsonl", r#"{"key":"a","value":"b","ttl":60}"#, &["--accept-loss"]),
    ] {
        let (found, refused) = fixture.import(name, file.as_bytes(), &[]);
        assert_eq!((refused.status.code(), found.as_str()), (Some(4), ""), "{file}");
        assert_words(&refused, &["would be lost: ttl", flags[0]]);
        let (found, output) = fixture.import(name, file.as_bytes(), flags);
        assert_success(&output, file);
        assert_eq!(found, ONE);
        assert_words(&output, &["ttl"]);
    }
}

/// Asserts that a file is stored as one entry, with or without notes.
fn assert_stores(fixture: &Fixture, name: &str, file: &[u8], flags: &[&str], entry: [&str; 2]) {
    let (found, output) = fixture.import(name, file, flags);
    assert_success(&output, name);
    let [key, value] = entry.map(serde_json::Value::from);
    assert_eq!(found, format!(r#"{{"key":{key},"value":{value}}}"#), "{}", file.escape_ascii());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_decimal_comma_is_not_taken_for_the_separator() {
    let fixture = Fixture::new();
    let apple = ["apple", "1,50"];
    fixture.assert_rejects("f.csv", b"apple;1,50\n", &[], &["',' or ';'", "--separator"]);
    assert_stores(&fixture, "f.csv", b"apple;1,50\n", &["--separator", ";"], apple);
    assert_stores(&fixture, "f.csv", b"Prices, March\nkey;value\napple;1,50\n", &[], apple);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_header_is_found_below_a_title_and_between_spaces() {
    let fixture = Fixture::new();
    let titled = b"Exported,2026-03-01\nvalue,key\nb,a\n";
    fixture.assert_rejects("f.csv", titled, &[], &["title", "--from-line 2"]);
    fixture.assert_imports("f.csv", titled, &["--from-line", "2"], ONE);
    fixture.assert_imports("f.csv", b"key ; value\na ; b\n", &[], ONE);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn utf_16_without_a_mark_needs_its_encoding() {
    let fixture = Fixture::new();
    let unmarked = &utf16("price\t5 \u{20ac}\n", u16::to_le_bytes)[2..];
    fixture.assert_rejects("f.tsv", unmarked, &[], &["UTF-16", "--encoding utf-16le"]);
    assert_stores(
        &fixture,
        "f.tsv",
        unmarked,
        &["--encoding", "utf-16le"],
        ["price", "5 \u{20ac}"],
    );
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_marks_of_joined_files_are_not_part_of_keys() {
    let joined = "\u{feff}a\tb\n\u{feff}c\td\n";
    Fixture::new().assert_imports("joined.tsv", joined.as_bytes(), &[], TWO);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_expiry_may_have_any_offset_but_must_not_be_rounded() {
    let fixture = Fixture::new();
    let file = |expiry: &str| format!("key,value,expires_at\na,b,{expiry}\n").into_bytes();
    let (found, output) = fixture.import("f.csv", &file("4.10244E+12"), &[]);
    assert_eq!((output.status.code(), found.as_str()), (Some(4), ""));
    assert_words(&output, &["line 2", "4.10244E+12", "rounded"]);
    let expiring = r#"{"key":"a","value":"b","expires_at":4102444800000}"#;
    for expiry in ["2100-01-01T01:00:00+0100", "2100-01-01 00:00:00+00"] {
        fixture.assert_imports("f.csv", &file(expiry), &[], expiring);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn rows_that_share_a_key_are_reported_and_a_compound_key_keeps_them() {
    let fixture = Fixture::new();
    let carts = b"ada,tea,1\nada,milk,2\nbob,tea,3\n";
    let flags = |key| ["--columns", "user,item,count", "--key", key];
    let (found, output) = fixture.import("carts.csv", carts, &flags("user"));
    assert_success(&output, "--key user");
    assert_eq!(found.lines().count(), 2);
    assert_words(&output, &["1 of the entries", "replaced", "`ada` (line 2)", "--key '{a}/{b}'"]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 of them with a repeated key"));
    let (found, output) = fixture.import("carts", carts, &flags("{user}/{item}"));
    assert_eq!((found.lines().count(), stderr_of(&output)), (3, ""));
    assert!(found.starts_with(r#"{"key":"ada/milk","value":"{\"count\":\"2\"}"}"#), "{found}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn exports_of_cqlsh_etcd_and_consul_are_decoded() {
    let fixture = Fixture::new();
    let cqlsh = b"key,value\r\nada,{\\\"tea\\\": 1}\r\n";
    fixture.assert_rejects("f.csv", cqlsh, &[], &["backslash", "--format cqlsh"]);
    assert_stores(&fixture, "f.csv", cqlsh, &["--format", "cqlsh"], ["ada", r#"{"tea": 1}"#]);
    let etcd = br#"{"header":{"cluster_id":1,"revision":2},"kvs":[{"key":"YQ==",
        "create_revision":2,"mod_revision":2,"version":1,"value":"Yg=="}],"count":1}"#;
    assert_stores(&fixture, "etcd.json", etcd, &[], ["a", "b"]);
    let consul =
        b"[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"Yg==\"\n\t}\n]\n";
    fixture.assert_rejects("consul", consul, &[], &["base64", "--format consul"]);
    assert_stores(&fixture, "consul", consul, &["--format", "consul"], ["a", "b"]);
}
