//! Admission control: the checks that reject a request before any work is done on it.

use super::in_flight::InFlight;
use super::{Common, Shard};
use crate::{
    Bar, DEFAULT_PAIR_BYTES, Failure, FailureKind, KeyspaceId, Operation, Record, Request,
};

/// Operations with entries above the default size limit leave one part in this many of the memory
/// budget to smaller ones.
const SMALL_SHARE_DIVISOR: usize = 4;
/// Room for a record's metadata, so that two siblings of the maximum size fit.
const SIBLING_OVERHEAD_BYTES: usize = 4 << 10;

impl Shard {
    /// Whether the operation limit is reached. Besides operations in flight, this counts replica
    /// writes and responses that are waiting for the disk.
    fn is_busy(&self) -> bool {
        let (waiting_writes, _) = self.common.overlay.waiting();
        let others = waiting_writes + self.common.log.answers();
        self.operations() + others >= self.common.limits.operations
    }

    /// Admission control for client requests.
    pub(super) fn admit(&self, request: &Request) -> Result<(), Failure> {
        let reject = |kind, message| Err(Failure::new(kind, message));
        let common = &self.common;
        if let Some(error) = common.log.failure() {
            return reject(FailureKind::Rejected, format!("this node cannot serve: {error}"));
        }
        let Some(layout) = &common.view.layout else {
            let why = common.view.not_ready_because();
            return reject(FailureKind::Rejected, format!("not ready: {why}"));
        };
        let rejects = |bar: &Bar| request.operation.is_write() || bar.refuses_reads();
        if let Some(bar) = common.view.fitness().bar.filter(rejects) {
            let message = format!("{} is not ready: {bar}", common.my_name());
            return reject(FailureKind::Rejected, message);
        }
        common.storage_id(request.keyspace)?;
        common.admit_mode(request)?;
        if let Some(key) = request.operation.key() {
            common.check_entry_size(request.keyspace, key.len(), &request.operation)?;
        }
        if let Operation::Scan(scan) = &request.operation
            && !layout.partitions().contains(scan.partition)
        {
            let count = layout.partitions().count();
            let message =
                format!("there is no partition {}: the cluster has {count}", scan.partition);
            return reject(FailureKind::Invalid, message);
        }
        if request.timeout.is_zero() {
            let message = "the request's deadline passed before this node received it".to_owned();
            return reject(FailureKind::Rejected, message);
        }
        if common.view.conditions.stalled_disks.contains(&common.me.node)
            && (self.is_busy() || request.operation.is_write() && common.is_full())
            && common.view.catalog.is_strong(request.keyspace)
        {
            // Clients would back off after `Overloaded`, and return to this node.
            let message = format!("{}'s disk is stalled; use another node", common.my_name());
            return reject(FailureKind::Rejected, message);
        }
        if self.is_busy() {
            let message = format!(
                "this node is at its limit of {} operations in flight; slow down and retry",
                common.limits.operations
            );
            return reject(FailureKind::Overloaded, message);
        }
        common.admit_bytes(self.held_bytes, request.operation.entry_bytes())?;
        if request.operation.is_write() && common.is_full() {
            let message = "this node's disk cannot keep up with writes; slow down and retry";
            return reject(FailureKind::Overloaded, message.to_owned());
        }
        Ok(())
    }

    /// Admission control for requests from other coordinators.
    pub(super) fn admit_peer(&self) -> Result<(), Failure> {
        let common = &self.common;
        let (kind, why) = if let Some(error) = common.log.failure() {
            (FailureKind::Rejected, format!(": {error}"))
        } else if let Some(bar) = common.view.fitness().bar {
            (FailureKind::Rejected, format!(" is not ready: {bar}"))
        } else if self.is_busy() || common.is_full() {
            (FailureKind::Overloaded, " is overloaded".to_owned())
        } else {
            return Ok(());
        };
        Err(Failure::new(kind, format!("{}{why}", common.my_name())))
    }
}

