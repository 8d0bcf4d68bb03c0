//! A test harness for one shard. Its engine is a map that responds immediately or on demand,
//! outgoing messages are captured, and the test plays the peers. It sees the requests of a batch
//! one by one, each with the id of its operation.

mod builders;
mod cluster;
mod setup;

use std::collections::{BTreeMap, VecDeque};

use kvorum_cluster::{GcReport, HintQueue, Now, Report, StoreError};
use kvorum_record::{
    ActorId, HINTS_KEYSPACE, KeyspaceId, NodeId, PeerShard, Record, RowVersion, ShardIndex,
    StoredKey,
};
use kvorum_vclock::Timestamp;

use super::super::*;
use crate::message::batch;
use crate::{
    Body, ClientOperation, ClientRequest, ClientResponse, FailureKind, Lane, Op, PeerMessage,
    RequestError,
};

pub(super) use builders::*;
pub(super) use cluster::*;
pub(super) use setup::*;

pub(super) struct Bench {
    pub(super) shard: Shard,
    pub(super) now: Now,
    pub(super) view_spec: ViewSpec,
    /// The engine's durable contents.
    pub(super) store: BTreeMap<StoredKey, Record>,
    /// Appends that are not yet durable.
    pub(super) log: VecDeque<(LogSeq, StoredKey, Record)>,
    /// Erasures that are not yet durable.
    pub(super) erased: VecDeque<(LogSeq, StoredKey)>,
    last_seq: LogSeq,
    /// Loads and scans wait for [`Bench::release`].
    pub(super) hold_reads: bool,
    pub(super) held: VecDeque<ShardEffect>,
    /// Batches wait for [`Bench::flushed`], and stay packed.
    pub(super) holds_batches: bool,
    /// Number of scans that the shard has requested.
    pub(super) scans: usize,
    /// Number of records that those scans have read.
    pub(super) scanned_rows: usize,
    requests: u64,
    replies: Vec<(u64, ClientResponse)>,
    sent: Vec<(u64, Lane, Body)>,
    reports: Vec<Report>,
    /// The most recently reported hint queues.
    pub(super) queues: Vec<HintQueue>,
    pub(super) gc_report: Option<GcReport>,
    /// A range delete waits in `range_delete`.
    pub(super) holds_range_deletes: bool,
    pub(super) range_delete: Option<RangeDelete>,
    pub(super) backfill: Option<std::sync::Arc<crate::Rows>>,
}

impl Bench {
    pub(super) fn node(me: u64) -> Self {
        Self::new(Setup { me, ..Setup::default() })
    }

    pub(super) fn new(setup: Setup) -> Self {
        let layout = setup.layout.unwrap_or_else(|| layout(setup.replicas, setup.fallbacks));
        let (me, shard) = (setup.me, setup.shard);
        let repair_every = setup.limits.repair_every.filter(|_| setup.repairs);
        let config = ShardConfig {
            index: ShardIndex(shard.0),
            shards: shard.1,
            clock_floor: setup.clock_floor,
            max_drift_ms: 500,
            hedge_after: setup.hedge_after,
            limits: Limits { repair_every, ..setup.limits },
            ..ShardConfig::new(ActorId(me), (1000 + me) << 32)
        };
        let (layout, catalog) = (Some(layout), setup.catalog);
        let view_spec = ViewSpec {
            me,
            layout,
            catalog,
            newest_catalog: 0,
            down: setup.down,
            recovering: setup.recovering,
            row: ROW,
        };
        Self {
            shard: Shard::new(options(config), view_spec.view()),
            now: Now { elapsed: Duration::from_secs(1), unix_ms: WALL },
            view_spec,
            store: BTreeMap::new(),
            log: VecDeque::new(),
            erased: VecDeque::new(),
            last_seq: LogSeq(0),
            hold_reads: false,
            held: VecDeque::new(),
            holds_batches: false,
            scans: 0,
            scanned_rows: 0,
            requests: 0,
            replies: Vec::new(),
            sent: Vec::new(),
            reports: Vec::new(),
            queues: Vec::new(),
            gc_report: None,
            holds_range_deletes: false,
            range_delete: None,
            backfill: None,
        }
    }

    /// Feeds an input to the shard, and serves its reads unless they are held.
    pub(super) fn handle(&mut self, input: ShardInput) {
        let mut effects = Vec::new();
        self.shard.step(self.now, input, &mut effects);
        self.finish_turn(effects);
    }

