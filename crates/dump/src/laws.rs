//! Properties that hold for any input. The property tests here and the targets in `fuzz/` call the
//! same functions, which panic on a violation.

use std::io::Cursor;

use bytes::Bytes;

use crate::{
    Encoding, Entry, Error, Expiry, OutputFormat, ReadOptions, Reader, Record, Value,
    add_bom_if_ambiguous,
};

/// Any file is read without a panic, in line order, and its records survive an export.
pub fn any_file(dump: OutputFormat, file: &[u8]) {
    let Ok(entries) = read(dump, file.to_vec(), Encoding::Bytes) else { return };
    assert!(entries.iter().all(|entry| entry.line <= entry.next_line));
    assert!(entries.windows(2).all(|two| two[0].next_line <= two[1].line));
    let pairs = entries.into_iter().filter_map(|entry| entry.record.ok());
    let pairs: Vec<_> = pairs.map(|pair| (pair.key, pair.values[0].bytes.clone())).collect();
    round_trip(dump, &pairs);
}

/// An export is imported exactly. Empty keys are excluded, because no cluster has one.
pub fn round_trip(dump: OutputFormat, pairs: &[(Bytes, Bytes)]) {
    let pairs: Vec<_> = pairs.iter().filter(|(key, _)| !key.is_empty()).cloned().collect();
    let mut file = Vec::new();
    for (key, value) in pairs.iter().cloned() {
        dump.write(&Record::new(key, vec![Value::new(value, Expiry::Unspecified)]), &mut file);
    }
    add_bom_if_ambiguous(&mut file);
    let entries = read(dump, file, Encoding::Detect).expect("an export can be read");
    let found = entries.into_iter().map(|entry| entry.record.expect("an export has no bad line"));
    let found: Vec<_> = found.map(|pair| (pair.key, pair.values[0].bytes.clone())).collect();
    assert_eq!(found, pairs);
}

fn read(dump: OutputFormat, file: Vec<u8>, encoding: Encoding) -> Result<Vec<Entry>, Error> {
    let options = ReadOptions { format: Some(dump.into()), encoding, ..ReadOptions::default() };
    Reader::new(Cursor::new(file), options)?.collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Tokens that are significant to a reader, separated by bars.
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
        fn any_file_is_read_or_rejected(file in bytes(40)) {
            any_file(OutputFormat::Tsv, &file);
            any_file(OutputFormat::Jsonl, &file);
        }

        #[test]
        fn any_export_is_imported_exactly(
            pairs in prop::collection::vec((bytes(6), bytes(8)), 0..4),
        ) {
            round_trip(OutputFormat::Tsv, &pairs);
            round_trip(OutputFormat::Jsonl, &pairs);
        }
    }
}
