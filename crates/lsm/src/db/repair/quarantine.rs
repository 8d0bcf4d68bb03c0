//! Quarantines corrupt tables on open. The readable entries of each are written to a replacement
//! table in the same level. Other tables are only rewritten if they have [stubs](super::stubs)
//! without a value. The change takes effect atomically with the new manifest of every open.

use core::ops::RangeInclusive;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::stubs::{Suspects, remove_orphans};
use crate::compaction::outputs::{Outputs, SplitLimits};
use crate::db::tables::table_options;
use crate::error::{Error, Result};
use crate::names::{self, FileName};
use crate::options::{LEVELS, Options};
use crate::table::{CorruptTable, Table, TableBuilder};
use crate::version::{File, FileMeta, TableEnv, Version};

/// Ranges of user keys.
type KeyRanges = Vec<RangeInclusive<Vec<u8>>>;

/// See [`Builder::on_lost_keys`](crate::Builder::on_lost_keys).
pub(crate) type OnLostKeys =
    Box<dyn Fn(&[RangeInclusive<Vec<u8>>]) -> io::Result<()> + Send + Sync>;

/// Extracts the table numbers from file paths.
pub(in crate::db) fn numbers(tables: &[PathBuf]) -> BTreeSet<u64> {
    let number = |path: &PathBuf| match FileName::parse(path.file_name()?.to_str()?)? {
        FileName::Table(number) => Some(number),
        _ => None,
    };
    tables.iter().filter_map(number).collect()
}

/// Returns `version` with each corrupt or missing table in `numbers` replaced by its readable
/// entries. Tables that turn out to be intact are kept.
pub(in crate::db) fn set_aside(
    env: &Arc<TableEnv>,
    options: &Options,
    mut version: Version,
    numbers: &BTreeSet<u64>,
    on_lost_keys: Option<&OnLostKeys>,
    next_file: &mut u64,
) -> Result<Version> {
    let is_selected = |file: &Arc<File>| numbers.contains(&file.meta.number);
    let selected: Vec<(usize, Arc<File>)> = version
        .all_files()
        .filter(|(_, file)| is_selected(file))
        .map(|(level, file)| (level, file.clone()))
        .collect();
    let mut lost = KeyRanges::new();
    let mut suspects = Vec::new();
    for (level, file) in selected {
        let mut edit = version.edit(0);
        let all_keys = file.meta.first().to_vec()..=file.meta.last().to_vec();
        let mut unreadable = KeyRanges::new();
        match file.table().and_then(Table::verify) {
            Ok(()) if level >= LEVELS => continue,
            Ok(()) => {
                // A read may have reported it for a stub without a value.
                let sequences = file.meta.oldest..=file.meta.newest;
                suspects.push(Suspects { keys: all_keys, sequences });
                continue;
            }
            Err(error) if error.damaged_table().is_some() => {
                keep(env, &file.path())?;
                let rest = rest(env, options, &version, level, &file, next_file, &mut unreadable)?;
                edit.added.extend(rest.into_iter().map(|meta| (level, meta)));
            }
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                unreadable.push(all_keys);
            }
            Err(error) => return Err(error),
        }
        if level < LEVELS {
            suspects.extend(unreadable.iter().cloned().map(Suspects::any_version));
            lost.extend(unreadable);
        } else {
            // The stubs tell exactly which keys have lost their values.
            let sequences = file.meta.oldest..=file.meta.newest;
            let with_sequences = |keys| Suspects { keys, sequences: sequences.clone() };
            suspects.extend(unreadable.into_iter().map(with_sequences));
        }
        edit.removed.push((level, file.meta.number));
        version = version
            .apply(&edit, |meta| File::new(meta.clone(), env))
            .expect("a subset of a table fits in the table's position");
    }
    if !suspects.is_empty() {
        version = remove_orphans(env, options, version, &suspects, next_file, &mut lost)?;
    }
    // Once a manifest has this version, no later open can tell that anything is missing.
    if let Some(callback) = on_lost_keys
        && !lost.is_empty()
    {
        callback(&lost).map_err(|error| Error::io("record the lost keys of", &env.dir, error))?;
    }
    Ok(version)
}

/// Copies the readable entries of a corrupt table, with all versions, to a new table. Adds the
/// key ranges of the others to `lost`.
fn rest(
    env: &Arc<TableEnv>,
    options: &Options,
    version: &Version,
    level: usize,
    corrupt: &File,
    next_file: &mut u64,
    lost: &mut KeyRanges,
) -> Result<Vec<FileMeta>> {
    let options = table_options(options, version, level.min(LEVELS - 1));
    let splits = SplitLimits {
        table_bytes: u64::MAX,
        below: &[],
        overlap: u64::MAX,
        cleaned: corrupt.meta.cleaned,
    };
    let mut outputs = Outputs::new(splits, || {
        let number = *next_file;
        *next_file += 1;
        let path = names::table(&env.dir, number);
        let table = TableBuilder::new(&*env.disk, &path, number, options)?;
        Ok((number, if level < LEVELS { table } else { table.holding_values() }))
    });
    let path = corrupt.path();
    let table = CorruptTable {
        path: &path,
        number: corrupt.meta.number,
        entries: corrupt.meta.entries,
        smallest: &corrupt.meta.smallest,
        largest: &corrupt.meta.largest,
    };
    lost.extend(table.salvage(&*env.disk, &mut |internal, value| outputs.add(internal, value))?);
    outputs.finish()
}

/// Hard-links a corrupt file into the quarantine directory. The original is deleted like any other
/// file that the new manifest omits.
pub(in crate::db) fn keep(env: &TableEnv, path: &Path) -> Result<()> {
    let (disk, quarantine) = (&*env.disk, names::quarantine_dir(&env.dir));
    disk.create_dir(&quarantine).map_err(|error| Error::io("create", &quarantine, error))?;
    let to = quarantine.join(path.file_name().unwrap_or_default());
    match disk.link(path, &to) {
        // An earlier attempt crashed after creating the link.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        linked => linked.map_err(|error| Error::io("link", &to, error))?,
    }
    disk.sync_dir(&quarantine).map_err(|error| Error::io("sync", &quarantine, error))
}