    /// Performs effects and all that follow from them, and then sends the batches.
    fn finish_turn(&mut self, mut effects: Vec<ShardEffect>) {
        let mut inputs = VecDeque::new();
        loop {
            self.perform(core::mem::take(&mut effects), &mut inputs);
            if let Some(input) = inputs.pop_front() {
                self.shard.step(self.now, input, &mut effects);
            } else if self.shard.needs_flush() && !self.holds_batches {
                self.shard.flush(&mut effects);
            } else {
                return;
            }
        }
    }

    /// The requests of a batch, as their operations have made them.
    fn unpack(&mut self, batch: Op, packed: &bytes::Bytes) -> Vec<Body> {
        let mut requests = Vec::new();
        for (position, entry) in (0..).zip(batch::entries(packed)) {
            assert_eq!(entry.row, self.view_spec.row, "{entry:?}");
            let waiter = self.shard.parts.cx.batches_mut().waiter(batch.request_at(position));
            let op = waiter.expect("an operation waits for each request");
            requests.push(entry.unpack(packed, op).expect("the request is valid"));
        }
        requests
    }

    fn perform(&mut self, effects: Vec<ShardEffect>, inputs: &mut VecDeque<ShardInput>) {
        for effect in effects {
            self.scans += usize::from(matches!(effect, ShardEffect::Scan { .. }));
            match effect {
                ShardEffect::Reply { to, response } => self.replies.push((to.request, response)),
                ShardEffect::Send { to, lane, message, row, .. } => {
                    // Each request in a batch has its own replica set version.
                    let is_batch = matches!(*message.0, Body::Batch { .. });
                    let expected = match *message.0 {
                        Body::Write { fallback_for: Some(_), .. } => {
                            let last_loss = self.view_spec.catalog.absence().intact_since;
                            self.view_spec.row.max(RowVersion(last_loss.unwrap_or(0)))
                        }
                        _ => self.view_spec.row,
                    };
                    assert!(
                        !message.is_request() || is_batch || row == expected,
                        "{message:?}: {row:?}"
                    );
                    assert_ne!(
                        to.node,
                        NodeId(self.view_spec.me),
                        "a shard never sends to its own node"
                    );
                    let messages = match message.into_body() {
                        Body::Batch { op, requests } if !self.holds_batches => {
                            self.unpack(op, &requests)
                        }
                        message => vec![message],
                    };
                    self.sent
                        .extend(messages.into_iter().map(|message| (to.node.0, lane, message)));
                }
                ShardEffect::Append { seq, key, record } => {
                    self.follows(seq);
                    self.log.push_back((seq, key, record));
                }
                ShardEffect::Erase { seq, key } => {
                    self.follows(seq);
                    self.erased.push_back((seq, key));
                }
                ShardEffect::Load { op, .. } if self.hold_reads => {
                    self.held.push_back(effect);
                    inputs.push_back(ShardInput::Loading { op });
                }
                ShardEffect::Scan { .. } if self.hold_reads => self.held.push_back(effect),
                ShardEffect::Load { .. } | ShardEffect::Scan { .. } => {
                    inputs.push_back(self.read(effect));
                }
                ShardEffect::ScanSince { ref scan, .. } if !scan.gaps.is_empty() => {
                    inputs.push_back(self.read(effect));
                }
                ShardEffect::Report(Report::Hints { queues, .. }) => self.queues = queues,
                ShardEffect::Report(report) => self.reports.push(report),
                ShardEffect::GcReport(report) => self.gc_report = Some(report),
                ShardEffect::DeleteRanges(delete) if self.holds_range_deletes => {
                    self.range_delete = Some(delete);
                }
                ShardEffect::DeleteRanges(delete) => inputs.push_back(self.delete_ranges(&delete)),
                ShardEffect::Backfill(rows) => self.backfill = Some(rows),
                ShardEffect::ReadSequence { op } => {
                    inputs.push_back(ShardInput::Sequence { op, sequence: 0 });
                }
                ShardEffect::Yield => inputs.push_back(ShardInput::Resume),
                ShardEffect::VerifyReport(_) => {}
                other => unreachable!("{other:?} needs a store with sequence numbers"),
            }
        }
    }

