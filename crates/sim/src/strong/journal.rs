//! The settings of a run whose strong keyspace has journals.

use kvorum_journal::{Config, Mutant};
use kvorum_node::broadcast::BroadcastMutant;
use kvorum_ring::{PartitionId, Placement};

use super::StrongScenario;
use super::script::StrongScript;
use crate::config::SimConfig;
use crate::random::{Purpose, Random};

impl SimConfig {
    /// Runs on a strong keyspace with placement `single` (even seeds and scripts) or `tag`, and
    /// adds transactions, watches, backups and messages. Call this after choosing a scenario or a
    /// script.
    #[must_use]
    pub fn with_journal(self) -> Self {
        let mut simulation = self.with_strong();
        simulation.strong.get_or_insert_default().has_journals = true;
        simulation
    }

    /// Like [`with_journal`](Self::with_journal), without one of the journal's rules.
    #[doc(hidden)]
    #[must_use]
    pub fn with_journal_sabotage(self, mutant: Mutant) -> Self {
        let mut simulation = self.with_journal();
        simulation.strong.get_or_insert_default().journal_sabotage = Some(mutant);
        simulation
    }

    /// The same for a rule of broadcasts.
    #[doc(hidden)]
    #[must_use]
    pub fn with_broadcast_sabotage(self, mutant: BroadcastMutant) -> Self {
        let mut simulation = self.with_journal();
        simulation.strong.get_or_insert_default().broadcast_sabotage = Some(mutant);
        simulation
    }

    /// Omits a rule of the Redis leader, which only scenarios `redis` and `cache` run.
    #[doc(hidden)]
    #[must_use]
    pub fn with_redis_sabotage(mut self, mutant: kvorum_redis_leader::Mutant) -> Self {
        self.strong.get_or_insert_default().redis_sabotage = Some(mutant);
        self
    }

    pub(crate) fn has_journals(&self) -> bool {
        self.strong.is_some_and(|strong| strong.has_journals)
    }

    pub(crate) fn uses_redis(&self) -> bool {
        self.strong.is_some_and(|strong| strong.habits(self.seed).uses_redis)
    }

    /// The placement with which the strong keyspace is created.
    pub(crate) fn strong_placement(&self) -> Placement {
        if let Some(ranges) = self.range_map() {
            return Placement::Range(PartitionId(ranges.owner(&[]) as u16));
        }
        let seed = self.seed;
        match self.strong.filter(|strong| strong.has_journals).map(|strong| strong.script) {
            None | Some(Some(StrongScript::UnsettledProposal)) => Placement::Key,
            Some(Some(_)) => Placement::Single(PartitionId(0)),
            Some(None) if seed % 2 == 1 => Placement::Tag,
            Some(None) => {
                Placement::Single(PartitionId((seed / 2 % u64::from(self.partitions)) as u16))
            }
        }
    }

    /// Settings so small that commits have parts, slots are reused and cursors expire.
    pub(crate) fn journal_config(&self) -> Option<Config> {
        let strong = self.strong.filter(|strong| strong.has_journals)?;
        let mut random = Random::stream(self.seed, Purpose::JournalShape);
        let mut config = Config::default();
        config.set_mutant(strong.journal_sabotage);
        config.retention = random.millis(500, 5000);
        config.flush_interval = random.millis(100, 1000);
        // Each part takes a round trip, for which the bounds on progress leave no time.
        if matches!(strong.scenario, Some(StrongScenario::HungDisk | StrongScenario::WideArea)) {
            return Some(config);
        }
        // In some runs, nearly every transaction with several writes counts as large.
        if self.seed % 4 == 1 {
            config.slice_rows = 2;
        }
        // In others, scans skip every tombstone that they have seen before.
        if self.seed % 4 == 2 {
            config.min_gap_tombstones = 1;
        }
        if matches!(strong.scenario, Some(StrongScenario::SlowLeaderDisk | StrongScenario::Pairs)) {
            config.entry_bytes = 8 << 10;
            return Some(config);
        }
        if self.uses_redis() {
            // Writers often wait for slots, and then overtake a unit that has begun.
            config.entry_bytes = 4 << 10;
            config.transaction_bytes = 32 << 10;
            config.slots = 16 << random.below(3);
            return Some(config);
        }
        let row_bytes = self.max_entry_bytes();
        let scale = if self.has_churn() || self.slow_disks { 4 } else { random.below(4) };
        config.entry_bytes = (row_bytes / 4).max(192) << scale;
        config.load_keys = 2 << scale;
        config.transaction_bytes = 2048 + 2 * row_bytes;
        config.slots = 8 * config.transaction_bytes.div_ceil(config.entry_bytes).max(4) as u32;
        Some(config)
    }
}
