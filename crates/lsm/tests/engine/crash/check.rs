//! The checks for a disk after a machine crash or process kill. The database must open, be in a
//! state that the ledger allows, return the same data by every read method, have no stray files,
//! survive another crash at any call during recovery, and accept further writes.

use std::path::Path;
use std::sync::{Arc, Mutex};

use kvorum_lsm::disk::Disk;
use kvorum_lsm::disk::sim::SimDisk;
use kvorum_lsm::{Db, Error, Result};

use super::ledger::{Copy, Ledger};
use super::watch::{Activity, SkipSync, Watched};
use super::workload::{DIR, Settings, open};
use crate::support::{Model, Random, everything};

/// One in `RESUME_ONE_IN` images is also written to and compacted, and one in `CHECKPOINT_ONE_IN`
/// has an earlier checkpoint verified.
const RESUME_ONE_IN: u64 = 4;
const CHECKPOINT_ONE_IN: u64 = 8;

/// Checks disk images.
pub struct Checker<'a> {
    pub settings: &'a Settings,
    pub skip: Option<SkipSync>,
}

/// Counts of the checked scenarios.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Crashes during normal operation.
    pub crashes: u64,
    /// Crashes during recovery.
    pub again: u64,
    /// Process kills.
    pub kills: u64,
}

impl Counts {
    pub fn add(&mut self, other: Self) {
        self.crashes += other.crashes;
        self.again += other.again;
        self.kills += other.kills;
    }
}

/// Returns a copy of the image, on which all data is durable.
pub fn same(image: &SimDisk) -> SimDisk {
    image.crash(0)
}