    /// Performs a range delete, and returns the engine's response.
    pub(super) fn delete_ranges(&mut self, delete: &RangeDelete) -> ShardInput {
        let is_deleted =
            |key: &StoredKey| delete.ranges.iter().any(|range| range.contains(key.as_bytes()));
        self.store.retain(|key, _| !is_deleted(key));
        ShardInput::RangesDeleted { op: delete.op, result: Ok(()) }
    }

    fn follows(&mut self, seq: LogSeq) {
        assert_eq!(seq.0, self.last_seq.0 + 1, "sequences have no gaps");
        self.last_seq = seq;
    }

    /// The engine's response to a read.
    fn read(&mut self, effect: ShardEffect) -> ShardInput {
        match effect {
            ShardEffect::Load { op, key, .. } => {
                ShardInput::Loaded { op, result: Ok(self.store.get(&key).cloned()) }
            }
            ShardEffect::Scan { op, range, limit_bytes, .. } => {
                let page = page(&self.store, &range, limit_bytes);
                self.scanned_rows += page.rows.len();
                ShardInput::Scanned { op, result: Ok(page) }
            }
            ShardEffect::ScanSince { op, scan, .. } => {
                let result = scan.read_around_gaps(|part| {
                    let page = page(&self.store, &part.range, part.limit_bytes);
                    self.scanned_rows += page.rows.len();
                    Ok(crate::ScanPage::of(page))
                });
                ShardInput::ScannedSince { op, result }
            }
            other => panic!("{other:?} is not an engine read"),
        }
    }

    /// Completes the oldest held read.
    pub(super) fn release(&mut self) {
        let effect = self.held.pop_front().expect("a read is held");
        let input = self.read(effect);
        self.handle(input);
    }

    /// Fails the oldest held load.
    pub(super) fn fail_load(&mut self, error: StoreError) {
        let Some(ShardEffect::Load { op, .. }) = self.held.pop_front() else {
            panic!("a load is held")
        };
        self.handle(ShardInput::Loaded { op, result: Err(error) });
    }

    /// Makes the oldest `count` appends durable as one group.
    pub(super) fn sync_some(&mut self, count: usize) {
        if let Some((last, ..)) = self.log.get(count.checked_sub(1).expect("count is at least 1")) {
            let last = *last;
            self.sync_to(last);
        }
    }

    /// Makes everything durable.
    pub(super) fn sync(&mut self) {
        if !(self.log.is_empty() && self.erased.is_empty()) {
            self.sync_to(self.last_seq);
        }
    }

    fn sync_to(&mut self, last: LogSeq) {
        loop {
            let appended = self.log.front().map_or(LogSeq(u64::MAX), |(seq, ..)| *seq);
            let erased = self.erased.front().map_or(LogSeq(u64::MAX), |(seq, _)| *seq);
            if appended.min(erased) > last {
                break;
            }
            if appended < erased {
                let (_, key, record) = self.log.pop_front().expect("the log is not empty");
                self.store.insert(key, record);
            } else if let Some((_, key)) = self.erased.pop_front() {
                self.store.remove(&key);
            }
        }
        self.handle(ShardInput::Durable(last));
    }

    /// Sends a client request with a timeout of one second, and returns its number.
    pub(super) fn ask(&mut self, operation: ClientOperation) -> u64 {
        self.ask_for(operation, Duration::from_secs(1))
    }

    pub(super) fn ask_for(&mut self, operation: ClientOperation, timeout: Duration) -> u64 {
        self.request(request(operation, timeout))
    }

    /// Sends a client request to a keyspace.
    pub(super) fn ask_in(&mut self, keyspace: KeyspaceId, operation: ClientOperation) -> u64 {
        self.request(ClientRequest { keyspace, ..request(operation, Duration::from_secs(1)) })
    }

    pub(super) fn request(&mut self, request: ClientRequest) -> u64 {
        self.requests += 1;
        let from = ClientRef { session: 7, request: self.requests };
        self.handle(ShardInput::Client { from, request });
        self.requests
    }

    /// Delivers a message from a peer.
    pub(super) fn peer(&mut self, node: u64, message: Body) {
        self.peer_with_version(node, self.view_spec.row, message);
    }

    pub(super) fn peer_with_version(&mut self, node: u64, row: RowVersion, message: Body) {
        let from = PeerShard { node: NodeId(node), shard: ShardIndex(3) };
        let message = PeerMessage::new(message);
        self.handle(ShardInput::Peer { from, row, until: Duration::MAX, message });
    }

    pub(super) fn acknowledge(&mut self, node: u64, op: Op, record: &Record) {
        self.peer(node, Body::WriteReply { op, newest: record.dot() });
    }

