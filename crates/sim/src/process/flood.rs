//! The reads that a process gets in a saturated run: the flood, and bulk reads beside it.

use core::time::Duration;

use kvorum_background::MIN_SLOTS;
use kvorum_cluster::{Consistency, DEFAULT_KEYSPACE};
use kvorum_node::{
    ClientOperation, ClientRef, ClientRequest, ClientResponse, FailureKind, ShardInput,
};
use kvorum_quorum::Level;
use kvorum_ring::PartitionId;

use super::Process;
use crate::coverage::is_replica;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::environment::event::Local;

/// The session of the flood.
pub(super) const FLOOD: u64 = u64::MAX - 2;
/// The session of the bulk reads. The lowest 16 bits of a request's number are its partition.
pub(super) const BULK_READER: u64 = u64::MAX - 3;
/// The time between two waves. The scheduler sees at least one in each of its intervals of 100 ms.
const WAVE_INTERVAL: Duration = Duration::from_millis(80);
const TIMEOUT: Duration = Duration::from_secs(2);

impl Process {
    /// Sends a wave of the flood to each shard, and schedules the next.
    pub(super) fn flood(&mut self, disk: &mut Disk, env: &mut Environment) {
        if !env.flood.is_on {
            return;
        }
        for shard in 0..self.shards.len() {
            let Some(partition) = self.flooded_partition(shard) else { continue };
            let has_rejected = self.fill(shard, partition, disk, env);
            let is_at_minimum = self.shards[shard].background().slots == MIN_SLOTS;
            env.coverage.waves += 1;
            env.coverage.saturating_waves += u64::from(has_rejected && is_at_minimum);
        }
        env.local(self.host, WAVE_INTERVAL, Local::Flood);
    }

    /// A partition of the shard, if possible one that it can read without a message.
    fn flooded_partition(&self, shard: usize) -> Option<PartitionId> {
        let view = self.shards[shard].view();
        let partitions = view.layout.as_ref()?.all_partitions();
        let own = partitions.filter(|partition| self.shard_of(Some(*partition)) == Some(shard));
        own.max_by_key(|partition| is_replica(view, *partition) && !view.is_silent(*partition))
    }

    /// Sends reads to a shard until it rejects one as overload. Returns whether it has: a node that
    /// cannot serve fails them all at once for another reason.
    fn fill(
        &mut self,
        shard: usize,
        partition: PartitionId,
        disk: &mut Disk,
        env: &mut Environment,
    ) -> bool {
        let rejections = env.flood.rejections;
        for _ in 0..=self.limits.operations {
            env.flood.reads += 1;
            let from = ClientRef { session: FLOOD, request: env.flood.reads };
            let request = read(partition, Level::One, env);
            self.turn(shard, ShardInput::Client { from, request }, disk, env);
            if env.flood.rejections > rejections {
                return true;
            }
        }
        false
    }

    /// Sends a bulk read. If it succeeds, it leaves the flood's set of missing reads.
    pub(crate) fn read_in_bulk(
        &mut self,
        partition: PartitionId,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        env.flood.reads += 1;
        let number = (env.flood.reads << 16) | u64::from(partition.0);
        let from = ClientRef { session: BULK_READER, request: number };
        let mut request = read(partition, Level::Quorum, env);
        request.is_bulk = true;
        self.request(from, request, disk, env);
    }

    /// Handles the response to a read of either session.
    pub(super) fn on_flood_response(
        &self,
        to: ClientRef,
        response: &ClientResponse,
        env: &mut Environment,
    ) {
        match response {
            ClientResponse::Failed(failure) if to.session == FLOOD => {
                env.flood.rejections += u64::from(failure.kind == FailureKind::Overloaded);
            }
            ClientResponse::Value { .. } if to.session == BULK_READER => {
                env.flood.missing_bulk_reads.remove(&(self.host, PartitionId(to.request as u16)));
            }
            _ => {}
        }
    }
}

fn read(partition: PartitionId, level: Level, env: &Environment) -> ClientRequest {
    let operation = ClientOperation::Get {
        key: env.flood.key(partition),
        level: Some(level),
        consistency: Some(Consistency::Strict),
    };
    ClientRequest::new(DEFAULT_KEYSPACE, TIMEOUT, operation)
}
