use std::io::Write;

use proptest::prelude::*;

use super::*;
use crate::MARK;

fn read_as(saved: &[u8], encoding: &str) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    let file = TextFile::new(Cursor::new(saved.to_vec()), encoding.parse().unwrap());
    file.map_err(|error| error.to_string())?
        .read_to_end(&mut text)
        .map_err(|error| error.to_string())?;
    Ok(text)
}

fn read(saved: &[u8]) -> Vec<u8> {
    read_as(saved, "auto").unwrap()
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(text).unwrap();
    packed.finish().unwrap()
}

fn zstd(text: &[u8]) -> Vec<u8> {
    ::zstd::encode_all(text, 1).unwrap()
}

fn utf16(text: &str, to_bytes: impl Fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(to_bytes).collect()
}

const TEXT: &str = "k\u{e9}y\tvalue \u{1f600}\r\n";

#[test]
fn only_one_byte_order_mark_is_removed() {
    assert_eq!(read(&[MARK, TEXT.as_bytes()].concat()), TEXT.as_bytes());
    assert_eq!(read(&[MARK, MARK, b"a"].concat()), [MARK, b"a"].concat());
    assert_eq!(read(MARK), b"");
    // Everything after a byte-order mark is text, even if it looks compressed.
    let odd = gzip(b"a");
    assert_eq!(read(&[MARK, &odd].concat()), odd);
}

#[test]
fn utf_16_is_converted_in_both_byte_orders() {
    let marked = format!("\u{feff}{TEXT}");
    assert_eq!(read(&utf16(&marked, u16::to_le_bytes)), TEXT.as_bytes());
    assert_eq!(read(&utf16(&marked, u16::to_be_bytes)), TEXT.as_bytes());
}

#[test]
fn utf_16_without_a_mark_is_converted_only_if_specified() {
    let long = format!("{}{TEXT}", "letters\tof Latin\n".repeat(20_000));
    for text in [&long, "price\t5 \u{20ac}", "\u{540d}\u{524d}\t\u{5024}\n", "\r\na,b"] {
        for (saved, name) in [
            (utf16(text, u16::to_le_bytes), "utf-16le"),
            (utf16(text, u16::to_be_bytes), "utf-16be"),
        ] {
            assert_eq!(read_as(&saved, name).unwrap(), text.as_bytes());
            let error = TextFile::new(Cursor::new(saved), Encoding::Detect).unwrap_err();
            let Error::UnmarkedUtf16 { likely } = error else { panic!("{error}") };
            assert_eq!(likely.to_string(), name);
        }
    }
}

#[test]
fn compressed_input_is_decompressed_then_decoded() {
    let marked = utf16(&format!("\u{feff}{TEXT}"), u16::to_le_bytes);
    assert_eq!(read(&gzip(&marked)), TEXT.as_bytes());
    assert_eq!(read(&zstd(&marked)), TEXT.as_bytes());
    // Concatenated compressed files are read as one.
    assert_eq!(read(&[gzip(b"a\tb\n"), gzip(b"c\td\n")].concat()), b"a\tb\nc\td\n");
    // Skippable frames may occur between zstd frames.
    let skipped = [&0x184d_2a50_u32.to_le_bytes()[..], &3_u32.to_le_bytes(), b"xyz"].concat();
    let frames = [zstd(b"a\tb\n"), skipped, zstd(b"c\td\n")].concat();
    assert_eq!(read(&frames), b"a\tb\nc\td\n");
    let error = read_as(&gzip(&gzip(b"a")), "auto").unwrap_err();
    assert!(error.contains("twice"), "{error}");
}

#[test]
fn a_truncated_compressed_file_is_an_error() {
    let packed = gzip(&b"line\n".repeat(10_000));
    assert!(read_as(&packed[..packed.len() / 2], "auto").is_err());
    let packed = zstd(&b"line\n".repeat(10_000));
    assert!(read_as(&packed[..packed.len() - 5], "auto").is_err());
}

