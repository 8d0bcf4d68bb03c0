//! Runs with placement `range`: which scenarios have it, and where its boundaries are.

use bytes::Bytes;
use kvorum_journal::{Range, RangeMap};

use super::StrongScenario;
use super::redis::{COUNT, LOG};
use crate::config::SimConfig;
use crate::random::{Purpose, Random};

/// The keys at which a range may begin, each with the per-mille share of the runs in which one
/// does. They divide the keys that are used together: a cache's keys and their lists, Redis's
/// counter and log, values with pages and their shadows, and the bank's rows.
const BOUNDARIES: [(&str, u16); 13] = [
    ("cached2", 700),
    ("count", 400),
    ("key-1", 1000),
    ("key-3", 400),
    ("log", 400),
    ("paged1", 1000),
    ("permanent{1}", 400),
    ("ready", 600),
    ("shadow1", 400),
    ("{bank}1", 1000),
    ("{bank}2", 500),
    ("{bank}4", 500),
    ("{bank}lease", 500),
];

impl SimConfig {
    /// Like [`with_journal`](Self::with_journal), with placement `range` in two to four journals.
    ///
    /// # Panics
    /// With a script, or a scenario that does not [allow it](StrongScenario::allows_ranges).
    #[must_use]
    pub fn with_ranges(self) -> Self {
        let mut simulation = self.with_journal();
        let strong = simulation.strong.get_or_insert_default();
        assert!(
            strong.script.is_none() && strong.scenario.is_none_or(StrongScenario::allows_ranges),
            "this script or scenario cannot run with placement `range`; choose another"
        );
        strong.has_ranges = true;
        simulation
    }

    /// Like [`with_ranges`](Self::with_ranges), with an operator who moves random ranges.
    #[must_use]
    pub fn with_moves(self) -> Self {
        let mut simulation = self.with_ranges();
        simulation.strong.get_or_insert_default().has_moves = true;
        simulation
    }

    /// Like [`with_ranges`](Self::with_ranges), with the moves that the split policy plans.
    #[must_use]
    pub fn with_splits(self) -> Self {
        let mut simulation = self.with_moves();
        simulation.strong.get_or_insert_default().has_splits = true;
        simulation
    }

    /// Like [`with_splits`](Self::with_splits), with a policy that ignores a rule.
    #[must_use]
    pub fn with_split_sabotage(self, mutant: kvorum_split::Mutant) -> Self {
        let mut simulation = self.with_splits();
        simulation.strong.get_or_insert_default().split_sabotage = Some(mutant);
        simulation
    }

    /// The run that [`StrongScenario::Ranges`] chooses.
    pub(super) fn with_scenario_of_ranges(self) -> Self {
        let mut random = Random::stream(self.seed, Purpose::RangeScenario);
        let scenario = match random.below(8) {
            0..2 => StrongScenario::Redis,
            2 => StrongScenario::Cache,
            3 => StrongScenario::Elections,
            4..6 => StrongScenario::Pairs,
            _ => StrongScenario::Any,
        };
        let simulation = self.with_strong_scenario(scenario);
        if random.permille(500) { simulation.with_moves() } else { simulation.with_ranges() }
    }

    /// The ranges of the strong keyspace, if it has any.
    pub(crate) fn range_map(&self) -> Option<RangeMap> {
        if !self.strong?.has_ranges {
            return None;
        }
        let mut random = Random::stream(self.seed, Purpose::RangeShape);
        let mut unused: Vec<u32> = (0..self.partitions).collect();
        assert!(unused.len() > 1, "placement `range` needs at least two partitions");
        let mut journals = Vec::new();
        for _ in 0..unused.len().min(2 + random.index(3)) {
            journals.push(unused.swap_remove(random.index(unused.len())));
        }
        loop {
            let map = draw_map(&journals, &mut random);
            if map.journals().len() == journals.len()
                && map.ranges().count() > journals.len()
                && map.owner(COUNT.as_bytes()) != map.owner(LOG.as_bytes())
            {
                return Some(map);
            }
        }
    }
}

impl StrongScenario {
    /// Whether it can run with placement `range`, which needs several partitions, and has its own
    /// scenario for rollbacks.
    #[must_use]
    pub fn allows_ranges(self) -> bool {
        !matches!(self, Self::SlowLeaderDisk | Self::Rollbacks)
    }
}

/// Draws a part of one range, next to keys that are used together.
pub(crate) fn draw_moving_range(ranges: &RangeMap, random: &mut Random) -> Range {
    let key = Bytes::from(BOUNDARIES[random.index(BOUNDARIES.len())].0);
    let mut range = ranges.range_of(&key);
    match random.below(3) {
        0 => range.start = key,
        1 if range.start < key => range.end = Some(key),
        _ => {}
    }
    range
}

/// Draws ranges of which no neighbours share a journal.
fn draw_map(journals: &[u32], random: &mut Random) -> RangeMap {
    let mut owner = 0;
    let mut ranges = vec![(Bytes::new(), journals[owner])];
    for (start, share) in BOUNDARIES {
        if random.permille(share) {
            owner = (owner + 1 + random.index(journals.len() - 1)) % journals.len();
            ranges.push((start.into(), journals[owner]));
        }
    }
    RangeMap::new(ranges).expect("the boundaries are in order")
}
