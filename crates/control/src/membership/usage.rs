//! Gossips each member's largest and busiest partitions.

use core::cmp::Reverse;

use kvorum_gossip::Reader;
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::{Member, Membership};

pub(super) const BYTES_KEY: &str = "largest";
pub(super) const REQUESTS_KEY: &str = "busiest";
/// Number of partitions in a gossip entry.
const ANNOUNCED: usize = 3;

/// How a node's data or load is spread over partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionUsage {
    /// The sum over all keyspaces and partitions.
    pub total: u64,
    /// At least the highest amounts, in any order.
    pub amounts: Vec<(KeyspaceId, PartitionId, u64)>,
}

/// The unit of a [`PartitionUsage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageUnit {
    /// Bytes that the node stores.
    Bytes,
    /// Requests per second that it receives from clients.
    Requests,
}

impl UsageUnit {
    fn key(self) -> &'static str {
        match self {
            Self::Bytes => BYTES_KEY,
            Self::Requests => REQUESTS_KEY,
        }
    }
}

impl PartitionUsage {
    pub(crate) fn announced_by(member: Member<'_>, unit: UsageUnit) -> Option<Self> {
        let mut reader = Reader::new(member.record().get(unit.key())?);
        let mut next = || reader.number().ok();
        let mut usage = Self { total: next()?, amounts: Vec::new() };
        while let Some(keyspace) = next() {
            let partition = PartitionId(next()?.try_into().ok()?);
            usage.amounts.push((KeyspaceId(keyspace.try_into().ok()?), partition, next()?));
        }
        Some(usage)
    }
}

impl Membership {
    pub(crate) fn announce_usage(&mut self, unit: UsageUnit, mut usage: PartitionUsage) {
        usage.amounts.sort_by_key(|(_, _, amount)| Reverse(*amount));
        let largest = usage.amounts.into_iter().take(ANNOUNCED);
        let numbers = largest.flat_map(|(keyspace, partition, amount)| {
            [keyspace.0.into(), partition.0.into(), amount]
        });
        self.announce_numbers(unit.key(), [usage.total].into_iter().chain(numbers));
    }
}
