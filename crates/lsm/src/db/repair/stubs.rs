//! Deals with the stubs that corruption has left without a value.
//!
//! The loss of a value does that, and so does the loss of a newer entry in the tree: it uncovers
//! an older stub, whose value may have been reclaimed long ago.

use core::ops::RangeInclusive;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::compaction::outputs::file_meta;
use crate::cursor::Cursor;
use crate::db::tables::table_options;
use crate::error::Result;
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};
use crate::names;
use crate::options::Options;
use crate::table::{Lookup, Reach, Table, TableBuilder, Value};
use crate::version::{File, FileMeta, Need, TableEnv, Version};

/// The entries of the tree that may be stubs without a value.
pub(super) struct Suspects {
    pub(super) keys: RangeInclusive<Vec<u8>>,
    pub(super) sequences: RangeInclusive<Sequence>,
}

impl Suspects {
    pub(super) fn any_version(keys: RangeInclusive<Vec<u8>>) -> Self {
        Self { keys, sequences: 0..=LAST_SEQUENCE }
    }
}

/// Returns `version` with a tombstone in place of each suspect that has no value. Adds the keys
/// that thereby lose their current value to `lost`.
pub(super) fn remove_orphans(
    env: &Arc<TableEnv>,
    options: &Options,
    version: Version,
    suspects: &[Suspects],
    next_file: &mut u64,
    lost: &mut Vec<RangeInclusive<Vec<u8>>>,
) -> Result<Version> {
    let mut edit = version.edit(0);
    for (level, file) in version.files() {
        let orphans = match orphans(&version, file, suspects) {
            // Another table is corrupt too. A read reports that, and any stub that is left.
            Err(error) if error.damaged_table().is_some() => continue,
            orphans => orphans?,
        };
        if orphans.is_empty() {
            continue;
        }
        for (user_key, sequence) in &orphans {
            if version.need(user_key, *sequence, Kind::Stub, &[LAST_SEQUENCE])? == Need::Current {
                lost.push(user_key.clone()..=user_key.clone());
            }
        }
        let number = *next_file;
        *next_file += 1;
        let path = names::table(&env.dir, number);
        let options = table_options(options, &version, level);
        let mut table = TableBuilder::new(&*env.disk, &path, number, options)?;
        let mut cursor = file.table()?.bulk_cursor();
        cursor.first()?;
        while let Some((internal, value)) = cursor.entry() {
            let (user_key, trailer) = key::split(internal);
            if orphans.contains(&(user_key.to_vec(), trailer >> 8)) {
                // Without a tombstone, this would uncover the next older stub.
                let mut tombstone = Vec::new();
                key::encode(user_key, trailer >> 8, Kind::Delete, &mut tombstone);
                table.add(&tombstone, &[])?;
            } else {
                table.add(internal, value)?;
            }
            cursor.next()?;
        }
        edit.removed.push((level, file.meta.number));
        edit.added.push((level, file_meta(number, table.finish()?, file.meta.cleaned)));
    }
    let next = version.apply(&edit, |meta| File::new(meta.clone(), env));
    Ok(next.expect("each new table has the keys of the one that it replaces"))
}

/// Returns the key and sequence number of each suspect in a table that has no value.
fn orphans(
    version: &Version,
    file: &File,
    suspects: &[Suspects],
) -> Result<BTreeSet<(Vec<u8>, Sequence)>> {
    let mut orphans = BTreeSet::new();
    for Suspects { keys, sequences } in suspects {
        let meta = &file.meta;
        let is_in_time = meta.oldest <= *sequences.end() && *sequences.start() <= meta.newest;
        if !is_in_time || !meta.overlaps(keys.start(), keys.end()) {
            continue;
        }
        let mut first = Vec::new();
        key::encode(keys.start(), LAST_SEQUENCE, Kind::SEEK, &mut first);
        let mut cursor = file.table()?.cursor();
        cursor.seek(&first)?;
        while let Some((internal, _)) = cursor.entry() {
            let (user_key, trailer) = key::split(internal);
            if user_key > keys.end().as_slice() {
                break;
            }
            let sequence = trailer >> 8;
            if trailer as u8 == Kind::Stub as u8
                && sequences.contains(&sequence)
                && !version.has_value(user_key, sequence)?
            {
                orphans.insert((user_key.to_vec(), sequence));
            }
            cursor.next()?;
        }
    }
    Ok(orphans)
}

/// Returns the value of a stub, if a readable block of a value table has it.
pub(super) fn salvage_value(
    values: &Version,
    user_key: &[u8],
    sequence: Sequence,
) -> Result<Option<Value>> {
    for file in values.covering(user_key, sequence) {
        match file.find_value(user_key, sequence, Reach::Disk) {
            Ok(Lookup::Found(value)) => return Ok(Some(value)),
            Err(error) if error.damaged_table().is_none() => return Err(error),
            // Corruption was reported when the table was verified.
            _ => {}
        }
    }
    Ok(None)
}

/// Builds the manifest entry of a value table from its properties, without its size.
pub(super) fn describe(number: u64, table: &Table) -> FileMeta {
    let properties = table.properties();
    FileMeta {
        number,
        size: 0,
        entries: properties.entries,
        tombstones: 0,
        oldest: properties.smallest_sequence,
        newest: properties.largest_sequence,
        cleaned: 0,
        smallest: properties.smallest.as_slice().into(),
        largest: properties.largest.as_slice().into(),
    }
}
