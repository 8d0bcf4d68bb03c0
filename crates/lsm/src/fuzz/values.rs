//! The fuzz target for stubs and value tables that need not fit each other.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::compaction::outputs::file_meta;
use crate::disk::Disk;
use crate::disk::sim::SimDisk;
use crate::key::{self, Kind};
use crate::table::{TableBuilder, TableOptions};
use crate::version::Edit;
use crate::version::manifest::Manifest;
use crate::version::values::{LASTING, SHORT_LIVED};
use crate::{Compression, Db, Options, Result, Runner, names, repair_on};

const DIR: &str = "db";
const WORKS: &str = "the simulated disk has free space";
/// The levels of the tables, whose numbers count from 1.
const LEVELS: [usize; 4] = [0, LASTING, LASTING, SHORT_LIVED];

/// Opens a database whose tables are valid, but have arbitrary entries. Each is four bytes: the
/// table, the key, the sequence number, and the kind with the length of the value. Accepts the
/// input if all stubs have their values. Otherwise a quarantine and a repair must both mend it.
pub fn values(bytes: &[u8]) -> bool {
    let disk = write(bytes);
    let options = Options::default().memtable_bytes(4 << 10).cache_bytes(0);
    let builder = |disk| Db::at(DIR).disk(disk).options(options.clone()).runner(Runner::Manual);
    let entries = |db: &Db| db.iter().collect::<Result<Vec<_>>>();

    let db = builder(disk.crash(0)).open().expect("the files are valid");
    let found = entries(&db);
    let gets: Result<Vec<_>> = (0..8).map(|key| db.get([key])).collect();
    assert_eq!(found.is_ok(), gets.is_ok(), "lookups and scans must agree on a missing value");
    if let Ok(found) = found {
        db.compact().expect("a sound database can be compacted");
        assert!(entries(&db).is_ok_and(|after| after == found), "compaction must keep all values");
        return true;
    }
    let tables = (1..=LEVELS.len() as u64).map(|number| names::table(Path::new(DIR), number));
    let db = builder(disk.crash(0)).set_aside(tables.collect::<Vec<PathBuf>>()).open();
    let mended = entries(&db.expect("the files are valid")).expect("no stub lacks its value");
    repair_on(Arc::new(disk.clone()), DIR, &options).expect(WORKS);
    let repaired = entries(&builder(disk).open().expect("a repaired database opens"));
    assert!(repaired.is_ok_and(|repaired| repaired == mended), "both must keep the same entries");
    false
}

fn write(bytes: &[u8]) -> SimDisk {
    // A key and a sequence number occur once in the tree, and once in all value tables.
    let mut entries = BTreeMap::new();
    for &[table, user_key, sequence, form] in bytes.as_chunks().0 {
        let table = usize::from(table) % LEVELS.len();
        let kind = Kind::from_byte(form % 4).unwrap_or(Kind::Stub);
        let kind = if table == 0 { kind } else { Kind::Put };
        let value = vec![sequence; if kind == Kind::Delete { 0 } else { usize::from(form / 4) }];
        let sequence = std::cmp::Reverse(u64::from(sequence % 8));
        entries.insert((table == 0, user_key % 8, sequence), (table, kind, value));
    }
    let (disk, dir) = (SimDisk::new(1), Path::new(DIR));
    disk.create_dir(dir).and_then(|()| disk.sync_dir(Path::new(""))).expect(WORKS);
    let options = TableOptions {
        block_bytes: 256,
        restart_interval: 4,
        compression: Compression::None,
        filter_bits: 10,
        partition_bytes: 1 << 10,
    };
    let mut edit = Edit { next_file: 6, flushed: 8, ..Edit::default() };
    for (position, level) in LEVELS.into_iter().enumerate() {
        let own: Vec<_> = entries.iter().filter(|(_, (table, ..))| *table == position).collect();
        if own.is_empty() {
            continue;
        }
        let number = position as u64 + 1;
        let table =
            TableBuilder::new(&disk, &names::table(dir, number), number, options).expect(WORKS);
        let mut table = if level == 0 { table } else { table.holding_values() };
        for ((_, user_key, sequence), (_, kind, value)) in own {
            let mut internal = Vec::new();
            key::encode(&[*user_key], sequence.0, *kind, &mut internal);
            table.add(&internal, value).expect(WORKS);
        }
        edit.added.push((level, file_meta(number, table.finish().expect(WORKS), 0)));
    }
    Manifest::create(&disk, dir, 5, &edit, 0).expect(WORKS);
    disk
}
