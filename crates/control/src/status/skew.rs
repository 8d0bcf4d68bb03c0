//! Warns of a partition that is far larger or busier than the others.

use std::collections::BTreeMap;

use kvorum_ring::Placement;

use super::Inspector;
use crate::{PartitionUsage, UsageUnit};

/// How many times the average of the others a partition must have.
const FACTOR: f64 = 16.0;
const MIB: f64 = 1024.0 * 1024.0;
/// Smaller amounts are uneven by chance, and harmless.
pub(super) const MIN_BYTES: f64 = 2.0 * MIB;
const MIN_REQUESTS: f64 = 100.0;

impl Inspector<'_> {
    /// Names only the worst partition.
    pub(super) fn skew_warning(&self, unit: UsageUnit) -> Option<String> {
        let catalog = &self.topo.current()?.catalog;
        let layout = self.topo.layout().filter(|layout| layout.hash_space().count() > 1)?;
        let mut total: f64 = 0.0;
        let mut reported: BTreeMap<_, Vec<f64>> = BTreeMap::new();
        for (member, _) in self.topo.remaining().filter(|(member, _)| member.state().is_live()) {
            let usage = PartitionUsage::announced_by(member, unit).unwrap_or_default();
            total += usage.total as f64;
            for (keyspace, partition, amount) in usage.amounts {
                reported.entry((keyspace, partition)).or_default().push(amount as f64);
            }
        }
        let warnings = reported.into_iter().filter_map(|((keyspace, partition), amounts)| {
            let sum: f64 = amounts.iter().sum();
            // Each replica reports the same data, but only one node reports a request.
            let (copies, least, adjective) = match unit {
                UsageUnit::Bytes => (amounts.len() as f64, MIN_BYTES, "larger"),
                UsageUnit::Requests => (1.0, MIN_REQUESTS, "busier"),
            };
            let amount = sum / copies;
            let typical =
                (total - sum).max(0.0) / copies / f64::from(layout.hash_space().count() - 1);
            if amount < least.max(FACTOR * typical) || catalog.conversion_of(keyspace).is_some() {
                return None;
            }
            let name = &catalog.by_id(keyspace)?.name;
            let remedy = match catalog.placement(keyspace) {
                // It is in one partition on purpose, which matters only if it leaves nodes idle.
                Placement::Single(_) if 2.0 * sum < total => return None,
                Placement::Single(_) => catalog.scaling_warning(keyspace, layout)?,
                // Its few journals are far above a typical partition on purpose.
                Placement::Range(_) if 2.0 * sum < total => return None,
                Placement::Range(_) => catalog.range_warning(keyspace, layout)?,
                Placement::Tag => "spread its keys over more tags".to_owned(),
                _ => "spread it over more keys or more tags; see `kvctl hotkeys`".to_owned(),
            };
            let warning = format!(
                "partition {} of keyspace `{name}` is far {adjective} than the others: {}, \
                 against a typical {}; {remedy}",
                partition.0,
                figure(amount, unit),
                figure(typical, unit)
            );
            Some((amount as u64, warning))
        });
        warnings.max().map(|(_, warning)| warning)
    }
}

fn figure(amount: f64, unit: UsageUnit) -> String {
    match unit {
        UsageUnit::Requests => format!("{amount:.0} requests/s"),
        UsageUnit::Bytes if amount < MIB => format!("{:.0} KiB", amount / 1024.0),
        UsageUnit::Bytes => format!("{:.1} MiB", amount / MIB),
    }
}
