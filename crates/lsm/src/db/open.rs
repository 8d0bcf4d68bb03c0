//! Opens a database. The manifest lists the tables, and the WAL holds the remaining writes (see
//! [`recovery`]). Existing files are never modified, so a crash during open is harmless. Obsolete
//! files are only deleted once a new manifest that omits them is durable.

pub(super) mod directory;
mod loss;
mod recovery;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use self::directory::Listing;
use self::loss::{Loss, OnLostWrites};
use self::recovery::{Recovered, Recovery};
use super::commit::Log;
use super::engine::{Engine, OnGroup};
use super::health::{Health, OnFailure};
use super::read::snapshots::Snapshots;
use super::read::views::{Sealed, View, Views};
use super::reclaim::Reclaimer;
use super::repair::quarantine::{self, OnLostKeys};
use super::tables::values::Separation;
use super::watermark::{Watermark, WatermarkFile};
use crate::batch::BatchView;
use crate::cache::{BlockCache, LruCache, QuickCache};
use crate::compaction::filter::CompactionFilter;
use crate::disk::{Disk, Overlay};
use crate::error::{Error, Result};
use crate::jobs::{Jobs, Runner};
use crate::key::Sequence;
use crate::log::{self, Segment, Writer};
use crate::memtable::Memtable;
use crate::names::{self, FileName};
use crate::options::{Options, TokenBucket};
use crate::version::manifest::{self, Edits, Manifest};
use crate::version::{Edit, File, TableEnv, Version};

/// Parameters for opening a database.
pub(crate) struct Opening {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) options: Options,
    pub(crate) runner: Runner,
    pub(crate) is_read_only: bool,
    pub(crate) filter: Option<Arc<dyn CompactionFilter>>,
    /// Tables to quarantine if they are corrupt.
    pub(crate) quarantine: Vec<PathBuf>,
    pub(crate) baselines: BTreeSet<Sequence>,
    pub(crate) on_failure: Option<OnFailure>,
    pub(crate) on_group: Option<OnGroup>,
    pub(crate) on_lost_writes: Option<OnLostWrites>,
    pub(crate) on_lost_keys: Option<OnLostKeys>,
}

/// The state found in the directory.
struct Found {
    version: Version,
    /// Greater than every file number in use.
    next_file: u64,
    names: Vec<(String, FileName)>,
    watermark: Watermark,
}

impl Engine {
    /// Opens a database, creating it if it does not exist.
    pub(crate) fn open(opening: Opening) -> Result<Arc<Self>> {
        let Opening {
            disk, dir, options, runner, filter, quarantine, on_failure, on_group, ..
        } = opening;
        options.validate()?;
        let dir = disk.absolute(&dir).map_err(|error| Error::io("resolve", &dir, error))?;
        let disk: Arc<dyn Disk> = if opening.is_read_only {
            let current = names::current(&dir);
            disk.open_read_only(&current).map_err(|error| Error::io("open", &current, error))?;
            Arc::new(Overlay::new(disk))
        } else {
            disk
        };
        directory::create(&*disk, &dir)?;
        let guard = directory::claim(&*disk, &dir)?;
        let cache: Arc<dyn BlockCache> = match runner {
            Runner::Threads => Arc::new(QuickCache::new(options.cache_bytes as u64)),
            Runner::Manual => Arc::new(LruCache::new(options.cache_bytes as u64)),
        };
        let env = TableEnv::with_limit(disk.clone(), &dir, cache, options.open_tables);
        let quarantine = quarantine::numbers(&quarantine);
        let mut loss = Loss::new(opening.on_lost_writes);
        let found = find(&env, &quarantine, &mut loss)?;
        let first_new = found.next_file;
        let on_lost_keys = opening.on_lost_keys.as_ref();
        let separation =
            Separation { min_bytes: options.min_separated_bytes, filter: filter.as_deref() };
        let renewed =
            renew(&env, &options, separation, found, &quarantine, on_lost_keys, &mut loss);
        let Renewed { version, next_file, memtable, sealed, writer, manifest, logs, last, torn } =
            renewed.inspect_err(|_| remove_created(&env, first_new))?;
        let watermark = Watermark {
            manifest: manifest.number(),
            last_edit: manifest.last_edit(),
            synced: last,
            first_segment: writer.number(),
            preallocate: Self::segment_preallocation(&options),
        };
        let watermark = WatermarkFile::create(&*disk, &dir, watermark)?;
        let view =
            View { memtable: memtable.clone(), sealed: sealed.into(), version: Arc::new(version) };
        let jobs = Arc::new(Jobs::default());
        let engine = Self {
            disk,
            dir,
            runner,
            filter,
            started: (runner == Runner::Threads).then(Instant::now),
            env,
            queue: Default::default(),
            older: writer.older(),
            log: Log::new(writer, memtable).into(),
            on_group,
            group_times: Default::default(),
            log_call: Default::default(),
            manifest: manifest.into(),
            watermark,
            views: Views::new(view.clone()),
            snapshots: Snapshots::new(last, opening.baselines),
            jobs: jobs.clone(),
            health: Health::new(on_failure),
            pressures: Default::default(),
            bucket: TokenBucket::new(options.compaction_bytes_per_second).into(),
            counters: Default::default(),
            reclaimer: Reclaimer::new(jobs),
            min_separated_bytes: options.min_separated_bytes.unwrap_or(0).into(),
            is_read_only: opening.is_read_only,
            sync_due: Default::default(),
            unsynced: Default::default(),
            logs: logs.into(),
            spare: Default::default(),
            next_file: next_file.into(),
            backfills: Default::default(),
            closed: Default::default(),
            guard: Some(guard).into(),
            options,
        };
        engine.counters.torn_bytes.add(torn);
        engine.note_pressure(&view);
        engine.load_profiles();
        Ok(Arc::new(engine))
    }
}

