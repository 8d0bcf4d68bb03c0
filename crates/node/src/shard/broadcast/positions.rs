//! How far each journal's announcements have arrived, from whichever leader.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::Catalog;
use kvorum_record::KeyspaceId;

use super::format::Part;
use crate::broadcast::{Audience, BroadcastMutant};

/// The truncated journals whose late repeats are still recognised.
const MAX_RETIRED: usize = 1024;

/// By storage id and partition.
#[derive(Debug, Default)]
pub(super) struct Positions(BTreeMap<(u32, u32), Position>);

#[derive(Debug, Default)]
struct Position {
    /// The number and the index of the expected part.
    next: (u64, u32),
    /// False after a loss, which explains the next gap.
    is_exact: bool,
}

impl Positions {
    pub(super) fn forget_retired(&mut self, catalog: &Catalog) {
        let retired = self.0.keys().rev().filter(|(id, _)| catalog.is_retired(KeyspaceId(*id)));
        for name in retired.skip(MAX_RETIRED).copied().collect::<Vec<_>>() {
            self.0.remove(&name);
        }
    }

    /// Returns whether a part is new.
    pub(super) fn admit(
        &mut self,
        part: Part,
        audience: &dyn Audience,
        mutant: Option<BroadcastMutant>,
    ) -> bool {
        let Part { storage_id, partition, number, index, is_last } = part;
        let position = self.0.entry((storage_id, partition)).or_default();
        if (number, index) < position.next {
            return mutant == Some(BroadcastMutant::NoDedupe);
        }
        if (number, index) > position.next
            && position.is_exact
            && mutant != Some(BroadcastMutant::GapIgnored)
        {
            self.report_loss(audience, Duration::ZERO);
        }
        let next =
            if is_last { (number.saturating_add(1), 0) } else { (number, index.saturating_add(1)) };
        self.0.insert((storage_id, partition), Position { next, is_exact: true });
        true
    }

    pub(super) fn report_loss(&mut self, audience: &dyn Audience, ago: Duration) {
        // A subscriber that is spared must learn of the next gap.
        if ago.is_zero() {
            self.0.values_mut().for_each(|position| position.is_exact = false);
        }
        audience.lost(ago);
    }
}
