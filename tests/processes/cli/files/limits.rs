//! Files that exceed a limit are rejected with a short message that names the limit.

use super::{Fixture, ONE, assert_words, stderr_of, zstd};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn deep_and_wide_files_are_rejected() {
    let fixture = Fixture::new();
    fixture.assert_rejects("deep.json", &b"[".repeat(100_000), &[], &["127 levels"]);
    let commas = format!("key,value\n{}\n", ",".repeat(100_000));
    fixture.assert_rejects("commas.csv", commas.as_bytes(), &[], &["line 2", "16384 cells"]);
    let header = format!("key,{}\na,b\n", "n".repeat(1_100_000));
    fixture.assert_rejects("header.csv", header.as_bytes(), &[], &["header is longer than 1 MiB"]);
    let widest = format!("key,value\na,b{}\n", ",".repeat(16_382));
    fixture.assert_imports("widest.csv", widest.as_bytes(), &[], ONE);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_json_line_beyond_a_limit_is_one_bad_line_with_a_short_message() {
    let fixture = Fixture::new();
    for (fields, words) in [
        (format!(r#""value":"v","x":[{}0]"#, "0,".repeat(70_000)), "65536 fields"),
        (format!(r#""value":"v","x":{}{}"#, "[".repeat(200), "]".repeat(200)), "127 levels"),
        (format!(r#""values":[{}]"#, vec![r#"{"value":""}"#; 1001].join(",")), "more than 1000"),
        (format!(r#""value":"v","encoding":"{}""#, "\u{e9}".repeat(50_000)), "use \"base64\""),
    ] {
        let file = format!("{ONE}\n{{\"key\":\"k\",{fields}}}\n");
        let (found, output) = fixture.import("wide.jsonl", file.as_bytes(), &[]);
        assert_eq!((output.status.code(), found.as_str()), (Some(4), ONE));
        assert!(output.stderr.len() < 2000, "{words}");
        assert_words(&output, &["line 2", words]);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_large_zstd_window_is_not_reported_as_corruption() {
    let fixture = Fixture::new();
    let compressed = |window_log: u8| {
        let mut compressed = zstd(b"a\tb\n");
        compressed[5] = (window_log - 10) << 3;
        compressed
    };
    fixture.assert_imports("long.tsv.zst", &compressed(28), &[], ONE);
    let (_, output) = fixture.import("longer.tsv.zst", &compressed(31), &[]);
    assert_words(&output, &["limit is 256 MiB", "zstd -d --long=31"]);
    assert!(!stderr_of(&output).contains("corrupt"));
}