    /// Delivers a peer's rejection of a request.
    pub(super) fn reject(&mut self, node: u64, op: Op) {
        self.peer(
            node,
            Body::Refused { op, failure: RequestError::new(FailureKind::Overloaded, "busy") },
        );
    }

    /// Sets the nodes that are down.
    pub(super) fn down(&mut self, down: &[u64]) {
        self.update_view(|view_spec| view_spec.down = down.to_vec());
    }

    /// Changes the cluster view.
    pub(super) fn update_view(&mut self, change: impl FnOnce(&mut ViewSpec)) {
        change(&mut self.view_spec);
        self.handle(ShardInput::View(self.view_spec.view()));
    }

    /// Restarts the node with its durable data, keeping the current time.
    pub(super) fn restarted(self, setup: Setup) -> Self {
        let Self { store, now, .. } = self;
        let mut after =
            Self::new(Setup { clock_floor: Timestamp::from_parts(now.unix_ms + 1000, 0), ..setup });
        (after.store, after.now) = (store, now);
        after
    }

    /// All client entries in the engine.
    pub(super) fn pairs(&self) -> Vec<(StoredKey, Record)> {
        let pairs = self.store.iter().filter(|(key, _)| key.keyspace() != HINTS_KEYSPACE);
        pairs.map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    /// Number of hint rows in the engine.
    pub(super) fn hint_rows(&self) -> usize {
        self.store.len() - self.pairs().len()
    }

    /// Advances time, firing the shard's timers.
    pub(super) fn wait(&mut self, span: Duration) {
        let end = self.now.elapsed + span;
        let start = self.now;
        while let Some(next) = self.shard.next_timeout().filter(|next| *next <= end) {
            self.now.elapsed = self.now.elapsed.max(next);
            self.now.unix_ms = start.unix_ms
                + u64::try_from((self.now.elapsed - start.elapsed).as_millis()).unwrap();
            let mut effects = Vec::new();
            self.shard.step(self.now, ShardInput::Timeout, &mut effects);
            assert!(
                self.shard.next_timeout() != Some(next),
                "the timer at {next:?} fires only once"
            );
            self.finish_turn(effects);
        }
        self.now.elapsed = end;
        self.now.unix_ms = start.unix_ms + u64::try_from(span.as_millis()).unwrap();
    }

    /// Takes the replies to clients, with their request numbers.
    pub(super) fn replies(&mut self) -> Vec<(u64, ClientResponse)> {
        core::mem::take(&mut self.replies)
    }

    /// Takes the only reply.
    pub(super) fn reply(&mut self) -> ClientResponse {
        let mut replies = self.replies();
        assert_eq!(replies.len(), 1, "{replies:?}");
        replies.remove(0).1
    }

    /// Takes the messages sent to peers.
    pub(super) fn sent(&mut self) -> Vec<(u64, Body)> {
        self.sent_in_lanes().into_iter().map(|(node, _, message)| (node, message)).collect()
    }

    /// Sends the open batches, and takes the messages sent to peers.
    pub(super) fn flushed(&mut self) -> Vec<(u64, Body)> {
        let mut effects = Vec::new();
        self.shard.flush(&mut effects);
        self.perform(effects, &mut VecDeque::new());
        self.sent()
    }

    /// Takes the messages sent to peers, with their connections.
    pub(super) fn sent_in_lanes(&mut self) -> Vec<(u64, Lane, Body)> {
        core::mem::take(&mut self.sent)
    }

    /// Takes the requests sent to peers, and returns their recipients and common operation id.
    pub(super) fn asked(&mut self) -> (Vec<u64>, Op) {
        let sent = self.sent();
        let op = sent.first().expect("a request was sent").1.op();
        assert!(
            sent.iter().all(|(_, message)| message.op() == op && message.is_request()),
            "{sent:?}"
        );
        (sent.iter().map(|(node, _)| *node).collect(), op)
    }

    /// Takes the reports, except those of hint queues.
    pub(super) fn reports(&mut self) -> Vec<Report> {
        core::mem::take(&mut self.reports)
    }

    /// Asserts that no operation is in flight and all output has been consumed.
    pub(super) fn assert_idle(&mut self) {
        assert_eq!(self.shard.operations(), 0, "operations are left");
        assert_eq!((self.replies(), self.sent(), self.reports()), (vec![], vec![], vec![]));
    }
}
