//! Round-trip tests for the WAL, and tests that it distinguishes corruption from a torn tail.

mod corruption;
mod crash;
mod speed;

use std::path::{Path, PathBuf};

use super::frame::{FRAME_HEADER, FrameHeader};
use super::*;
use crate::Error;
use crate::batch::{Batch, BatchView};
use crate::disk::sim::SimDisk;
use crate::disk::sim::random::Random;
use crate::disk::{Disk, RealDisk};
use crate::error::Result;
use crate::key::Kind;

/// One batch: kind, key and value of each operation.
type Ops = Vec<(Kind, Vec<u8>, Vec<u8>)>;

fn ops_of(batch: BatchView<'_>) -> Ops {
    batch.ops().map(|(kind, key, value)| (kind, key.to_vec(), value.to_vec())).collect()
}

fn segment(path: &Path, number: u64) -> Segment<'_> {
    Segment { path, number, recycle: None, preallocate: 4096 }
}

fn random_batch(random: &mut Random, max_bytes: u64) -> Batch {
    let mut batch = Batch::new();
    for _ in 0..=random.below(3) {
        let key: Vec<u8> = (0..=random.below(20)).map(|_| random.next() as u8).collect();
        if random.below(4) == 0 {
            batch.delete(&key).unwrap();
        } else {
            batch.put(&key, &vec![random.next() as u8; random.below(max_bytes) as usize]).unwrap();
        }
    }
    batch
}

/// Reads all batches of a segment, with their first sequence numbers.
fn read(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
    synced: Sequence,
) -> Result<(Vec<(Sequence, Ops)>, Recovered)> {
    let mut batches = Vec::new();
    let recovered = recover(disk, path, number, synced, |first, batch| {
        batches.push((first, ops_of(batch)));
        Ok(())
    })?;
    Ok((batches, recovered))
}

/// Assigns sequence numbers to batches.
fn numbered(first: Sequence, batches: &[Batch]) -> Vec<(Sequence, Ops)> {
    let mut next = first;
    let numbered = batches.iter().map(|batch| {
        let first = next;
        next += batch.len() as u64;
        (first, ops_of(batch.view()))
    });
    numbered.collect()
}

fn put(key: &[u8], value: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.put(key, value).unwrap();
    batch
}

#[test]
fn batches_of_every_size_are_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let sim = SimDisk::new(1);
    let disks: [(&dyn Disk, PathBuf); 2] =
        [(&RealDisk, dir.path().join("log")), (&sim, PathBuf::from("log"))];
    for (disk, path) in disks {
        let mut random = Random::new(1, 0);
        let mut writer = Writer::create(disk, segment(&path, 9), 100).unwrap();
        let (mut batches, mut next, mut durable) = (Vec::new(), 100, 99);
        for round in 0..30 {
            let max = [100, 5000, 100_000, 1_500_000][round % 4];
            let group: Vec<Batch> =
                (0..random.below(5)).map(|_| random_batch(&mut random, max)).collect();
            if group.iter().any(|batch| !batch.is_empty()) {
                durable = writer.synced_upto();
            }
            let last = writer.append(next, &group).unwrap();
            next += group.iter().map(|batch| batch.len() as u64).sum::<u64>();
            assert_eq!((last, writer.last_sequence()), (next - 1, next - 1));
            if random.coin() {
                assert_eq!(writer.sync().unwrap(), last);
            }
            batches.extend(group);
        }
        let (found, recovered) = read(disk, &path, 9, 0).unwrap();
        assert!(found == numbered(100, &batches), "on {}", path.display());
        let upto = writer.bytes();
        assert_eq!(
            recovered,
            Recovered {
                first_sequence: Some(100),
                last_sequence: next - 1,
                durable,
                upto,
                end: End::Clean,
                ..recovered
            }
        );
        let start = SegmentStart { first: 100, synced_upto: 99, is_used: true };
        assert_eq!(segment_start(disk, &path, 9).unwrap(), Some(start));
        assert_eq!(
            frame_summary(disk, &path, 9).unwrap(),
            FrameSummary { durable, bytes: upto - HEADER as u64 }
        );
        assert!(upto <= disk.open(&path).unwrap().len().unwrap());
        assert_eq!((writer.number(), writer.path()), (9, &*path));
    }
}

