//! Saves and loads the profiles of tables. The file is disposable, so no failure is reported: a
//! table without a saved profile is sampled instead.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::compaction::reclaim::profile::encoding::{decode, encode};
use crate::db::engine::{Engine, lock};
use crate::names;

/// The pause after a save grows with the file, which keeps the writes below this rate.
const BYTES_PER_SECOND: u64 = 64 << 10;
const PAUSE_SECONDS: u64 = 2;
const PAUSE_SECONDS_AFTER_FAILURE: u64 = 60;
/// A longer file is not read into memory. This suffices for over 100,000 tables.
const MAX_FILE_BYTES: u64 = 256 << 20;

/// The state of the file.
#[derive(Default)]
pub(crate) struct SavedProfiles {
    is_outdated: AtomicBool,
    /// No save starts until this second has passed.
    paused_until: AtomicU64,
    /// The checksum that ends the file. Locked during a save.
    checksum: Mutex<Option<[u8; 4]>>,
}

impl SavedProfiles {
    /// Notes that the tables or their profiles have changed.
    pub(crate) fn mark_outdated(&self) {
        self.is_outdated.store(true, Ordering::Release);
    }
}

impl Engine {
    pub(crate) fn load_profiles(&self) {
        let Some(hint_id) = self.hint_id() else { return };
        let Some(bytes) = self.read_profiles() else { return };
        let Some(profiles) = decode(&bytes, &hint_id, &self.views.load().version) else { return };
        lock(&self.reclaimer.policy).profiles = profiles;
        *lock(&self.reclaimer.saved.checksum) = bytes.last_chunk().copied();
    }

    /// Returns whether the caller, which holds the job state, is to save the profiles.
    pub(crate) fn claim_profile_save(&self) -> bool {
        let saved = &self.reclaimer.saved;
        let is_due = saved.is_outdated.load(Ordering::Acquire)
            && self.elapsed().as_secs() > saved.paused_until.load(Ordering::Relaxed)
            && !self.jobs.is_closing();
        if is_due {
            saved.paused_until.store(u64::MAX, Ordering::Relaxed);
        }
        is_due
    }

    /// Replaces the file if its contents would change.
    pub(crate) fn save_profiles(&self) {
        let saved = &self.reclaimer.saved;
        let mut checksum = lock(&saved.checksum);
        let mut pause = PAUSE_SECONDS;
        if saved.is_outdated.swap(false, Ordering::AcqRel)
            && let Some(bytes) = self.encode_profiles()
            && bytes.last_chunk() != checksum.as_ref()
        {
            pause += bytes.len() as u64 / BYTES_PER_SECOND;
            let room = self.room(&self.jobs.state().busy);
            if bytes.len() as u64 <= room && self.write_profiles(&bytes).is_ok() {
                *checksum = bytes.last_chunk().copied();
            } else {
                saved.mark_outdated();
                pause += PAUSE_SECONDS_AFTER_FAILURE;
            }
        }
        saved.paused_until.store(self.elapsed().as_secs().saturating_add(pause), Ordering::Relaxed);
    }

    /// Identifies the source of hints. `None` if another run could not recognise it.
    fn hint_id(&self) -> Option<String> {
        let Some(filter) = &self.filter else { return Some(String::new()) };
        Some(format!("filter {}", filter.hint_id()?))
    }

    fn encode_profiles(&self) -> Option<Vec<u8>> {
        let hint_id = self.hint_id()?;
        let view = self.views.load();
        let policy = lock(&self.reclaimer.policy);
        let tables = view.version.files().map(|(_, file)| &file.meta);
        // The other tables are profiled without a read.
        let costly = tables.filter(|meta| self.filter.is_some() || meta.tombstones > 0);
        encode(costly.filter_map(|meta| Some((meta, policy.profiles.get(&meta.number)?))), &hint_id)
    }

    fn read_profiles(&self) -> Option<Vec<u8>> {
        let file = self.disk.open(&names::profiles(&self.dir)).ok()?;
        let len = file.len().ok().filter(|len| *len <= MAX_FILE_BYTES)?;
        let mut bytes = vec![0; len as usize];
        file.read_exact_at(&mut bytes, 0).ok()?;
        Some(bytes)
    }

    fn write_profiles(&self, bytes: &[u8]) -> io::Result<()> {
        let path = names::profiles(&self.dir);
        let temporary = path.with_extension("new");
        // A crash may have left one.
        let _ = self.disk.remove(&temporary);
        let file = self.disk.create(&temporary)?;
        file.write_all_at(&[bytes], 0)
            .and_then(|()| file.sync())
            .and_then(|()| self.disk.rename(&temporary, &path))
            .inspect_err(|_| drop(self.disk.remove(&temporary)))
    }
}