/// The state after recovery.
struct Renewed {
    version: Version,
    next_file: u64,
    memtable: Arc<Memtable>,
    sealed: Vec<Sealed>,
    writer: Writer,
    manifest: Manifest,
    logs: Vec<u64>,
    last: Sequence,
    torn: u64,
}

/// Replays the WAL, then starts a new WAL segment and a new manifest.
fn renew(
    env: &Arc<TableEnv>,
    options: &Options,
    separation: Separation<'_>,
    Found { version, mut next_file, names, watermark }: Found,
    quarantine: &BTreeSet<u64>,
    on_lost_keys: Option<&OnLostKeys>,
    loss: &mut Loss,
) -> Result<Renewed> {
    let (disk, dir) = (&*env.disk, &*env.dir);
    let version =
        quarantine::set_aside(env, options, version, quarantine, on_lost_keys, &mut next_file)?;
    let recovered =
        Recovery::new(env, options, separation, &version, watermark, loss, &mut next_file)
            .run(&names)?;
    if loss.is_accepted() {
        keep_unrecovered(env, &names, &version)?;
    }

    // The tables are durable, as are the writes that exist only in the WAL. Creating the new
    // segment syncs the directory, which also makes the tables' names durable. The segment must
    // exist before the manifest refers to it, and is not used until then.
    let (log_number, manifest_number) = (next_file, next_file + 1);
    next_file += 2;
    let (path, preallocate) = (names::log(dir, log_number), Engine::segment_preallocation(options));
    let segment = Segment { path: &path, number: log_number, recycle: None, preallocate };
    let writer = Writer::create(disk, segment, recovered.last + 1)?;
    let (memtable, sealed) = recovered.memtables(log_number, options);
    let Recovered { tables, flushed, mut logs, last, torn, .. } = recovered;
    let first_log = logs.first().copied().unwrap_or(log_number);
    let mut edit = Edit { next_file, log_number: first_log, flushed, ..Edit::default() };
    edit.added = tables;
    let version =
        version.apply(&edit, |meta| File::new(meta.clone(), env)).expect("recovered tables fit");
    let (whole, headroom) = (version.whole(next_file), Engine::manifest_headroom(options));
    let manifest = Manifest::create(disk, dir, manifest_number, &whole, headroom)?;
    delete_leftovers(disk, dir, &names, &version, &logs)?;
    logs.push(log_number);
    Ok(Renewed { version, next_file, memtable, sealed, writer, manifest, logs, last, torn })
}

/// Quarantines the files that may hold writes from after the damage.
fn keep_unrecovered(env: &TableEnv, names: &[(String, FileName)], version: &Version) -> Result<()> {
    for (name, parsed) in names {
        let is_kept = match *parsed {
            FileName::Log(number) => number >= version.log_number,
            FileName::Table(number) => {
                version.all_files().all(|(_, file)| file.meta.number != number)
            }
            _ => false,
        };
        if is_kept {
            quarantine::keep(env, &env.dir.join(name))?;
        }
    }
    Ok(())
}