#[test]
fn an_empty_batch_leaves_no_trace() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer = Writer::create(&disk, segment(path, 1), 1).unwrap();
    let bytes = writer.bytes();
    assert_eq!(writer.append(1, [&Batch::new()]).unwrap(), 0);
    assert_eq!(writer.append(1, []).unwrap(), 0);
    assert_eq!((writer.bytes(), writer.synced_upto()), (bytes, 0));
    writer.append(1, [&put(b"k", b"v"), &Batch::new(), &put(b"k", b"w")]).unwrap();
    assert_eq!(read(&disk, path, 1, 0).unwrap().1.last_sequence, 2);
}

#[test]
fn syncing_a_clean_segment_is_a_no_op() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer = Writer::create(&disk, segment(path, 1), 1).unwrap();
    let syncs = disk.syncs();
    assert_eq!(writer.sync().unwrap(), 0);
    assert_eq!(disk.syncs(), syncs);
    writer.append(1, [&put(b"k", b"v")]).unwrap();
    assert_eq!((writer.synced_upto(), writer.sync().unwrap(), writer.sync().unwrap()), (0, 1, 1));
    assert_eq!(disk.syncs(), syncs + 1);
}

#[test]
fn a_group_of_small_batches_is_one_write() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer =
        Writer::create(&disk, Segment { preallocate: 1 << 20, ..segment(path, 1) }, 1).unwrap();
    let calls = disk.calls();
    let batches: Vec<Batch> = (0..64u8).map(|number| put(&[number], &[number; 128])).collect();
    writer.append(1, &batches).unwrap();
    assert_eq!(disk.calls(), calls + 1);
}

#[test]
fn a_sync_covers_earlier_segments_first() {
    let disk = SimDisk::new(1);
    let paths = [Path::new("1"), Path::new("2"), Path::new("3")];
    let mut writer = Writer::create(&disk, segment(paths[0], 1), 1).unwrap();
    writer.append(1, [&put(b"k", b"v")]).unwrap();
    for (number, path) in [(2, paths[1]), (3, paths[2])] {
        let syncs = disk.syncs();
        writer.rotate(&disk, segment(path, number)).unwrap();
        assert_eq!(disk.syncs(), syncs + 2, "the header and the name");
        writer.append(number, [&put(b"k", b"w")]).unwrap();
        assert_eq!((writer.synced_upto(), writer.last_sequence()), (0, number));
    }
    let (mut lost, mut held) = (0, 0);
    for seed in 0..50 {
        let disk = disk.crash(seed);
        for (number, path) in (1..).zip(paths) {
            // The header is durable, but the frame may not be.
            let start = segment_start(&disk, path, number).unwrap().unwrap();
            assert_eq!((start.first, start.synced_upto), (number, 0));
            let last = read(&disk, path, number, 0).unwrap().1.last_sequence;
            assert_eq!(last, number - u64::from(!start.is_used));
            *if start.is_used { &mut held } else { &mut lost } += 1;
        }
    }
    assert!(lost > 10 && held > 10, "{lost} frames are lost, {held} are not");
    // The first segment is already obsolete, and the second is not.
    let syncs = disk.syncs();
    assert!(writer.older().remove(1) && !writer.older().remove(1));
    assert_eq!((writer.sync().unwrap(), writer.synced_upto()), (3, 3));
    assert_eq!(disk.syncs(), syncs + 2);
    assert!(!writer.older().remove(2), "the segment was synced");
    for seed in 0..50 {
        assert_eq!(read(&disk.crash(seed), paths[1], 2, 2).unwrap().1.last_sequence, 2);
        assert_eq!(read(&disk.crash(seed), paths[2], 3, 3).unwrap().1.last_sequence, 3);
    }
    writer.append(4, [&put(b"k", b"x")]).unwrap();
    assert_eq!(frame_summary(&disk, paths[2], 3).unwrap().durable, 3);
}