#[test]
fn a_legacy_code_page_is_converted_only_if_specified() {
    assert_eq!(read(b"caf\xe9"), b"caf\xe9");
    assert_eq!(read_as(b"caf\xe9", "windows-1252").unwrap(), "caf\u{e9}".as_bytes());
    assert_eq!(read_as(&gzip(b"caf\xe9"), "latin1").unwrap(), "caf\u{e9}".as_bytes());
    assert_eq!(read_as(b"\x93\xfa", "shift_jis").unwrap(), "\u{65e5}".as_bytes());
    // A byte-order mark overrides the named encoding.
    assert_eq!(read_as("\u{feff}caf\u{e9}".as_bytes(), "latin1").unwrap(), "caf\u{e9}".as_bytes());
    let error = read_as(b"abc\xff", "utf-8").unwrap_err();
    assert!(error.contains("byte 4 is not valid UTF-8"), "{error}");
}

#[test]
fn the_bytes_encoding_changes_nothing() {
    for saved in [
        gzip(b"a"),
        utf16("\u{feff}a", u16::to_le_bytes),
        b"\xef\xbb\xbfa".to_vec(),
        b"PK\x03\x04".to_vec(),
    ] {
        assert_eq!(read_as(&saved, "bytes").unwrap(), saved);
    }
}

#[test]
fn the_position_counts_compressed_bytes() {
    let packed = gzip(&b"line\n".repeat(100_000));
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("packed");
    std::fs::write(&path, &packed).unwrap();
    let mut file = TextFile::open(&path, Encoding::Detect).unwrap();
    assert_eq!(file.length(), Some(packed.len() as u64));
    io::copy(&mut file, &mut io::sink()).unwrap();
    assert_eq!(file.position().bytes(), packed.len() as u64);
}

#[test]
fn head_does_not_consume_input() {
    let mut file = TextFile::new(&b"0123456789"[..], Encoding::Detect).unwrap();
    assert_eq!(
        (file.head(4).unwrap(), file.head(100).unwrap()),
        (b"0123".to_vec(), b"0123456789".to_vec())
    );
    let mut text = String::new();
    file.read_to_string(&mut text).unwrap();
    assert_eq!(text, "0123456789");
}

#[test]
fn with_newlines_converts_carriage_returns() {
    let lines = |saved: &'static [u8]| {
        let mut text = String::new();
        TextFile::new(saved, Encoding::Detect)
            .unwrap()
            .with_newlines()
            .read_to_string(&mut text)
            .map(|_| text)
            .unwrap()
    };
    assert_eq!(lines(b"a\rb\r"), "a\nb\n");
    assert!(has_old_line_ends(b"a\rb"));
    assert!(!has_old_line_ends(b"a\r\nb\r") && !has_old_line_ends(b"a"));
}

#[test]
fn read_to_string_returns_the_text_or_a_reason() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("settings");
    let read = |saved: &[u8]| {
        std::fs::write(&path, saved).unwrap();
        read_to_string(&path, 10).map_err(|error| error.to_string())
    };
    assert_eq!(read(b"\xef\xbb\xbf0123456789").unwrap(), "0123456789");
    assert!(read(b"0123456789a").unwrap_err().contains("longer than 10 bytes"));
    assert!(read(b"a\nb\nc\xe9").unwrap_err().starts_with("line 3 is not valid UTF-8"));
    assert!(read_to_string(directory.path(), 10).unwrap_err().to_string().contains("directory"));
}

proptest! {
    /// Any bytes round-trip if the writer adds a byte-order mark when `needs_mark` requires one.
    #[test]
    fn any_bytes_round_trip_with_a_mark_if_needed(
        bytes in prop::collection::vec(
            prop_oneof![Just(0), Just(b'a'), Just(0xff), Just(0xfe), any::<u8>()],
            0..80,
        ),
    ) {
        let mark = if crate::needs_mark(&bytes) { MARK } else { b"" };
        prop_assert_eq!(read(&[mark, &bytes].concat()), bytes);
    }
}
