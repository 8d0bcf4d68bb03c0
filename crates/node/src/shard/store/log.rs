//! Durability tracking: assigns sequence numbers to appends, and queues the actions that wait for
//! them.

use std::collections::VecDeque;

use kvorum_cluster::StoreError;
use kvorum_hints::Seq;
use kvorum_record::{ActorId, Digest, NodeId, Record, RowVersion};
use kvorum_ring::PartitionId;
use kvorum_vclock::Dot;

use crate::shard::context::Requester;
use crate::{Body, LogSeq, Op};

/// An action to run once a sequence number is durable.
#[derive(Debug)]
pub(crate) enum AfterDurable {
    /// Notify an operation that its write is durable.
    Stored(Op),
    /// Pass the local record to an operation.
    Loaded { op: Op, record: Record },
    /// Acknowledge a write to its coordinator, with the newest local version.
    Written { requester: Requester, newest: Dot<ActorId> },
    /// Send the local record to a read's coordinator.
    Read { requester: Requester, record: Record, known: Option<Digest> },
    /// Account for an erased hint that had grown by `grown` bytes.
    HintGone { target: NodeId, partition: PartitionId, seq: Seq, grown: i64 },
    /// Send a request that no operation waits for.
    Send { to: NodeId, row: RowVersion, message: Box<Body> },
    /// No action.
    Nothing,
}

impl AfterDurable {
    /// Whether the action is a response to another node, rather than to a local operation.
    fn is_for_others(&self, me: NodeId) -> bool {
        match self {
            Self::Written { requester, .. } | Self::Read { requester, .. } => {
                requester.shard.node != me
            }
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Log {
    me: NodeId,
    appended: LogSeq,
    durable: LogSeq,
    waiting: VecDeque<(LogSeq, AfterDurable)>,
    /// Number of responses to other nodes in `waiting`.
    answers: usize,
    /// The size of each append that is not yet durable. `undurable_bytes` is their sum.
    sizes: VecDeque<(LogSeq, usize)>,
    undurable_bytes: usize,
    failure: Option<StoreError>,
}

impl Log {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            appended: LogSeq(0),
            durable: LogSeq(0),
            waiting: VecDeque::new(),
            answers: 0,
            sizes: VecDeque::new(),
            undurable_bytes: 0,
            failure: None,
        }
    }

    pub(crate) fn failure(&self) -> Option<&StoreError> {
        self.failure.as_ref()
    }

    /// Marks the log as failed. Returns false if it had already failed.
    pub(crate) fn fail(&mut self, error: &StoreError) -> bool {
        let is_new = self.failure.is_none();
        self.failure.get_or_insert_with(|| error.clone());
        is_new
    }

    /// The highest durable sequence number.
    pub(crate) fn durable(&self) -> LogSeq {
        self.durable
    }

    /// The last append.
    pub(crate) fn appended(&self) -> LogSeq {
        self.appended
    }

    /// The last append, if that is not durable yet.
    pub(crate) fn undurable(&self) -> Option<LogSeq> {
        (self.appended > self.durable && self.failure.is_none()).then_some(self.appended)
    }

    pub(crate) fn undurable_bytes(&self) -> usize {
        self.undurable_bytes
    }

    pub(crate) fn undurable_appends(&self) -> usize {
        self.sizes.len()
    }

    /// Number of responses to other nodes that wait for durability.
    pub(crate) fn answers(&self) -> usize {
        self.answers
    }

    /// Queues `then` until `seq`, which must still be pending, is durable. Actions for the same
    /// sequence number keep their order.
    pub(crate) fn wait(&mut self, seq: LogSeq, then: AfterDurable) {
        assert!(seq > self.durable, "cannot wait for a sequence number that is already durable");
        assert!(self.failure.is_none(), "cannot wait on a failed log");
        self.answers += usize::from(then.is_for_others(self.me));
        if seq == self.appended {
            return self.waiting.push_back((seq, then));
        }
        let at = self.waiting.partition_point(|(waiting, _)| *waiting <= seq);
        self.waiting.insert(at, (seq, then));
    }

    /// Pops the next action with a sequence number up to `durable`.
    pub(crate) fn next_due(&mut self, durable: LogSeq) -> Option<AfterDurable> {
        let (_, then) = self.waiting.pop_front_if(|(waiting, _)| *waiting <= durable)?;
        self.answers -= usize::from(then.is_for_others(self.me));
        Some(then)
    }

    /// Assigns the next sequence number to an append, and queues `then` for it.
    pub(super) fn append(&mut self, size: usize, then: AfterDurable) -> LogSeq {
        self.appended = LogSeq(self.appended.0 + 1);
        self.sizes.push_back((self.appended, size));
        self.undurable_bytes += size;
        self.wait(self.appended, then);
        self.appended
    }

    pub(crate) fn settle(&mut self, seq: LogSeq) {
        assert!(seq <= self.appended, "a sequence number must be appended before it is durable");
        self.durable = self.durable.max(seq);
        while let Some((_, size)) = self.sizes.pop_front_if(|(at, _)| *at <= seq) {
            self.undurable_bytes -= size;
        }
    }
}
