//! The released interface of a shard, as an adapter around [`Shard::step`].

use core::time::Duration;
use std::sync::Arc;

use super::{Message, Request, Response, command, convert};
use crate::strong::Evaluator;
use crate::{
    ClientRef, DiskSpace, GcReport, KeyRange, Lane, LogSeq, NodeId, Now, Op, Page, PeerMessage,
    PeerShard, RangeDelete, Record, Report, RowVersion, Shard, ShardConfig, ShardEffect,
    ShardInput, ShardOptions, StoreError, StoredKey, View,
};

/// An event for a shard.
#[derive(Clone, Debug)]
#[deprecated(note = "use `ShardInput`")]
pub enum Input {
    /// The store is open. The shard recovers the hints of earlier processes and starts any pending
    /// resync. Send this exactly once.
    Started,
    /// A client request.
    Client {
        /// The destination of the reply.
        from: ClientRef,
        /// The request.
        request: Request,
    },
    /// A message from a peer's shard.
    Peer {
        /// The sender, which receives any response.
        from: PeerShard,
        /// For a request, the sender's version of the partition's replica set.
        row: RowVersion,
        /// The sender's deadline, on this node's clock; [`Duration::MAX`] if there is none.
        until: Duration,
        /// The request or response.
        message: Message,
    },
    /// An [`Effect::Load`] has completed.
    Loaded {
        /// The operation that requested the load.
        op: Op,
        /// The stored record, if any.
        result: Result<Option<Record>, StoreError>,
    },
    /// An [`Effect::Load`] has to wait for the disk.
    Loading {
        /// The operation that requested the load.
        op: Op,
    },
    /// An [`Effect::Scan`] has completed.
    Scanned {
        /// The operation that requested the scan.
        op: Op,
        /// The page that was read.
        result: Result<Page, StoreError>,
    },
    /// All appends up to this sequence number are durable and visible to the engine's reads.
    Durable(LogSeq),
    /// The write-ahead log has failed. Appends after the last `Durable` must not be considered
    /// stored, and no further append will succeed.
    LogFailed(StoreError),
    /// Whether free disk space is too low for writes. Reads continue, and writes resume as soon as
    /// this is `false`.
    DiskLow(bool),
    /// A request could not be sent, because the queue to that node is full or there is no
    /// connection.
    Unsent {
        /// The intended recipient.
        to: NodeId,
        /// The operation that sent the request.
        op: Op,
    },
    /// The data connection to a node broke, so outstanding requests may never get a response.
    PeerLost(NodeId),
    /// Starts a full anti-entropy repair. Subsequent progress reports carry `run`.
    Repair {
        /// The run's number, which increases with each run.
        run: u64,
    },
    /// Sets the repair rate limit, in bytes per second. `None` restores the default pacing.
    RepairRate(Option<u64>),
    /// Sets the rate limit for streaming partitions to this node, in bytes per second. `None` uses
    /// the repair rate.
    TransferRate(Option<u64>),
    /// A new view of the cluster.
    View(Arc<View>),
}

/// An action that a shard asks the I/O layer to perform.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `ShardEffect`")]
pub enum Effect {
    /// Reply to a client.
    Reply {
        /// The reference that came with the request.
        to: ClientRef,
        /// The response.
        response: Response,
    },
    /// Send a message to a peer's shard.
    Send {
        /// The recipient. For a request only the node matters, because it routes by key.
        to: PeerShard,
        /// The peer connection to use.
        lane: Lane,
        /// For a request, this node's version of the partition's replica set.
        row: RowVersion,
        /// The deadline, after which the message need not be sent. The receiver gets the remaining
        /// time.
        until: Duration,
        /// The request or response.
        message: Message,
    },
    /// Append a record to the write-ahead log and store it. Sequence numbers are consecutive.
    Append {
        /// The sequence number to acknowledge with [`Input::Durable`].
        seq: LogSeq,
        /// The key to write.
        key: StoredKey,
        /// The record, which replaces any stored one.
        record: Record,
    },
    /// Append the removal of a key, such as a delivered hint. Shares its sequence numbers with
    /// [`Effect::Append`].
    Erase {
        /// The sequence number to acknowledge with [`Input::Durable`].
        seq: LogSeq,
        /// The key to remove.
        key: StoredKey,
    },
    /// Read a key's durable record.
    Load {
        /// The operation id to return in [`Input::Loaded`].
        op: Op,
        /// The key to read.
        key: StoredKey,
        /// The deadline, after which [`StoreError::TooLate`] is an acceptable result.
        until: Duration,
    },
    /// Read one page of durable records in a range.
    Scan {
        /// The operation id to return in [`Input::Scanned`].
        op: Op,
        /// The range.
        range: KeyRange,
        /// The page ends when its keys and records reach this size. It has at least one entry
        /// unless the range is empty.
        limit_bytes: u32,
        /// The deadline, after which [`StoreError::TooLate`] is an acceptable result.
        until: Duration,
    },
    /// Send a report to the control plane.
    Report(Report),
}

/// What the released types cannot carry, kept between calls.
#[derive(Debug, Default)]
pub(crate) struct Adapter {
    is_disk_low: bool,
    is_disk_critical: bool,
    range_delete: Option<RangeDelete>,
    /// The operation whose [`Input::Scanned`] is the result of a range delete.
    deleting: Option<Op>,
    gc_report: Option<GcReport>,
}

impl Shard {
    /// Creates a shard. It rejects requests until it has a view with a layout.
    #[deprecated(note = "use `Shard::with_options`")]
    #[must_use]
    pub fn new(config: ShardConfig, view: Arc<View>) -> Self {
        let options = ShardOptions {
            version_cache_bytes: 0,
            range_deletes: false,
            adapts_probes: false,
            ..ShardOptions::new(config)
        };
        Self::with_options(options, view)
    }