#[test]
fn a_missing_durable_write_is_corruption() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer = Writer::create(&disk, segment(path, 1), 1).unwrap();
    writer.append(1, [&put(b"k", b"v")]).unwrap();
    let header = disk.read(path).unwrap()[..HEADER].to_vec();
    disk.open(path).unwrap().write_all_at(&[&header, &[0; 1000]], 0).unwrap();
    assert_eq!(read(&disk, path, 1, 0).unwrap().1.end, End::Clean);
    let error = read(&disk, path, 1, 1).unwrap_err();
    assert!(matches!(
        error,
        Error::Corruption {
            offset: 40,
            what: "the WAL ends before the last write known to be durable",
            ..
        }
    ));
}

#[test]
fn a_lost_first_frame_does_not_hide_later_ones() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer = Writer::create(&disk, segment(path, 1), 5).unwrap();
    let unused = segment_start(&disk, path, 1).unwrap();
    assert_eq!(unused, Some(SegmentStart { first: 5, synced_upto: 4, is_used: false }));
    assert_eq!(
        frame_summary(&disk, path, 1).unwrap(),
        FrameSummary::default(),
        "a header alone claims nothing"
    );
    assert_eq!(read(&disk, path, 1, 0).unwrap().1.durable, 0);
    let first = writer.bytes();
    writer.append(5, [&put(b"k", b"v"), &put(b"k", b"w")]).unwrap();
    disk.flip_bit(path, first, 0).unwrap();
    assert!(segment_start(&disk, path, 1).unwrap().unwrap().is_used);
    let found = frame_summary(&disk, path, 1).unwrap();
    assert_eq!(found, FrameSummary { durable: 4, bytes: writer.bytes() - HEADER as u64 });
    assert_eq!(read(&disk, path, 1, 0).unwrap().1.durable, 4);
    // The claim of a corrupt header is unknown.
    disk.flip_bit(path, 20, 0).unwrap();
    assert!(frame_summary(&disk, path, 1).is_err());
}

#[cfg(target_os = "linux")]
#[test]
fn writing_a_recycled_segment_does_not_read_stale_pages() {
    const BYTES: u64 = 1 << 20;
    let read_from_disks = || -> Option<u64> {
        let counts = std::fs::read_to_string("/proc/thread-self/io").ok()?;
        counts.lines().find_map(|line| line.strip_prefix("read_bytes: "))?.parse().ok()
    };
    let directory = tempfile::tempdir().unwrap();
    let (old, new) = (directory.path().join("old"), directory.path().join("new"));
    let batches = vec![put(b"key", &[7; 1000]); BYTES as usize / 1000];
    let mut writer = Writer::create(&RealDisk, segment(&old, 1), 1).unwrap();
    writer.append(1, &batches).unwrap();
    writer.sync().unwrap();
    let file = std::fs::File::open(&old).unwrap();
    rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed).unwrap();

    let recycled = Segment { recycle: Some(&old), ..segment(&new, 2) };
    let mut writer = Writer::create(&RealDisk, recycled, 1).unwrap();
    let before = read_from_disks();
    for (first, batch) in (1..).zip(&batches) {
        writer.append(first, [batch]).unwrap();
    }
    match before.zip(read_from_disks()) {
        Some((before, after)) => assert!(after - before < BYTES / 2, "{}", after - before),
        None => report_skip("this system has no per-thread I/O counters"),
    }
    assert!(read(&RealDisk, &new, 2, 0).unwrap().0 == numbered(1, &batches));
}

#[test]
fn a_recycled_segment_yields_no_stale_frames() {
    let disk = SimDisk::new(1);
    let (old, new) = (Path::new("old"), Path::new("new"));
    // Both segments use the same frame lengths, so a stale frame directly follows each new one.
    let batches: Vec<Batch> = (0..20u8).map(|number| put(&[number], &[number; 50])).collect();
    let mut writer = Writer::create(&disk, segment(old, 1), 1).unwrap();
    writer.append(1, &batches).unwrap();
    writer.sync().unwrap();
    let mut writer =
        Writer::create(&disk, Segment { recycle: Some(old), ..segment(new, 2) }, 6).unwrap();
    assert!(disk.read(old).is_err());
    assert_eq!(
        read(&disk, new, 2, 0).unwrap().1,
        Recovered {
            first_sequence: Some(6),
            last_sequence: 5,
            durable: 0,
            upto: HEADER as u64,
            synced_bytes: 0,
            file_bytes: disk.read(new).unwrap().len() as u64,
            end: End::Clean
        }
    );
    for count in 1..=15 {
        writer.append(5 + count, &batches[4 + count as usize..][..1]).unwrap();
        let (found, recovered) = read(&disk, new, 2, 0).unwrap();
        assert_eq!(found, numbered(6, &batches[5..][..count as usize]));
        assert_eq!((recovered.last_sequence, recovered.end), (5 + count, End::Clean));
    }
    assert!(read(&disk, new, 1, 0).unwrap_err().to_string().contains("segment header is corrupt"));
}

