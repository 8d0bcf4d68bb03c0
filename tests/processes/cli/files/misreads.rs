//! Ambiguous files: each is read as intended, or produces a message.

use super::{Fixture, ONE, TWO, assert_success, assert_words, gzip, stderr_of, zstd};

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
fn skippable_frames_and_padding_are_ignored() {
    let fixture = Fixture::new();
    for (magic, length) in [(0x184d_2a50_u32, 4_u32), (0x184d_2a5f, 100_000)] {
        let skipped = [magic.to_le_bytes(), length.to_le_bytes()].concat();
        let skipped = [skipped, vec![9; length as usize]].concat();
        let file = [skipped.clone(), zstd(b"a\tb\n"), skipped, zstd(b"c\td\n")].concat();
        fixture.assert_imports("parallel.tsv.zst", &file, &[], TWO);
    }
    let padded = [gzip(b"a\tb\n"), gzip(b"c\td\n"), vec![0; 100_000]].concat();
    fixture.assert_imports("padded.tsv.gz", &padded, &[], TWO);
    let (_, output) =
        fixture.import("garbage.tsv.gz", &[&padded[..], b"no gzip header"].concat(), &[]);
    assert_words(&output, &["corrupt"]);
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
    fixture.assert_rejects("pairs.rar", b"Rar!\x1a\x07\x01\0\t", &[], &["RAR archive"]);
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
        ("f.tsv", "id\tname\ttown\n7\tA\tB\n", r"A\tB", &["line 1", "--format csv --key id"]),
        ("f.tsv", "a\tb\t\t\nc\td\t\t\n", r"b\t\t", &["line 1", "empty columns"]),
        ("f.tsv", "a\tC:\\temp\nb\tC:\\new\n", r"C:\temp", &["decoded", "--no-escapes"]),
        ("f.tsv", "id\tname\n7\tAda\n", "Ada", &["if this is a header", "--key id"]),
        ("f.tsv", "Land\tJahr\nPeru\t1821\n", "Peru", &["if this is a header"]),
        ("f.tsv", "a\t\"two\nlines\tb\"\n", "two", &["line 1", "quotes", "--format csv"]),
        ("f.jsonl", "", "", &["is empty"]),
    ] {
        let (found, output) = fixture.import(name, file.as_bytes(), &[]);
        assert_success(&output, file);
        assert!(found.contains(stored), "{file}: {found}");
        assert_eq!(stderr_of(&output).lines().count(), 1, "{file}: {}", stderr_of(&output));
        assert_words(&output, words);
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