impl Checker<'_> {
    /// Returns the data recovered from an image, or a description of the violation.
    pub fn check(
        &self,
        image: &SimDisk,
        ledger: &Ledger,
        killed: bool,
        random: &mut Random,
        counts: &mut Counts,
    ) -> Result<Model, String> {
        let (db, again) = self.open_and_crash(image, random)?;
        let found = self.read(&db, random)?;
        ledger.allows(&found, killed)?;
        check_no_stray_files(image, &db, usize::MAX)?;
        if let Some(again) = again {
            counts.again += 1;
            let read =
                self.open_and_crash(&again, random).and_then(|(db, _)| self.read(&db, random));
            if read.map_err(|what| format!("after a crash while opening: {what}"))? != found {
                return Err("a crash during recovery changed the recovered data".into());
            }
        }
        if random.one_in(RESUME_ONE_IN) {
            self.resume(image, db, found.clone(), random)?;
        }
        // The last checkpoint may be incomplete, and later crashes must not affect earlier ones.
        if let Some(copy) = ledger.copies.last().filter(|copy| !copy.made) {
            self.check_copy(image, copy, random)
                .map_err(|what| format!("{}, incomplete: {what}", copy.dir.display()))?;
        } else if !ledger.copies.is_empty() && !killed && random.one_in(CHECKPOINT_ONE_IN) {
            let copy = &ledger.copies[random.below(ledger.copies.len() as u64) as usize];
            self.check_copy(image, copy, random)
                .map_err(|what| format!("{}, complete: {what}", copy.dir.display()))?;
        }
        Ok(found)
    }

    /// Opens the database, and also returns an image of a crash at a random call during that open.
    fn open_and_crash(
        &self,
        image: &SimDisk,
        random: &mut Random,
    ) -> Result<(Db, Option<SimDisk>), String> {
        let crashed = Arc::new(Mutex::new((0, None)));
        let (seed, slot) = (random.next(), crashed.clone());
        let disk = Watched::new(
            image.clone(),
            self.skip,
            Arc::new(move |disk, _| {
                let (calls, crashed) = &mut *slot.lock().unwrap();
                *calls += 1;
                // Reservoir sampling: each call is equally likely, although their number is
                // unknown.
                if Random::new(seed ^ *calls).one_in(*calls) {
                    *crashed = Some(disk.crash(seed ^ *calls));
                }
                Ok(())
            }),
        );
        let db = open(&disk, Path::new(DIR), &self.settings.options)
            .map_err(|error| format!("cannot be opened: {error}"))?;
        let (calls, crashed) = std::mem::take(&mut *crashed.lock().unwrap());
        // Later calls of this database are not checked.
        assert!(calls > 0, "opening writes a manifest");
        Ok((db, crashed))
    }

    /// Reads the whole database, checking that all read methods agree.
    fn read(&self, db: &Db, random: &mut Random) -> Result<Model, String> {
        let found = everything(db).map_err(|error| format!("cannot be read: {error}"))?;
        db.verify().map_err(|error| format!("cannot be verified: {error}"))?;
        let backward: Model =
            db.range::<[u8]>(..).rev().collect::<Result<_>>().map_err(|error| error.to_string())?;
        if backward != found {
            return Err("the reverse scan differs from the forward scan".into());
        }
        for _ in 0..8 {
            let key = random.key(self.settings.keys);
            let value = db.get(&key).map_err(|error| format!("a key cannot be read: {error}"))?;
            if value.as_deref() != found.get(&key).map(Vec::as_slice) {
                return Err(format!(
                    "a lookup of {} differs from the scan",
                    String::from_utf8_lossy(&key)
                ));
            }
        }
        Ok(found)
    }

    /// Writes and compacts, then crashes and reopens the database.
    fn resume(
        &self,
        image: &SimDisk,
        db: Db,
        mut expected: Model,
        random: &mut Random,
    ) -> Result<(), String> {
        let work = || {
            db.put("after", "the crash")?;
            db.compact_range::<[u8]>(..)?;
            while db.run_one() {}
            db.put("after", "the compaction")
        };
        work().map_err(|error| format!("cannot write after recovery: {error}"))?;
        // The active segment, and one kept for recycling.
        check_no_stray_files(image, &db, 2)?;
        expected.insert(b"after".to_vec(), b"the compaction".to_vec());
        let image = image.crash(random.next());
        drop(db);
        let (db, _) = self
            .open_and_crash(&image, random)
            .map_err(|what| format!("after further writes: {what}"))?;
        if self.read(&db, random)? != expected {
            return Err("the data changed after recovery".into());
        }
        Ok(())
    }

    /// Checks the contents of a checkpoint, if it exists.
    fn check_copy(&self, image: &SimDisk, copy: &Copy, random: &mut Random) -> Result<(), String> {
        let image = same(image);
        let named = image.read(&copy.dir.join("CURRENT")).is_ok();
        let disk = Watched::new(image.clone(), None, Arc::new(|_, _| Ok(())));
        let db = match open(&disk, &copy.dir, &self.settings.options) {
            Ok(db) => db,
            Err(Error::Corruption { .. }) if !copy.made && !named => return Ok(()),
            Err(error) => return Err(format!("cannot be opened: {error}")),
        };
        let found = self.read(&db, random)?;
        if !copy.made && !named {
            return if found.is_empty() {
                Ok(())
            } else {
                Err("a partial checkpoint is visible".into())
            };
        }
        if found != copy.state {
            return Err("the checkpoint has the wrong contents".into());
        }
        // The checkpoint shares files with the database, which must be unaffected by changes to it.
        db.compact_range::<[u8]>(..)
            .and_then(|()| db.drop_range::<[u8]>(..))
            .map_err(|error| error.to_string())?;
        drop(db);
        let left = open(&disk, &copy.dir, &self.settings.options).and_then(|db| everything(&db));
        if !left.map_err(|error| error.to_string())?.is_empty() {
            return Err("dropped keys are still present".into());
        }
        disk.begin(Activity::Open);
        let db = open(&disk, Path::new(DIR), &self.settings.options)
            .map_err(|error| format!("the original: {error}"))?;
        self.read(&db, random).map(|_| ()).map_err(|what| format!("the original: {what}"))
    }
}

/// Checks that the directory holds only live tables, one manifest, no temporary files, and at most
/// `max_logs` WAL segments.
fn check_no_stray_files(image: &SimDisk, db: &Db, max_logs: usize) -> Result<(), String> {
    let mut names = image.list(Path::new(DIR)).map_err(|error| error.to_string())?;
    // The next save replaces these.
    names.retain(|name| !name.starts_with("PROFILES"));
    let metrics = db.metrics();
    let levels = metrics.levels.iter().chain([&metrics.value_tables]);
    let tables: u64 = levels.map(|level| level.tables).sum();
    let count = |is: fn(&str) -> bool| names.iter().filter(|name| is(name)).count();
    let there = count(|name| name.ends_with(".table")) as u64;
    let logs = count(|name| name.ends_with(".log"));
    let others = count(|name| !name.ends_with(".log") && !name.ends_with(".table"));
    let manifests = count(|name| name.starts_with("MANIFEST-"));
    if there != tables || !(1..=max_logs).contains(&logs) || (manifests, others) != (1, 4) {
        return Err(format!(
            "expected {tables} tables, WAL segments, a manifest, CURRENT, SYNCED and LOCK, but \
             found {names:?}"
        ));
    }
    Ok(())
}