#[test]
fn a_partly_created_segment_is_empty() {
    let disk = SimDisk::new(1);
    let path = Path::new("log");
    disk.create(path).unwrap();
    let empty = Recovered {
        first_sequence: None,
        last_sequence: 0,
        durable: 0,
        upto: 0,
        synced_bytes: 0,
        file_bytes: 0,
        end: End::Clean,
    };
    assert_eq!(read(&disk, path, 1, 0).unwrap().1, empty);
    disk.open(path).unwrap().allocate(5000).unwrap();
    assert_eq!(read(&disk, path, 1, 0).unwrap().1, Recovered { file_bytes: 5000, ..empty });
    assert_eq!(segment_start(&disk, path, 1).unwrap(), None);
    assert!(read(&disk, path, 1, 1).is_err(), "the segment is known to have held a write");
    assert!(matches!(read(&disk, Path::new("none"), 1, 0), Err(Error::Io { action: "open", .. })));
}

#[test]
fn a_sealed_wal_detects_corruption_of_its_last_batch() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer = Writer::create(&disk, segment(path, 1), 1).unwrap();
    let last = writer.bytes();
    writer.append(1, [&put(b"k", b"v")]).unwrap();
    writer.sync().unwrap();
    disk.flip_bit(path, last + 42, 0).unwrap();
    assert_eq!(
        read(&disk, path, 1, 0).unwrap().1.end,
        End::TornTail { offset: last, dropped_bytes: 48 }
    );
    disk.flip_bit(path, last + 42, 0).unwrap();
    writer.seal().unwrap();
    assert_eq!(read(&disk.crash(1), path, 1, 1).unwrap().1.last_sequence, 1);
    disk.flip_bit(path, last + 43, 0).unwrap();
    assert!(
        matches!(read(&disk, path, 1, 0), Err(Error::Corruption { offset, .. }) if offset == last)
    );
}

#[test]
fn a_frame_embedded_in_a_value_is_ignored() {
    let (disk, path) = (SimDisk::new(1), Path::new("log"));
    let mut writer = Writer::create(&disk, segment(path, 1), 1).unwrap();
    writer.append(1, [&put(b"k", b"v")]).unwrap();
    // A frame that is valid at another offset, and claims that all writes are durable.
    let forged = FrameHeader { number: 1, first: 3, synced_upto: 2, len: 0, count: 0, checksum: 0 }
        .encode(0);
    let at = writer.bytes();
    writer.append(2, [&put(b"12345", &forged)]).unwrap();
    assert_eq!((at + FRAME_HEADER as u64 + 3 + 5) % 8, 0, "the forged frame is aligned");
    disk.flip_bit(path, at, 0).unwrap();
    assert_eq!(read(&disk, path, 1, 0).unwrap().1.last_sequence, 1);
}

/// Reports a skipped test. CI counts the lines in the file that `TESTS_SKIP_LOG` names.
#[cfg(target_os = "linux")]
fn report_skip(reason: &str) {
    use std::io::Write as _;

    let line = format!("skipped {}: {reason}\n", std::thread::current().name().unwrap());
    // `eprint!` would be captured, and shown only for a failed test.
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    if let Some(path) = std::env::var_os("TESTS_SKIP_LOG") {
        let mut log = std::fs::File::options().append(true).create(true).open(path).unwrap();
        log.write_all(line.as_bytes()).unwrap();
    }
}
