//! Tests of the throughput of logs that ran at different times.

use std::ops::Range;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hdrhistogram::serialization::{Serializer as _, V2Serializer};

use super::*;
use crate::stats::latencies::Latencies;

/// A log with 250 reads and 250 updates in each of these seconds.
fn log(seconds: Range<u64>) -> tempfile::NamedTempFile {
    let mut latencies = Latencies::new();
    latencies.record_logged(1_000_000, 250);
    let mut bytes = Vec::new();
    V2Serializer::new().serialize(&latencies.to_histogram(), &mut bytes).unwrap();
    let histogram = BASE64_STANDARD.encode(bytes);
    let mut text = "#[BaseTime: 1700000000.000 (seconds since epoch)]\n".to_owned();
    for second in seconds {
        for tag in ["read", "update"] {
            text += &format!("Tag={tag},{second}.000,1.000,1.000,{histogram}\n");
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

#[test]
fn rates_are_added_only_where_all_runs_overlap() {
    for (runs, throughput, seconds, note) in [
        (vec![0..20, 1..20], 1000.0, 20.0, ""),
        (vec![0..10, 6..16], 1000.0, 16.0, "only 4.0 of 16.0 s"),
        (vec![0..3, 3..6], 500.0, 6.0, "never all active"),
        (vec![0..3, 60..63], 500.0, 6.0, "never all active"),
        (vec![0..2, 0..2, 2..4], 750.0, 4.0, "never all active"),
    ] {
        let files: Vec<_> = runs.iter().cloned().map(log).collect();
        let paths: Vec<PathBuf> = files.iter().map(|file| file.path().into()).collect();
        let merged = merge(&paths, None, &()).unwrap();
        let report = &merged.rest;
        assert_eq!(report["throughput"], throughput, "{runs:?}");
        assert_eq!(report["seconds"], seconds, "{runs:?}");
        assert_eq!(report["longest_without_success"]["seconds"], 0.0, "{runs:?}");
        assert!(report["notes"].to_string().contains(note), "{runs:?}: {merged}");
        assert_eq!(merged.to_string().contains("note:"), !note.is_empty(), "{runs:?}");
    }
}

#[test]
fn a_log_that_is_given_twice_is_refused() {
    let file = log(0..3);
    let error = merge(&[file.path().into(), file.path().into()], None, &()).unwrap_err();
    assert!(error.to_string().contains("is given twice"), "{error}");
}
