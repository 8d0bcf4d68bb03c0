//! Fuzzing entry points for every on-disk decoder. Each function takes arbitrary bytes and must not
//! panic, hang or allocate much more memory than the input warrants. It returns whether the input
//! was accepted, so that tests can check valid samples. Where a checksum guards a decoder, `forge`
//! computes it, since a fuzzer would not guess it. Only built for tests and with the `fuzzing`
//! feature; not part of the public API.

use std::path::Path;
use std::sync::Arc;

use crate::batch::BatchView;
use crate::cache::LruCache;
use crate::cursor::Cursor;
use crate::disk::Disk;
use crate::disk::sim::SimDisk;
use crate::key::{self, Kind};
use crate::log;
use crate::table::{self, Reach, Table};
use crate::version::manifest::{self, Manifest};
use crate::version::{Edit, File, TableEnv, Version};
use crate::{Db, Options, Runner, names};

mod forge;
mod samples;
#[cfg(test)]
mod tests;
mod values;

pub use samples::samples;
pub use values::values;

/// The name and entry point of a fuzz target.
pub type Target = (&'static str, fn(&[u8]) -> bool);

/// All targets.
pub const TARGETS: [Target; 16] = [
    ("batch", batch),
    ("log", log_segment),
    ("log_frames", log_frames),
    ("recovery", recovery),
    ("edit", edit),
    ("current", current),
    ("manifest", manifest_file),
    ("manifest_frames", manifest_frames),
    ("table", whole_table),
    ("footer", footer),
    ("directory", directory),
    ("properties", properties),
    ("index", index),
    ("filter", filter),
    ("block", block),
    ("values", values),
];

const NUMBER: u64 = 7;

fn disk_with(files: &[(&Path, &[u8])]) -> SimDisk {
    let disk = SimDisk::new(1);
    for (path, bytes) in files {
        let file = disk.create(path).expect("the simulated disk is empty");
        file.write_all_at(&[bytes], 0).expect("the simulated disk has free space");
    }
    disk
}

/// Decodes the operations of a batch. The first byte is the operation count.
pub fn batch(bytes: &[u8]) -> bool {
    let Some((count, ops)) = bytes.split_first() else { return false };
    let Ok(batch) = BatchView::decode(ops, u32::from(*count)) else { return false };
    let length: usize = batch.ops().map(|(_, key, value)| key.len() + value.len()).sum();
    assert!(length <= ops.len(), "decoded data must not exceed the input");
    assert_eq!(batch.ops().count(), usize::from(*count), "the operation count must match");
    true
}

/// Decodes a WAL segment.
pub fn log_segment(bytes: &[u8]) -> bool {
    let path = names::log(Path::new(""), NUMBER);
    let disk = disk_with(&[(&path, bytes)]);
    let mut length = 0;
    let mut recover = |synced| {
        let each = |_, batch: BatchView<'_>| {
            length += batch.bytes().len();
            Ok(())
        };
        log::recover(&disk, &path, NUMBER, synced, each).is_ok()
    };
    let (taken, _) = (recover(0), recover(5));
    assert!(length <= 2 * bytes.len(), "recovered data must not exceed the input");
    let start = log::segment_start(&disk, &path, NUMBER);
    if let (Ok(frame_summary), Ok(Some(start))) = (log::frame_summary(&disk, &path, NUMBER), start)
    {
        assert_eq!(
            frame_summary.bytes > 0,
            start.is_used,
            "both scans must agree on whether there are frames"
        );
        assert!(frame_summary.bytes <= bytes.len() as u64, "frames must lie within the file");
    }
    taken
}

/// Decodes WAL frames with valid checksums.
pub fn log_frames(bytes: &[u8]) -> bool {
    log_segment(&forge::log(NUMBER, bytes))
}

/// Opens a database with two WAL segments that are arbitrary except for their checksums.
pub fn recovery(bytes: &[u8]) -> bool {
    let (dir, numbers) = (Path::new("db"), [NUMBER, NUMBER + 2]);
    let disk = SimDisk::new(1);
    let edit = Edit { next_file: NUMBER + 3, log_number: NUMBER, ..Edit::default() };
    disk.create_dir(dir).expect("the simulated disk is empty");
    Manifest::create(&disk, dir, NUMBER + 1, &edit, 0).expect("the simulated disk has free space");
    for (number, log) in numbers.into_iter().zip(forge::logs(numbers, bytes)) {
        let file = disk.create(&names::log(dir, number)).expect("there is no such log yet");
        file.write_all_at(&[&log], 0).expect("the simulated disk has free space");
    }
    let options = Options::default().memtable_bytes(4 << 10).cache_bytes(0);
    let entries = |db: &Db| {
        db.range::<[u8]>(..).map(|entry| entry.expect("recovered data is readable")).collect()
    };
    let open = || Db::open_on(disk.clone(), dir, options.clone(), Runner::Manual);
    let Ok(db) = open() else { return false };
    let before: Vec<_> = entries(&db);
    db.flush().expect("recovered data can be flushed");
    drop(db);
    let db = open().expect("a recovered database can be reopened");
    assert!(before == entries(&db), "reopening must not change the contents");
    true
}

