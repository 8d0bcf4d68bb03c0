//! Quarantines corrupt tables on open. The readable entries of each are written to a replacement
//! table in the same level; other tables are not touched. The change takes effect atomically with
//! the new manifest that every open writes.

use core::ops::RangeInclusive;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::compaction::outputs::{Outputs, SplitLimits};
use crate::db::tables::table_options;
use crate::error::{Error, Result};
use crate::names::{self, FileName};
use crate::options::Options;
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
        .files()
        .filter(|(_, file)| is_selected(file))
        .map(|(level, file)| (level, file.clone()))
        .collect();
    let mut lost = KeyRanges::new();
    for (level, file) in selected {
        let mut edit = version.edit(0);
        match file.table().and_then(Table::verify) {
            Ok(()) => continue,
            Err(error) if error.damaged_table().is_some() => {
                keep(env, &file.path())?;
                let rest = rest(env, options, &version, level, &file, next_file, &mut lost)?;
                edit.added.extend(rest.into_iter().map(|meta| (level, meta)));
            }
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                lost.push(file.meta.first().to_vec()..=file.meta.last().to_vec());
            }
            Err(error) => return Err(error),
        }
        edit.removed.push((level, file.meta.number));
        version = version
            .apply(&edit, |meta| File::new(meta.clone(), env))
            .expect("a subset of a table fits in the table's position");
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
    let options = table_options(options, version, level);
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
        Ok((number, TableBuilder::new(&*env.disk, &path, number, options)?))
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