impl Common {
    /// Checks that an operation may hold `bytes` while the others hold `others`. One operation
    /// always fits.
    fn admit_bytes(&self, others: usize, bytes: usize) -> Result<(), Failure> {
        let mut budget = self.limits.operation_bytes;
        if bytes > DEFAULT_PAIR_BYTES as usize {
            budget -= budget / SMALL_SHARE_DIVISOR;
        }
        if others == 0 || others + bytes <= budget {
            return Ok(());
        }
        let message = format!(
            "this node is at its memory limit, with {others} bytes of operations in flight; slow \
             down and retry"
        );
        Err(Failure::new(FailureKind::Overloaded, message))
    }

    /// The maximum entry size of a keyspace: key plus value.
    pub(super) fn pair_bytes(&self, keyspace: KeyspaceId) -> usize {
        let cluster = self.view.layout.as_ref().map_or(DEFAULT_PAIR_BYTES, |it| it.pair_bytes());
        self.view.catalog.pair_bytes(keyspace).unwrap_or(cluster) as usize
    }

    /// The limit on the total size of a key's siblings, under a storage id.
    pub(super) fn sibling_bytes(&self, id: KeyspaceId) -> usize {
        let cluster = self.view.layout.as_ref().map_or(0, |layout| layout.sibling_bytes());
        let keyspace = self.view.catalog.by_storage_id(id);
        let own = keyspace.and_then(|keyspace| self.view.catalog.pair_bytes(keyspace.id));
        cluster.max(own.map_or(0, |bytes| 2 * bytes as usize + SIBLING_OVERHEAD_BYTES))
    }

    /// Whether the limit on accepted but not yet durable bytes is reached.
    fn is_full(&self) -> bool {
        let (_, waiting_bytes) = self.overlay.waiting();
        self.log.undurable_bytes() + waiting_bytes >= self.limits.undurable_bytes
    }

    /// The reason to turn down writes that can be stored later or elsewhere, if there is one.
    pub(super) fn write_backpressure(&self, record: &Record) -> Option<&'static str> {
        let shortage = self.shortage_for_merge(None, record);
        shortage.or_else(|| self.is_full().then_some("its disk cannot keep up"))
    }

    /// The size limit applies to puts only, so entries stay readable after it has been lowered.
    fn check_entry_size(
        &self,
        keyspace: KeyspaceId,
        key: usize,
        operation: &Operation,
    ) -> Result<(), Failure> {
        let (key_limit, entry) = (self.limits.key_bytes, operation.entry_bytes());
        let message = if key == 0 {
            "the key is empty; a key must have at least one byte".to_owned()
        } else if key > key_limit {
            format!("the key has {key} bytes; at most {key_limit} are allowed")
        } else if matches!(operation, Operation::Put { .. }) && entry > self.pair_bytes(keyspace) {
            let limit = self.pair_bytes(keyspace);
            let name = self.view.keyspace(keyspace).map_or("NAME", |keyspace| &keyspace.name);
            let remedy = match entry <= *crate::PAIR_BYTES_RANGE.end() as usize {
                true => format!("raise the limit with `kvctl keyspace alter {name} --max-pair`"),
                false => "split the value, because `--max-pair` cannot exceed 1 MiB".to_owned(),
            };
            format!(
                "key and value together have {entry} bytes; at most {limit} are allowed; {remedy}"
            )
        } else {
            return Ok(());
        };
        Err(Failure::new(FailureKind::Invalid, message))
    }
}

/// Delivers an event to an operation, and updates `held`, the bytes that all operations hold. The
/// size of a read is unknown at admission, so it is checked when its records arrive.
pub(super) fn metered(
    operation: &mut dyn InFlight,
    common: &mut Common,
    held: &mut usize,
    event: impl FnOnce(&mut dyn InFlight, &mut Common),
) {
    let before = operation.held_bytes();
    event(operation, common);
    let (others, after) = (*held - before, operation.held_bytes());
    *held = others + after;
    if after > before
        && common.continues()
        && let Err(failure) = common.admit_bytes(others, after)
    {
        operation.on_over_budget(common, failure);
    }
}