/// Decodes a manifest edit.
pub fn edit(bytes: &[u8]) -> bool {
    let Some(edit) = Edit::decode(bytes) else { return false };
    assert_eq!(edit.encode(), bytes, "an edit has one encoding");
    true
}

/// Decodes the `CURRENT` file.
pub fn current(bytes: &[u8]) -> bool {
    let dir = Path::new("");
    let manifest = samples::manifest();
    let disk =
        disk_with(&[(&names::current(dir), bytes), (&names::manifest(dir, NUMBER), &manifest)]);
    manifest::read(&disk, dir).is_ok()
}

/// Decodes a manifest.
pub fn manifest_file(bytes: &[u8]) -> bool {
    let dir = Path::new("");
    let disk = disk_with(&[
        (&names::current(dir), &samples::current()),
        (&names::manifest(dir, NUMBER), bytes),
    ]);
    let Ok(Some(edits)) = manifest::read(&disk, dir) else { return false };
    let env = TableEnv::new(Arc::new(disk), dir, Arc::new(LruCache::new(0)));
    let mut version = Version::empty();
    for (_, edit) in &edits.edits {
        let Ok(next) = version.apply(edit, |meta| File::new(meta.clone(), &env)) else {
            return false;
        };
        version = next;
    }
    true
}

/// Decodes manifest edits with valid checksums.
pub fn manifest_frames(bytes: &[u8]) -> bool {
    manifest_file(&forge::manifest(NUMBER, bytes))
}

/// Decodes a table file. The first byte selects whether the cache is enabled.
pub fn whole_table(bytes: &[u8]) -> bool {
    let Some((held, bytes)) = bytes.split_first() else { return false };
    let path = names::table(Path::new(""), NUMBER);
    let disk = disk_with(&[(&path, bytes)]);
    let cache = Arc::new(LruCache::new(if held % 2 == 0 { 0 } else { 1 << 20 }));
    let Ok(table) = Table::open(&disk, &path, NUMBER, cache) else { return false };
    let (mut cursor, mut keys, mut steps) = (table.cursor(), Vec::new(), 0);
    let mut placed = cursor.first();
    while let (Ok(()), Some((internal, _))) = (&placed, cursor.entry()) {
        if keys.len() < 16 {
            keys.push(internal.to_vec());
        }
        steps += 1;
        assert!(steps <= bytes.len(), "a table has fewer entries than bytes");
        placed = cursor.next();
    }
    let taken = placed.is_ok() && steps > 0;
    let (mut cursor, mut steps) = (table.bulk_cursor(), 0);
    let mut placed = cursor.last();
    while let (Ok(()), Some(_)) = (&placed, cursor.entry()) {
        steps += 1;
        assert!(steps <= bytes.len(), "a table has fewer entries than bytes");
        placed = cursor.prev();
    }
    let mut made_up = bytes[..bytes.len().min(20)].to_vec();
    made_up.extend(key::trailer(5, Kind::Put).to_le_bytes());
    keys.push(made_up);
    for internal in keys {
        let (user_key, trailer) = key::split(&internal);
        let _ = table.search(user_key, table::hash(user_key), trailer >> 8).finish(Reach::Disk);
        let _ = cursor.seek(&internal);
        let _ = cursor.seek_before(&internal);
    }
    let _ = table.verify();
    taken
}

/// Decodes a table footer with a valid checksum.
pub fn footer(bytes: &[u8]) -> bool {
    whole_table(&forge::footer(NUMBER, bytes))
}

/// Decodes one section of an otherwise valid table.
fn part(place: impl FnOnce(&mut forge::Parts)) -> bool {
    let mut parts = forge::Parts::small();
    place(&mut parts);
    let mut bytes = vec![0];
    bytes.extend(parts.table(NUMBER));
    let taken = whole_table(&bytes);
    bytes[0] = 1;
    taken & whole_table(&bytes)
}

/// Decodes the partition directory of a table.
pub fn directory(bytes: &[u8]) -> bool {
    part(|parts| parts.directory = Some(bytes.to_vec()))
}

/// Decodes the properties of a table.
pub fn properties(bytes: &[u8]) -> bool {
    part(|parts| parts.properties = bytes.to_vec())
}

/// Decodes the index of a table partition.
pub fn index(bytes: &[u8]) -> bool {
    part(|parts| parts.index = Some(bytes.to_vec()))
}

/// Decodes the filter of a table partition.
pub fn filter(bytes: &[u8]) -> bool {
    part(|parts| parts.filter = bytes.to_vec())
}

/// Decodes a data block. The first byte is the codec, and the next two are the uncompressed length.
pub fn block(bytes: &[u8]) -> bool {
    let Some((&[codec, low, high], stored)) = bytes.split_first_chunk() else { return false };
    let length =
        if codec == 0 { stored.len() as u32 } else { u32::from(u16::from_le_bytes([low, high])) };
    part(|parts| parts.block = (stored.to_vec(), length, codec))
}
