//! Validates a keyspace's settings against the layout. An unreachable minimum or an unusable
//! default consistency level is rejected when it is set, instead of failing every request.

use std::collections::BTreeSet;

use kvorum_quorum::{Level, Requirement};

use super::{CatalogError, Settings};
use crate::{Layout, PoolId};

impl Settings {
    /// Checks the consistency levels against the replica set of every partition in a pool.
    ///
    /// # Errors
    /// Fails if a minimum exceeds the number of replicas, or if a default level cannot be met or is
    /// below its minimum.
    pub fn check(&self, layout: &Layout, pool: PoolId) -> Result<(), CatalogError> {
        let mut centres: Vec<&str> = layout.members().iter().map(|member| &*member.dc).collect();
        centres.sort_unstable();
        centres.dedup();
        let centre_of = |index: &u16| {
            let dc = &*layout.members()[usize::from(*index)].dc;
            centres.binary_search(&dc).ok().and_then(|at| u8::try_from(at).ok()).unwrap_or(u8::MAX)
        };
        // Deduplicate: many partitions share the same distribution over data centres.
        let rows: BTreeSet<Vec<u8>> = layout
            .partitions_of(pool)
            .map(|partition| layout.wanted(partition).iter().map(centre_of).collect())
            .collect();
        let replication = layout.pools().replication(pool);
        let factors: Vec<u8> = centres.iter().map(|dc| replication.factor(dc)).collect();
        for row in rows {
            check_level("r", self.read.unwrap_or(Level::Quorum), self.min_read, &row, &factors)?;
            check_level("w", self.write.unwrap_or(Level::Quorum), self.min_write, &row, &factors)?;
        }
        Ok(())
    }
}

/// Checks the consistency level of reads (`r`) or writes (`w`) for one partition. `centres` has the
/// data centre of each replica, and `factors` the replication factor of each data centre.
fn check_level(
    kind: &'static str,
    level: Level,
    minimum: u8,
    centres: &[u8],
    factors: &[u8],
) -> Result<(), CatalogError> {
    let replicas = centres.len();
    if usize::from(minimum) > replicas {
        return Err(CatalogError::MinimumTooHigh { kind, minimum, replicas });
    }
    // The size of a local quorum depends on the coordinator's data centre.
    let mut locals = centres.to_vec();
    locals.sort_unstable();
    locals.dedup();
    for local in locals {
        // A data centre below its replication factor falls back to the global quorum.
        let here = centres.iter().filter(|centre| **centre == local).count();
        let is_short = factors.get(usize::from(local)).is_some_and(|it| here < usize::from(*it));
        let level = if is_short && level == Level::LocalQuorum { Level::Quorum } else { level };
        let requirement = Requirement::resolve(level, centres, local);
        let requirement = requirement
            .map_err(|error| CatalogError::LevelUnmet { kind, why: error.to_string() })?;
        let answers = requirement.minimum();
        if answers < usize::from(minimum) {
            return Err(CatalogError::DefaultTooLow { kind, level, answers, replicas, minimum });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kvorum_ring::{Partitions, Replication};

    use super::*;
    use crate::LayoutMember;
    use kvorum_record::NodeId;

    /// A layout with one node for each entry of `centres`, and three replicas per data centre.
    fn layout(centres: &[&str]) -> Layout {
        let member = |(id, dc): (u64, &&str)| LayoutMember {
            id: NodeId(id),
            name: format!("n{id}").into(),
            dc: (*dc).into(),
            rack: "rack1".into(),
            weight: 1,
        };
        let members = (1..).zip(centres).map(member).collect();
        Layout::found(Partitions::new(8).unwrap(), &Replication::PerCentre(3), members).unwrap()
    }

    fn settings(read: &str, min_read: u8, write: &str, min_write: u8) -> Settings {
        let level = |name: &str| (name != "-").then(|| name.parse().unwrap());
        Settings {
            read: level(read),
            min_read,
            write: level(write),
            min_write,
            ..Settings::default()
        }
    }

    #[test]
    fn satisfiable_levels_are_accepted() {
        let one = layout(&["a"]);
        let three = layout(&["a", "a", "a"]);
        let two_centres = layout(&["a", "a", "a", "b", "b"]);
        for (layout, settings) in [
            (&one, settings("all", 1, "-", 1)),
            (&three, settings("-", 0, "-", 2)),
            (&three, settings("all", 3, "three", 3)),
            (&two_centres, settings("-", 2, "each_quorum", 4)),
            // The first node of a new data centre may join.
            (&layout(&["a", "a", "a", "b"]), settings("-", 2, "local_quorum", 2)),
        ] {
            assert_eq!(settings.check(layout, PoolId::SHARED), Ok(()), "{settings:?}");
        }
    }

    #[test]
    fn a_minimum_above_the_replica_count_is_rejected() {
        let too_high = Err(CatalogError::MinimumTooHigh { kind: "w", minimum: 2, replicas: 1 });
        assert_eq!(settings("-", 0, "all", 2).check(&layout(&["a"]), PoolId::SHARED), too_high);
        let too_high = Err(CatalogError::MinimumTooHigh { kind: "r", minimum: 255, replicas: 3 });
        assert_eq!(
            settings("all", 255, "-", 0).check(&layout(&["a"; 3]), PoolId::SHARED),
            too_high
        );
    }

    #[test]
    fn an_unusable_default_level_is_rejected() {
        let three = layout(&["a"; 3]);
        // Without a configured default, the level is a quorum.
        let low = CatalogError::DefaultTooLow {
            kind: "r",
            level: Level::Quorum,
            answers: 2,
            replicas: 3,
            minimum: 3,
        };
        assert_eq!(settings("-", 3, "-", 0).check(&three, PoolId::SHARED), Err(low));
        let low = CatalogError::DefaultTooLow {
            kind: "w",
            level: Level::One,
            answers: 1,
            replicas: 3,
            minimum: 2,
        };
        assert_eq!(settings("-", 0, "one", 2).check(&three, PoolId::SHARED), Err(low));
        assert!(matches!(
            settings("5", 0, "-", 0).check(&three, PoolId::SHARED),
            Err(CatalogError::LevelUnmet { kind: "r", .. })
        ));
        // A local quorum is two of two in the smaller data centre, and two of three in the larger.
        let two_centres = layout(&["a", "a", "a", "b", "b"]);
        assert!(matches!(
            settings("local_quorum", 3, "-", 0).check(&two_centres, PoolId::SHARED),
            Err(CatalogError::DefaultTooLow { .. })
        ));
    }
}
