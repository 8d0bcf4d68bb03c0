//! The settings of repair with cursors, scaled to stores of some tens of kilobytes.

use core::time::Duration;

use crate::config::SimConfig;
use crate::config::sabotage::Sabotage;
use crate::random::Random;
use crate::strong::StrongScenario;

#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairConfig {
    pub(crate) verify_rate: u64,
    pub(crate) verify_interval: Duration,
    pub(crate) resume_bytes: u64,
    /// The store ends the pages of `ScanSince` here, so that writes fall between them.
    pub(crate) page_bytes: u32,
    /// The share of killed processes that stop cleanly instead.
    pub(crate) clean_stops_permille: u16,
    pub(crate) window_bytes: u32,
    /// The time between two savepoints, at each of which the trees are checked.
    pub(crate) save_interval: Option<Duration>,
}

impl RepairConfig {
    /// Scripts and directed scenarios rely on their timing, and on what a crash loses.
    const DIRECTED: Self = Self {
        verify_rate: 4 << 20,
        verify_interval: Duration::from_secs(7 * 24 * 3600),
        resume_bytes: 1,
        page_bytes: u32::MAX,
        clean_stops_permille: 0,
        window_bytes: 2 << 10,
        save_interval: None,
    };

    pub(crate) fn draw(config: &SimConfig, random: &mut Random) -> Self {
        if config.strong.is_some_and(|strong| strong.script.is_some())
            || config.gc.and_then(|gc| gc.scenario).is_some_and(|scenario| !scenario.is_mixed())
        {
            return Self::DIRECTED;
        }
        // Verification would stand in for anti-entropy, and correct the trees of that sabotage.
        let verifies = config.repairs && config.sabotage != Some(Sabotage::SnapshotsFaked);
        let seed = config.seed;
        let interval = random.millis(5_000, 40_000);
        let rate: u64 = [0, 4 << 10, 4 << 10, 8 << 10, 32 << 10, 4 << 20][random.index(6)];
        let resume_bytes = [1, 8 << 10][random.index(2)];
        let mut page_bytes = [1 << 10, 8 << 10, u32::MAX][random.index(3)];
        // A journal's new leader replays its entries page by page, each with a round trip. With
        // pages of 1 KiB, that takes twenty where a real node needs one, and so exceeds the bound
        // on progress.
        let scenario = config.strong.and_then(|strong| strong.scenario);
        if scenario == Some(StrongScenario::WideArea) && config.has_journals() {
            page_bytes = u32::MAX;
        }
        Self {
            // A saturated run waits for the verification of all partitions.
            verify_rate: if config.saturates { rate.max(32 << 10) } else { rate },
            verify_interval: if verifies { interval } else { Self::DIRECTED.verify_interval },
            resume_bytes,
            page_bytes,
            clean_stops_permille: 500,
            window_bytes: [1 << 10, 8 << 10, 4 << 20][(seed % 3) as usize],
            // Without savepoints, as in a small store, the trees are rebuilt after a crash.
            save_interval: (seed % 5 < 2).then_some(Duration::from_secs(2)),
        }
    }
}
