//! Waiting for durability: appends get their sequence here, and every answer that rests on one
//! waits here for it.

use std::collections::VecDeque;

use kvorum_hints::Seq;
use kvorum_ring::PartitionId;
use kvorum_vclock::Dot;

use crate::shard::common::Asker;
use crate::shard::{LogSeq, StoreError};
use crate::{ActorId, Digest, NodeId, Op, Record};

/// What is due once a sequence is durable.
#[derive(Debug)]
pub(in crate::shard) enum AfterDurable {
    /// An operation is told that what it had stored is durable.
    Stored(Op),
    /// An operation is told what this node holds.
    Loaded { op: Op, record: Record },
    /// Who coordinates a write is told the newest version that is held here.
    Written { asker: Asker, newest: Dot<ActorId> },
    /// Who coordinates a read is told what is held here.
    Read { asker: Asker, record: Record, known: Option<Digest> },
    /// A hint is erased, which had grown by so much since it was new.
    HintGone { target: NodeId, partition: PartitionId, seq: Seq, grown: i64 },
    /// No operation waits for it.
    Nothing,
}

impl AfterDurable {
    /// Whether another node waits for it. The rest belongs to operations of this shard.
    fn is_for_others(&self, me: NodeId) -> bool {
        match self {
            Self::Written { asker, .. } | Self::Read { asker, .. } => asker.shard.node != me,
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(in crate::shard) struct Log {
    me: NodeId,
    appended: LogSeq,
    durable: LogSeq,
    waiting: VecDeque<(LogSeq, AfterDurable)>,
    /// The answers to other nodes among them.
    answers: usize,
    /// The size of each append that is not durable yet, and their sum.
    sizes: VecDeque<(LogSeq, usize)>,
    undurable_bytes: usize,
    failure: Option<StoreError>,
}

impl Log {
    pub(in crate::shard) fn new(me: NodeId) -> Self {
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

    pub(in crate::shard) fn failure(&self) -> Option<&StoreError> {
        self.failure.as_ref()
    }

    /// Nothing that waits will become durable. Tells whether that is new.
    pub(in crate::shard) fn fail(&mut self, error: &StoreError) -> bool {
        let is_new = self.failure.is_none();
        self.failure.get_or_insert_with(|| error.clone());
        is_new
    }

    /// Everything up to here is durable.
    pub(in crate::shard) fn durable(&self) -> LogSeq {
        self.durable
    }

    /// The last append.
    pub(in crate::shard) fn appended(&self) -> LogSeq {
        self.appended
    }

    /// The last append, if that is not durable yet.
    pub(in crate::shard) fn undurable(&self) -> Option<LogSeq> {
        (self.appended > self.durable && self.failure.is_none()).then_some(self.appended)
    }

    pub(in crate::shard) fn undurable_bytes(&self) -> usize {
        self.undurable_bytes
    }

    /// Answers to other nodes that wait for durability.
    pub(in crate::shard) fn answers(&self) -> usize {
        self.answers
    }

    /// Keeps `then` until `seq` is durable, which it is not yet. What is due together is kept in
    /// the order it came.
    pub(in crate::shard) fn wait(&mut self, seq: LogSeq, then: AfterDurable) {
        assert!(seq > self.durable, "what is durable need not be waited for");
        assert!(self.failure.is_none(), "a log that failed is not waited for");
        self.answers += usize::from(then.is_for_others(self.me));
        if seq == self.appended {
            return self.waiting.push_back((seq, then));
        }
        let at = self.waiting.partition_point(|(waiting, _)| *waiting <= seq);
        self.waiting.insert(at, (seq, then));
    }

    /// The first that was waiting for nothing beyond `durable`.
    pub(in crate::shard) fn next_due(&mut self, durable: LogSeq) -> Option<AfterDurable> {
        let (_, then) = self.waiting.pop_front_if(|(waiting, _)| *waiting <= durable)?;
        self.answers -= usize::from(then.is_for_others(self.me));
        Some(then)
    }

    /// Gives an append its sequence; `then` is due when it is durable.
    pub(in crate::shard) fn append(&mut self, size: usize, then: AfterDurable) -> LogSeq {
        self.appended = LogSeq(self.appended.0 + 1);
        self.sizes.push_back((self.appended, size));
        self.undurable_bytes += size;
        self.wait(self.appended, then);
        self.appended
    }

    pub(in crate::shard) fn settle(&mut self, seq: LogSeq) {
        assert!(seq <= self.appended, "only what was appended becomes durable");
        self.durable = self.durable.max(seq);
        while let Some((_, size)) = self.sizes.pop_front_if(|(at, _)| *at <= seq) {
            self.undurable_bytes -= size;
        }
    }
}
