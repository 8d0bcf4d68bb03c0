//! An operator who changes the limit of a cache, and the checks of its size after the faults.

use core::ops::Range;
use core::time::Duration;

use kvorum_cluster::{CacheSettings, KeyspaceChange, KeyspaceOptions};
use kvorum_journal::Eviction;
use kvorum_ring::Placement;

use super::World;
use super::journal::{ROW, check_pages};
use super::strong::KEYSPACE;
use crate::disk::store::CrashKind;
use crate::environment::event::Event;
use crate::strong::clients::Final;
use crate::strong::recency::Access;
use crate::strong::violation::StrongViolationKind;

const MIN_BYTES: u64 = 1 << 10;
/// What a row or a page counts besides its data. The data of pages is not weighed here.
const OVERHEAD_BYTES: u64 = 64;
/// The seconds that a change of the settings, or the eviction after it, may take.
const PATIENCE: u64 = 30;
/// The check of recency fills the cache with this many keys, of which it reads the first few.
const CACHED_KEYS: u8 = 48;
const HOT_KEYS: u8 = 6;
/// Longer than a journal waits before it saves its uses, and than an election.
const HANDOVER: Duration = Duration::from_secs(5);

impl World {
    /// Submits random settings, and schedules the next.
    pub(super) fn change_limit(&mut self) {
        if self.env.faults_ended {
            return;
        }
        // The log of the Redis clients has no expiry.
        let min_bytes = if self.config.uses_redis() { 12_000 } else { 4000 };
        let random = &mut self.strong_run().random;
        let max_bytes = if random.permille(150) { 0 } else { min_bytes + random.below(6000) };
        let eviction = if random.permille(200) { Eviction::None } else { Eviction::VolatileLru };
        let pause = random.millis(200, 3000);
        self.submit_limit(max_bytes, Some(eviction));
        self.env.after(pause, Event::ChangeLimit);
    }

    /// Makes room for the final writes. The policy stays, since a new one would count again.
    pub(super) fn raise_limit(&mut self) {
        self.set_limit(1 << 30, None);
    }

    /// Checks the sizes that have come through the faults, and then that all keys can be evicted.
    pub(super) fn expect_eviction(&mut self) {
        self.expect_exact_sizes();
        let fills = self.strong_run().clients.shares.fills.values();
        self.env.coverage.evictions = fills.map(|fill| fill.evicted_keys).sum();

        self.set_limit(MIN_BYTES, Some(Eviction::Lru));
        // A journal owes no part of a row.
        let allowed = MIN_BYTES + self.config.max_entry_bytes() as u64 + 4 * OVERHEAD_BYTES;
        for round in 0..PATIENCE {
            if self.collect_fills() <= allowed {
                self.run_to(self.env.now + Duration::from_secs(5));
                return self.expect_exact_sizes();
            }
            self.strong_run().clients.shares.divide(round);
            self.run_to(self.env.now + Duration::from_secs(1));
        }
        let clients = &mut self.strong_run().clients;
        let account = format!("the cache stays above its limit: {:?}", clients.shares.fills);
        clients.history.report(StrongViolationKind::WrongRows, 0, account);
    }

    /// Checks that the oldest keys of a full cache stay if they were read under an earlier leader.
    pub(super) fn expect_hot_keys_kept(&mut self) {
        let first = Access::Write(0);
        let row_bytes = first.pair_bytes() + OVERHEAD_BYTES;
        // There is also room for what `expect_eviction` has left in the same journal.
        let left_bytes = self.collect_fills();
        self.set_limit(u64::from(CACHED_KEYS) * row_bytes + left_bytes, None);
        self.access(0..CACHED_KEYS, Access::Write);
        // Leadership may still return to the preferred replica, which forgets the uses since the
        // last save. So the keys are used more than once, as hot keys are.
        for _ in 0..2 {
            self.access(0..HOT_KEYS, Access::Read);
            self.run_to(self.env.now + HANDOVER);
        }

        let partition = self.strong_run().clients.partition_of(&first.key());
        let replicas = self.complete_replicas(partition);
        for host in &replicas {
            self.take_down(*host, CrashKind::Killed);
            self.run_to(self.env.now + HANDOVER);
            self.release(*host);
            self.run_to(self.env.now + HANDOVER);
        }

        let added = (left_bytes / row_bytes) as u8 + 2 * HOT_KEYS;
        self.access(CACHED_KEYS..CACHED_KEYS + added, Access::Write);
        self.access(0..HOT_KEYS, Access::Read);
    }

    fn access(&mut self, keys: Range<u8>, access: fn(u8) -> Access) {
        for key in keys {
            self.expect_success(vec![(0, Final::Access(access(key)))]);
        }
    }

    fn expect_exact_sizes(&mut self) {
        self.collect_fills();
        self.await_rows(|world, partition, rows| {
            let mut stored = 0;
            for (register, row) in rows.iter().filter(|(register, _)| register[0] == ROW) {
                let pages = row.extent.map_or(0, |extent| u64::from(extent.count));
                stored += (register.len() - 1 + row.value.len()) as u64;
                stored += (1 + pages) * OVERHEAD_BYTES;
            }
            let fill = world.strong_run().clients.shares.fills.get(&partition);
            let counted = fill.map_or(0, |fill| fill.bytes);
            if counted != stored {
                return Err(format!(
                    "journal {partition} counts {counted} bytes, and has {stored}"
                ));
            }
            check_pages(rows)
        });
    }

    /// Sends each journal its quota, and returns their total size.
    fn collect_fills(&mut self) -> u64 {
        let partitions = match self.strong_run().clients.placement {
            Placement::Single(partition) => vec![partition],
            _ => self.range_partitions().unwrap_or_else(|| self.partitions().collect()),
        };
        self.expect_success(partitions.into_iter().map(|id| (0, Final::Fill(id))).collect());
        self.strong_run().clients.shares.fills.values().map(|fill| fill.bytes).sum()
    }

    fn set_limit(&mut self, max_bytes: u64, eviction: Option<Eviction>) {
        let all_know = |world: &mut Self| {
            let id = world.storage_id;
            let mut settings = world.processes().map(|process| process.view().catalog.cache(id));
            settings.all(|settings| settings.limit_bytes() == Some(max_bytes))
        };
        for _ in 0..PATIENCE {
            self.submit_limit(max_bytes, eviction);
            if self.run_until(Duration::from_secs(1), all_know) {
                return;
            }
        }
    }

    fn submit_limit(&mut self, max_bytes: u64, eviction: Option<Eviction>) {
        self.strong_run().clients.shares.max_bytes = max_bytes;
        let max_size_bytes = Some(max_bytes);
        let cache = CacheSettings { max_size_bytes, eviction, max_value_bytes: None };
        let options = KeyspaceOptions { cache, ..KeyspaceOptions::default() };
        self.submit_anywhere(KeyspaceChange::Alter { name: KEYSPACE.into(), options });
    }
}
