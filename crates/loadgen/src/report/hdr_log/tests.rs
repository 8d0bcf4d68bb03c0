//! Round-trip tests, including truncated and corrupt logs.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hdrhistogram::serialization::{Serializer as _, V2Serializer};

use super::reader::Reader;
use super::*;
use crate::workload::random::Random;

/// The tag, start and number of operations of each histogram.
fn read(text: &[u8]) -> Result<Vec<(Option<String>, Duration, u64)>, String> {
    let (mut reader, mut entries) = (Reader::new(text), Vec::new());
    while let Some(entry) = reader.next_entry()? {
        let count = entry.values()?.iter().map(|(_, count)| count).sum();
        entries.push((entry.tag, entry.start, count));
    }
    Ok(entries)
}

fn latencies(random: &mut Random) -> Latencies {
    let mut latencies = Latencies::new();
    (0..random.below(50))
        .for_each(|_| latencies.record(Duration::from_nanos(random.below(99_999))));
    latencies
}

fn plain(latencies: &Latencies) -> Vec<u8> {
    let mut bytes = Vec::new();
    V2Serializer::new().serialize(&latencies.to_histogram(), &mut bytes).unwrap();
    bytes
}

#[test]
fn random_logs_round_trip_and_truncation_loses_only_the_last_line() {
    for seed in 0..10 {
        let mut random = Random::new(seed, 0);
        let file = tempfile::NamedTempFile::new().unwrap();
        let (log, mut written) = (HdrLog::create(file.path()).unwrap(), Vec::new());
        for second in 0..=random.below(3) {
            let mut kinds = ["read", "update"].map(|kind| (kind, latencies(&mut random))).to_vec();
            kinds[1].1.fail();
            written
                .extend(kinds.iter().map(|(kind, it)| (*kind, second, it.count() + it.failed())));
            log.add(Slice {
                start: Duration::from_secs(second),
                length: Duration::from_secs(1),
                kinds,
            });
        }
        log.finish().unwrap();
        let text = std::fs::read(&file).unwrap();
        let whole = read(&text).unwrap();
        let begin = whole[0].1;
        assert!(SystemTime::UNIX_EPOCH.elapsed().unwrap().abs_diff(begin).as_secs() < 600);
        let found =
            whole.iter().map(|(tag, at, n)| (tag.as_deref().unwrap(), (*at - begin).as_secs(), *n));
        assert_eq!(found.collect::<Vec<_>>(), written, "seed {seed}");
        for _ in 0..10 {
            let cut = &text[..random.below(text.len() as u64) as usize];
            let lines = cut.split_inclusive(|byte| *byte == b'\n');
            let complete = lines.filter(|it| it.starts_with(b"Tag") && it.ends_with(b"\n")).count();
            let entries = read(cut).unwrap();
            assert!(whole.starts_with(&entries) && entries.len() >= complete, "seed {seed}");
        }
    }
}

#[test]
fn a_corrupt_line_is_rejected_or_yields_at_most_one_entry() {
    let mut rejected = 0;
    for seed in 0..500 {
        let mut random = Random::new(seed, 0);
        let damage = |bytes: &mut [u8], random: &mut Random| {
            bytes[random.below(bytes.len() as u64) as usize] = random.next() as u8;
        };
        let mut histogram = plain(&latencies(&mut random));
        damage(&mut histogram, &mut random);
        let mut line =
            format!("1.000,1.000,1.000,{}\n", BASE64_STANDARD.encode(histogram)).into_bytes();
        if seed % 2 == 0 {
            damage(&mut line, &mut random);
        }
        match read(&line) {
            Ok(entries) => assert!(entries.len() <= 1, "seed {seed}"),
            Err(_) => rejected += 1,
        }
    }
    assert!((100..500).contains(&rejected), "{rejected}");
}

#[test]
fn timestamps_count_from_base_time_start_time_or_the_epoch() {
    let histogram = BASE64_STANDARD.encode(plain(&Latencies::new()));
    let start = "#[StartTime: 1700000000.000 (seconds since epoch)]\n";
    let base = format!("{start}#[BaseTime: 1700000003.000 (seconds since epoch)]\n");
    for (head, stamp) in [(start, 5), (start, 1_700_000_005), (&base, 2), ("", 1_700_000_005)] {
        let log = format!("{head}{stamp}.000,1.000,0.000,{histogram}\n");
        assert_eq!(read(log.as_bytes()).unwrap()[0].1.as_secs(), 1_700_000_005, "{log}");
    }
}

#[test]
fn sizes_are_checked_before_memory_is_allocated() {
    let mut claim = plain(&Latencies::new());
    claim[4..8].fill(0xff);
    let mut packed = flate2::write::ZlibEncoder::new(
        b"\x1c\x84\x93\x14\0\0\0\0".to_vec(),
        flate2::Compression::fast(),
    );
    packed.write_all(&vec![0; 2 << 20]).unwrap();
    let line = |bytes: &[u8]| format!("0.0,1.0,1.0,{}\n", BASE64_STANDARD.encode(bytes));
    for (log, expected) in [
        (line(&claim), "incomplete"),
        (line(&packed.finish().unwrap()), "larger than 1 MiB"),
        ("x".repeat(2 << 20), "longer than 1 MiB"),
        (format!("{}.0,1.0,1.0,x\n", u64::MAX), "out of range"),
        ("{}\n".into(), "line 1: not a valid histogram log"),
    ] {
        let error = read(log.as_bytes()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