/// Deletes the files that a failed open created, numbered `first` or higher, unless its manifest
/// has already become current. Otherwise each retry on a full disk would need more space.
fn remove_created(env: &TableEnv, first: u64) {
    let (disk, dir) = (&*env.disk, &*env.dir);
    let is_new = |name: FileName| name.number().is_some_and(|number| number >= first);
    let current_manifest = manifest::read(disk, dir).map(|edits| {
        let path = edits.map(|edits| edits.path);
        path.and_then(|path| FileName::parse(path.file_name()?.to_str()?))
    });
    if current_manifest.is_ok_and(|manifest| !manifest.is_some_and(is_new)) {
        let names = directory::list(disk, dir, Some(first)).map_or_default(|listing| listing.names);
        for (name, _) in names.into_iter().filter(|(_, name)| is_new(*name)) {
            let _ = disk.remove(&dir.join(name));
        }
    }
}

/// Reads the manifest and checks that all the files it lists exist, except for the tables in
/// `quarantine`.
fn find(env: &Arc<TableEnv>, quarantine: &BTreeSet<u64>, loss: &mut Loss) -> Result<Found> {
    let (disk, dir) = (&*env.disk, &*env.dir);
    let edits = manifest::read(disk, dir)?;
    let counter = edits.as_ref().map_or(1, Edits::next_file);
    let Listing { names, next_file } = directory::list(disk, dir, Some(counter))?;
    let Some(edits) = edits else {
        // A new database writes its manifest before its watermark, or any table or batch.
        let data = |name: FileName| matches!(name, FileName::Table(_) | FileName::Watermark);
        if names.iter().any(|(_, name)| data(*name)) || has_batches(env, &names)? {
            return Err(directory::missing_current(dir));
        }
        return Ok(Found {
            version: Version::empty(),
            next_file,
            names,
            watermark: Watermark::default(),
        });
    };
    let watermark = Watermark::read(disk, dir, &edits)?;
    watermark.check_manifest(&edits).or_else(|error| loss.report(error))?;
    let mut version = Version::empty();
    for (offset, edit) in &edits.edits {
        let next = version.apply(edit, |meta| File::new(meta.clone(), env));
        version = next.map_err(|what| Error::corruption(&edits.path, *offset, what))?;
    }
    let there: BTreeSet<FileName> = names.iter().map(|(_, name)| *name).collect();
    for (_, file) in version.all_files() {
        let number = file.meta.number;
        if !there.contains(&FileName::Table(number)) && !quarantine.contains(&number) {
            return Err(Error::corruption(&file.path(), 0, "the table is missing"));
        }
    }
    for number in [version.log_number, watermark.first_segment.max(version.log_number)] {
        if number > 0 && !there.contains(&FileName::Log(number)) {
            let path = names::log(dir, number);
            loss.report(Error::corruption(&path, 0, "the WAL segment is missing"))?;
        }
    }
    Ok(Found { version, next_file, names, watermark })
}

/// Returns whether any WAL segment contains a batch.
fn has_batches(env: &TableEnv, names: &[(String, FileName)]) -> Result<bool> {
    for (_, name) in names {
        if let FileName::Log(number) = name {
            let path = names::log(&env.dir, *number);
            let mut batches = 0_u64;
            let count = |_, _: BatchView<'_>| {
                batches += 1;
                Ok(())
            };
            log::recover(&*env.disk, &path, *number, 0, count)?;
            if batches > 0 {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Deletes the files that `version` does not reference, except for the WAL segments in `logs`,
/// whose writes are not flushed yet.
fn delete_leftovers(
    disk: &dyn Disk,
    dir: &Path,
    names: &[(String, FileName)],
    version: &Version,
    logs: &[u64],
) -> Result<()> {
    let used: BTreeSet<u64> = version.all_files().map(|(_, file)| file.meta.number).collect();
    for (name, parsed) in names {
        let obsolete = match parsed {
            FileName::Current | FileName::Lock => false,
            // `names` was listed before the new manifest was created.
            FileName::Manifest(_) | FileName::Watermark => true,
            FileName::Log(number) => !logs.contains(number),
            FileName::Table(number) => !used.contains(number),
            // Any `CURRENT.new` has been renamed to `CURRENT` by now.
            FileName::Unfinished => false,
        };
        if obsolete {
            let path = dir.join(name);
            disk.remove(&path).map_err(|error| Error::io("remove", &path, error))?;
        }
    }
    Ok(())
}
