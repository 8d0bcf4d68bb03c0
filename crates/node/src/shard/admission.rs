//! Admission control: the checks that reject a request before any work is done on it.

use super::{Common, Shard};
use crate::{Bar, Failure, FailureKind, KeyspaceId, Operation, Record, Request};

impl Shard {
    /// Whether the operation limit is reached. Besides operations in flight, this counts replica
    /// writes and responses that are waiting for the disk.
    fn is_busy(&self) -> bool {
        let (waiting_writes, _) = self.common.overlay.waiting();
        let others = waiting_writes + self.common.log.answers();
        self.operations() + others >= self.common.operations_limit()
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
        common.admit_keyspace(request.keyspace)?;
        if let Some(key) = request.operation.key() {
            let value = match &request.operation {
                Operation::Put { value, .. } => value.len(),
                _ => 0,
            };
            let entry_limit = layout.pair_bytes() as usize;
            check_entry_size(common.limits.key_bytes, entry_limit, key.len(), value)?;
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
        if self.is_busy() {
            let message = format!(
                "this node is at its limit of {} operations in flight; slow down and retry",
                self.operations()
            );
            return reject(FailureKind::Overloaded, message);
        }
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
    /// Maximum number of operations in flight, given that each may hold an entry of the maximum
    /// size.
    pub(super) fn operations_limit(&self) -> usize {
        let layout = self.view.layout.as_ref();
        let pair_bytes = layout.map_or(1, |layout| layout.pair_bytes() as usize);
        self.limits.operations.min((self.limits.operation_bytes / pair_bytes).max(1))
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

    /// Checks that the keyspace exists in this node's catalog.
    pub(super) fn admit_keyspace(&self, keyspace: KeyspaceId) -> Result<(), Failure> {
        let catalog = &self.view.catalog;
        if catalog.by_id(keyspace).is_some() {
            return Ok(());
        }
        Err(if keyspace.0 >= catalog.next_id() {
            let name = self.my_name();
            let message = format!("{name} does not know keyspace {} yet; retry", keyspace.0);
            Failure::new(FailureKind::Rejected, message)
        } else {
            Failure::new(FailureKind::Invalid, format!("keyspace {} was dropped", keyspace.0))
        })
    }
}

fn check_entry_size(
    key_limit: usize,
    entry_limit: usize,
    key: usize,
    value: usize,
) -> Result<(), Failure> {
    let message = if key == 0 {
        "the key is empty; a key must have at least one byte".to_owned()
    } else if key > key_limit {
        format!("the key has {key} bytes; at most {key_limit} are allowed")
    } else if key + value > entry_limit {
        format!(
            "key and value together have {} bytes; at most {entry_limit} are allowed (--max-pair, \
             set when the cluster was bootstrapped)",
            key + value
        )
    } else {
        return Ok(());
    };
    Err(Failure::new(FailureKind::Invalid, message))
}
