//! What holds for any input of the readers. The property tests here and the targets in
//! `bin/kvctl/fuzz` call the same functions, which panic on a violation.

use std::io::{self, Cursor};

use kvorum_client::{Bytes, Row, Timestamp, Version};
use kvorum_textfile::{Encoding, MARK, TextFile, needs_mark};

use crate::format::{Columns, Dump, Entry, Format, HEAD, TsvOptions};

/// Any file is read without a panic, in the order of its lines, and its pairs survive an export.
pub(crate) fn any_file(dump: Dump, file: &[u8]) {
    let Ok(entries) = read(dump, file.to_vec(), Encoding::Bytes) else { return };
    assert!(entries.iter().all(|entry| entry.line <= entry.next));
    assert!(entries.windows(2).all(|two| two[0].next <= two[1].line));
    let pairs = entries.into_iter().filter_map(|entry| entry.pair.ok());
    let pairs: Vec<_> = pairs.map(|pair| (pair.key, pair.values[0].bytes.clone())).collect();
    round_trip(dump, &pairs);
}

/// What an export writes is imported exactly. Empty keys are left out: no cluster has one.
pub(crate) fn round_trip(dump: Dump, pairs: &[(Bytes, Bytes)]) {
    let pairs: Vec<_> = pairs.iter().filter(|(key, _)| !key.is_empty()).cloned().collect();
    let mut file = Vec::new();
    for (key, value) in pairs.iter().cloned() {
        let version = Version { value, actor: 1, timestamp: Timestamp(1), expires_at_ms: None };
        dump.write(&Row { key, versions: vec![version] }, false, &mut file);
    }
    if needs_mark(&file) {
        file.splice(0..0, MARK.iter().copied());
    }
    let entries = read(dump, file, Encoding::Detect).expect("an export can be read");
    let found = entries.into_iter().map(|entry| entry.pair.expect("an export has no bad line"));
    let found: Vec<_> = found.map(|pair| (pair.key, pair.values[0].bytes.clone())).collect();
    assert_eq!(found, pairs);
}

fn read(dump: Dump, file: Vec<u8>, encoding: Encoding) -> io::Result<Vec<Entry>> {
    let format = if dump == Dump::Tsv { Format::Tsv } else { Format::Jsonl };
    let mut text = TextFile::new(Cursor::new(file), encoding).map_err(io::Error::other)?;
    let head = text.head(HEAD)?;
    let options = TsvOptions { has_escapes: true, from_line: 1 };
    let mut reader = format.read(text, &head, Columns::default(), options)?;
    std::iter::from_fn(|| reader.next().transpose()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Pieces that mean something to a reader, separated by bars.
    const PIECES: &[u8] = b"\t|\n|\r|\\|t|\"|,| |[|]|{|}|:|\0|null|id|7|\xef\xbb\xbf|\xff\xfe|\
        P*M\x18|\x1f\x8b\x08|\"key\":\"k\"|\"values\":[|{\"key\":\"k\",\"value\":\"v\"}\n|\
        {\"key\":\"k\",\"value\":\"v\",\"expires_at\":|\"2100-01-01T00:00:00|+05:30\"}|Z\"}";

    fn bytes(pieces: usize) -> impl Strategy<Value = Bytes> {
        let known: Vec<_> = PIECES.split(|byte| *byte == b'|').map(<[u8]>::to_vec).collect();
        let piece = prop_oneof![
            5 => prop::sample::select(known),
            1 => any::<u8>().prop_map(|byte| vec![byte]),
        ];
        prop::collection::vec(piece, 0..pieces).prop_map(|pieces| pieces.concat().into())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2000,
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_file_is_read_or_refused(file in bytes(40)) {
            any_file(Dump::Tsv, &file);
            any_file(Dump::Jsonl, &file);
        }

        #[test]
        fn any_export_is_imported_exactly(
            pairs in prop::collection::vec((bytes(6), bytes(8)), 0..4),
        ) {
            round_trip(Dump::Tsv, &pairs);
            round_trip(Dump::Jsonl, &pairs);
        }
    }
}