    /// Handles one input and appends the resulting effects to `out`.
    #[deprecated(note = "use `Shard::step`")]
    pub fn handle(&mut self, now: Now, input: Input, out: &mut impl Extend<Effect>) {
        let input = self.adapter.input(input);
        self.adapt(now, input, out);
    }

    /// Fires all due timers, which time out or hedge operations.
    #[deprecated(note = "use `ShardInput::Timeout`")]
    pub fn handle_timeout(&mut self, now: Now, out: &mut impl Extend<Effect>) {
        self.adapt(now, ShardInput::Timeout, out);
    }

    /// Sets whether disk space is so low that deletes are rejected too. This has an effect only
    /// while [`Input::DiskLow`] is `true`.
    #[deprecated(note = "use `ShardInput::DiskSpace`")]
    pub fn set_disk_critical(&mut self, is_critical: bool) {
        self.adapter.is_disk_critical = is_critical;
        self.set_disk_space(self.adapter.disk_space());
    }

    /// Sets [`ShardOptions::version_cache_bytes`].
    #[deprecated(note = "use `ShardOptions::version_cache_bytes`")]
    pub fn cache_versions(&mut self, bytes: usize) {
        // The cache starts empty even if its size stays the same.
        self.reconfigure(|options| options.version_cache_bytes = 0);
        self.reconfigure(|options| options.version_cache_bytes = bytes);
    }

    /// Sets [`ShardOptions::evaluator`].
    #[deprecated(note = "use `ShardOptions::evaluator`")]
    pub fn set_evaluator(&mut self, evaluator: Evaluator) {
        self.reconfigure(|options| options.evaluator = Some(evaluator));
    }

    /// Sets [`ShardOptions::range_deletes`]. The caller must then poll
    /// [`Shard::take_range_delete`] after each turn.
    #[deprecated(note = "use `ShardOptions::range_deletes`")]
    pub fn use_range_deletes(&mut self) {
        self.reconfigure(|options| options.range_deletes = true);
    }

    /// The next range delete to perform, if there is one. Answer with [`Input::Scanned`] for its
    /// `op` and an empty page, or with the error.
    #[deprecated(note = "use `ShardEffect::DeleteRanges`")]
    pub fn take_range_delete(&mut self) -> Option<RangeDelete> {
        self.adapter.range_delete.take()
    }

    /// The state of garbage collection, if it has changed since the last call. The I/O layer polls
    /// this after each turn, and passes it to the control plane.
    #[deprecated(note = "use `ShardEffect::GcReport`")]
    pub fn take_gc_report(&mut self) -> Option<GcReport> {
        self.adapter.gc_report.take()
    }

    fn adapt(&mut self, now: Now, input: ShardInput, out: &mut impl Extend<Effect>) {
        let mut effects = Vec::new();
        self.step(now, input, &mut effects);
        out.extend(effects.into_iter().filter_map(|effect| self.adapter.effect(effect)));
    }
}

impl Adapter {
    fn disk_space(&self) -> DiskSpace {
        match (self.is_disk_low, self.is_disk_critical) {
            (false, _) => DiskSpace::Enough,
            (true, false) => DiskSpace::Low,
            (true, true) => DiskSpace::Critical,
        }
    }

    fn input(&mut self, input: Input) -> ShardInput {
        convert!(input, Input => ShardInput, [
            Loaded { op, result }
            Loading { op }
            Durable(seq)
            LogFailed(error)
            Unsent { to, op }
            PeerLost(node)
            Repair { run }
            RepairRate(rate)
            TransferRate(rate)
            View(view)
        ]
            Input::Started => ShardInput::Started,
            Input::Client { from, request } => {
                let mut request = request.into_typed();
                command::decode(&mut request.operation);
                ShardInput::Client { from, request }
            }
            Input::Peer { from, row, until, message } => {
                let message = PeerMessage::new(message.into_typed());
                ShardInput::Peer { from, row, until, message }
            }
            Input::Scanned { op, result } if self.deleting == Some(op) => {
                self.deleting = None;
                ShardInput::RangesDeleted { op, result: result.map(drop) }
            }
            Input::Scanned { op, result } => ShardInput::Scanned { op, result },
            Input::DiskLow(is_low) => {
                self.is_disk_low = is_low;
                ShardInput::DiskSpace(self.disk_space())
            }
        )
    }

    fn effect(&mut self, effect: ShardEffect) -> Option<Effect> {
        Some(convert!(effect, ShardEffect => Effect, [
            Append { seq, key, record }
            Erase { seq, key }
            Load { op, key, until }
            Scan { op, range, limit_bytes, until }
            Report(report)
        ]
            ShardEffect::Reply { to, response } => {
                Effect::Reply { to, response: Response::from_typed(response) }
            }
            ShardEffect::Send { to, lane, row, until, message } => {
                let message = Message::from_typed(message.into_body());
                Effect::Send { to, lane, row, until, message }
            }
            ShardEffect::DeleteRanges(delete) => {
                self.deleting = Some(delete.op);
                self.range_delete = Some(delete);
                return None;
            }
            ShardEffect::GcReport(report) => {
                self.gc_report = Some(report);
                return None;
            }
            ShardEffect::ReadSequence { .. }
            | ShardEffect::ScanSince { .. }
            | ShardEffect::ConversionReport(_)
            | ShardEffect::HistoryReport(_)
            | ShardEffect::Backfill(_)
            | ShardEffect::ScanChanges { .. }
            | ShardEffect::VerifyReport(_) => {
                unreachable!("placements and later `ShardOptions` need `Shard::step`")
            }
        ))
    }
}
