//! A shard thread's event loop: the I/O layer of a shard. It delivers inputs to the shard and
//! executes its effects. An effect that completes immediately (a cache hit, or a batch that is
//! durable on return) becomes the next input of the same turn. Outgoing messages collect in
//! outboxes until their streams are polled, and appends are batched for slightly longer
//! (`next_batch.rs`).
//!
//! The shard, its sessions and its peer connections share one current-thread runtime, and reach the
//! loop through the thread-local [`with`]. There is no lock, task or thread hop between a socket
//! and the shard.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_cluster::{DEFAULT_PAIR_BYTES, Now, View};
use kvorum_frontend::memory::Allowance;
use kvorum_node::{LogSeq, Op, RequestPhase, Shard, ShardEffect, ShardInput, row_weight};
use kvorum_record::{NodeId, PeerShard, ShardIndex};
use kvorum_ring::PartitionId;
use tokio::sync::Notify;

use super::big_keys::BigKeys;
use crate::host::clock::Clock;
use crate::peer::credentials::PeerCredentials;
use crate::peer::traffic::Traffic;
use crate::runtime::control_inbox::ReportSlots;
use crate::runtime::disk_pool::{DiskPool, Job, Work};
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::usage::Usage;
use crate::storage::disk_space::DiskSpace;
use gaps::Gaps;
use kvorum_engine::{Engine, Submitted, TryGet};
use longest_turn::LongestTurn;
use next_batch::NextBatch;
use peers::Peers;
use saving::Saving;
use sessions::Sessions;
use waits::Waits;

mod counting;
mod discard;
mod gaps;
mod hot_keys;
mod longest_turn;
mod next_batch;
mod peers;
mod saving;
mod sessions;
mod waits;

pub(crate) use discard::discard;
pub(crate) use sessions::{CallReply, Destination, ReplyObserver, SessionId, Ticket};
pub(crate) use waits::ShardWaits;

thread_local! {
    static CURRENT: RefCell<Option<ShardLoop>> = const { RefCell::new(None) };
}

/// State shared by all shard threads.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) me: NodeId,
    pub(crate) clock: Clock,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) disks: Arc<DiskPool>,
    pub(crate) disk_space: Arc<DiskSpace>,
    /// The mailbox of each shard, by index.
    pub(crate) mailboxes: Arc<[Arc<Mailbox>]>,
    pub(crate) reports: Arc<ReportSlots>,
    pub(crate) credentials: PeerCredentials,
    pub(crate) protocols: RangeInclusive<u32>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) usage: Arc<Usage>,
    pub(crate) big_keys: Arc<BigKeys>,
    pub(crate) allowance: Arc<Allowance>,
}

pub(crate) struct ShardLoop {
    index: ShardIndex,
    shard: Shard,
    shared: Shared,
    inputs: VecDeque<ShardInput>,
    effects: Vec<ShardEffect>,
    next_batch: NextBatch,
    /// No batch is submitted while this waits for its baseline.
    saving: Option<Saving>,
    /// Mail for other threads, posted at the end of the turn.
    mail: BTreeMap<ShardIndex, Vec<Mail>>,
    pub(crate) sessions: Sessions,
    peers: Peers,
    draining: bool,
    /// When the timer task wakes next. `rearm` notifies it of an earlier time.
    armed: Option<Duration>,
    rearm: Arc<Notify>,
    /// Wakes the task that sends the shard's batches, after all connections that are ready. An
    /// earlier flush would cost each peer a second system call.
    flush: Arc<Notify>,
    /// Wakes the task that resumes the shard after a [`ShardEffect::Yield`].
    resume: Arc<Notify>,
    longest_turn: LongestTurn,
    gaps: Gaps,
    waits: Waits,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flushed {
    Fully,
    /// The shard has stopped after large replies, and has more to do.
    Partly,
}

/// Lets the ports send replies, and waits until other threads have taken theirs. Only then do those
/// count against the allowance. The wait is bounded, because this shard's batches wait too.
async fn await_room_for_replies() {
    const PAUSE: Duration = Duration::from_millis(1);
    const MAX_PAUSES: usize = 100;

    tokio::task::yield_now().await;
    for _ in 0..MAX_PAUSES {
        if !with(|this| this.mailbox().transit.is_full()) {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Runs `f` with this thread's loop.
///
/// # Panics
/// If this is not a shard thread. Connections only live on shard threads.
pub(crate) fn with<T>(f: impl FnOnce(&mut ShardLoop) -> T) -> T {
    CURRENT.with_borrow_mut(|current| {
        f(current.as_mut().expect("connections live on shard threads only"))
    })
}

/// Makes this thread a shard thread, and spawns the tasks that read its mail, submit its batches
/// and run its timers.
pub(crate) fn install(index: ShardIndex, shard: Shard, shared: Shared) {
    let disk_space = Arc::clone(&shared.disk_space);
    let (rearm, changed) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let mailbox = Arc::clone(&shared.mailboxes[usize::from(index.0)]);
    let clock = shared.clock;
    let me = PeerShard { node: shared.me, shard: index };
    let traffic = Arc::clone(&shared.traffic);
    let peers =
        Peers::new(me, clock, shared.credentials.clone(), shared.protocols.clone(), traffic);
    let recorder = shared.usage.recorder(index.0.into());
    let sessions = Sessions::new(index, recorder, Arc::clone(&shared.allowance));
    let flush = Arc::new(Notify::new());
    let resume = Arc::new(Notify::new());
    let this = ShardLoop {
        index,
        shard,
        shared,
        inputs: VecDeque::new(),
        effects: Vec::new(),
        next_batch: NextBatch::new(index, Arc::clone(&changed)),
        saving: None,
        mail: BTreeMap::new(),
        sessions,
        peers,
        draining: false,
        armed: None,
        rearm: Arc::clone(&rearm),
        flush: Arc::clone(&flush),
        resume: Arc::clone(&resume),
        longest_turn: LongestTurn::default(),
        gaps: Gaps::default(),
        waits: Waits::default(),
    };
    CURRENT.set(Some(this));
    with(|this| {
        this.inputs.push_back(ShardInput::Started);
        this.run();
    });
    tokio::spawn(async move {
        loop {
            let mail = mailbox.take().await;
            with(|this| this.read(mail));
        }
    });
    tokio::spawn(async move {
        loop {
            flush.notified().await;
            if with(ShardLoop::flush) == Flushed::Partly {
                await_room_for_replies().await;
            }
        }
    });
    tokio::spawn(async move {
        loop {
            resume.notified().await;
            // Tokio polls the sockets before it continues a task that has yielded.
            tokio::task::yield_now().await;
            with(|this| {
                this.inputs.push_back(ShardInput::Resume);
                this.run();
            });
        }
    });
    tokio::spawn(submit_batches(changed, disk_space));
    tokio::spawn(async move {
        loop {
            let at = with(|this| this.armed);
            tokio::select! {
                () = clock.sleep_until(at) => with(ShardLoop::timeout),
                () = rearm.notified() => {}
            }
        }
    });
}

/// Submits each batch to the engine when it is due.
async fn submit_batches(changed: Arc<Notify>, disk_space: Arc<DiskSpace>) {
    loop {
        match with(|this| this.next_batch.wait(Instant::now()).filter(|_| this.saving.is_none())) {
            None => changed.notified().await,
            Some(Duration::ZERO) => {
                // Let writes to peers go out first, since they take longer. Appends that arrive
                // meanwhile share the sync.
                tokio::task::yield_now().await;
                disk_space.budget.available().await;
                with(ShardLoop::submit);
            }
            Some(wait) => drop(tokio::time::timeout(wait, changed.notified()).await),
        }
    }
}

/// Removes the loop from this thread, releasing its shared state.
pub(crate) fn uninstall() {
    CURRENT.set(None);
}

impl ShardLoop {
    pub(crate) fn is_ready(&self) -> bool {
        let view = self.shard.view();
        view.layout.is_some() && view.fitness().bar.is_none()
    }

    pub(crate) fn has_forwarded_writes(&mut self) -> bool {
        self.shard.has_forwarded_writes()
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining
    }

    /// The maximum entry size: key plus value.
    pub(crate) fn pair_bytes(&self) -> usize {
        let layout = self.shard.view().layout.as_ref();
        layout.map_or(DEFAULT_PAIR_BYTES, |layout| layout.pair_bytes()) as usize
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        self.shard.view()
    }

    /// The likely arrival of input that was read at `read`, and has not arrived before `earliest`.
    pub(crate) fn arrival(&self, earliest: Duration, read: Duration) -> Duration {
        self.gaps.arrival(earliest.min(read), read)
    }

    /// Notes for how long a request, or a peer's message, has waited until it was taken up.
    fn count_queueing(&mut self, waited: Duration) {
        self.waits.queue.record(waited);
    }

    fn mailbox(&self) -> &Arc<Mailbox> {
        &self.shared.mailboxes[usize::from(self.index.0)]
    }

    fn owner(&self, partition: Option<PartitionId>) -> ShardIndex {
        let shards = self.shared.mailboxes.len();
        partition
            .map_or(self.index, |partition| ShardIndex((usize::from(partition.0) % shards) as u16))
    }

    fn route(&mut self, owner: ShardIndex, input: ShardInput) {
        if owner == self.index {
            self.inputs.push_back(input);
        } else if usize::from(owner.0) < self.shared.mailboxes.len() {
            self.mail.entry(owner).or_default().push(Mail::Input(input));
        }
    }

    /// Call before starting requests that do not come through the mailbox. Once a view is posted,
    /// this node may confirm its truncations, so no later request may use an older one.
    pub(crate) fn adopt_posted_view(&mut self) {
        if let Some(mail) = self.mailbox().take_if_view() {
            self.read(mail);
        }
    }

    fn read(&mut self, mail: Vec<Mail>) {
        let now = self.shared.clock.now();
        for mail in mail {
            match mail {
                Mail::Input(ShardInput::View(view)) => {
                    self.peers.connect(&view);
                    self.inputs.push_back(ShardInput::View(view));
                }
                Mail::Input(input) => self.inputs.push_back(input),
                Mail::Durable(seq, since) => {
                    self.shard.phases().add(RequestPhase::LogReport, since.elapsed());
                    self.waits.on_durable(seq, self.shared.clock.elapsed_at(since));
                    self.durable(seq);
                }
                Mail::Request(from, request, until) => {
                    self.start_here(from, request, until, now.elapsed);
                }
                Mail::Reply(to, response) => self.reply(to, response),
                Mail::Trace(request, until, reply) => self.trace_here(request, until, reply),
                Mail::Probe(probe) => {
                    probe.set_caches(self.shard.caches());
                    probe.set_background(self.shard.background());
                    probe.set_longest_turn(self.longest_turn.recent(now.elapsed));
                    probe.answer(self.shard.served(), self.shard.journals(), self.shard.phases());
                }
                Mail::Waits(reply) => {
                    let slots = self.shard.background().started_slots;
                    drop(reply.send(self.waits.take(now.elapsed, self.longest_turn.take(), slots)));
                }
                Mail::BusyPartitions(reply) => {
                    drop(reply.send(self.sessions.keys.partitions.recent(now.elapsed)));
                }
                Mail::HotKeys(reply) => drop(reply.send(self.sessions.keys.report(now.elapsed))),
                Mail::Activities(reply) => drop(reply.send(self.sessions.activities(now.elapsed))),
                Mail::Save(reply) => self.begin_savepoint(reply),
                Mail::Charge(charge) => drop(charge),
                Mail::Drain => {
                    self.draining = true;
                    self.sessions.wake();
                }
            }
            self.work(now);
        }
        self.end_turn();
    }

    /// Runs one complete turn.
    fn run(&mut self) {
        self.work(self.shared.clock.now());
        self.end_turn();
    }

    /// Delivers queued inputs to the shard until none is left. With many inputs, call this after
    /// each one, so that the next reuses memory that is still in the CPU cache.
    fn work(&mut self, now: Now) {
        self.longest_turn.begin(now.elapsed);
        while let Some(input) = self.inputs.pop_front() {
            if let ShardInput::Peer { from, message, .. } = &input
                && !message.is_request()
            {
                self.waits.on_response(from.node, message, now.elapsed);
            }
            self.shard.step(now, input, &mut self.effects);
            self.perform();
        }
        // Reset the ring buffer to its start. Cycling through all of it would miss the CPU cache.
        self.inputs.clear();
    }

    fn timeout(&mut self) {
        self.armed = None;
        self.inputs.push_back(ShardInput::Timeout);
        self.run();
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn perform(&mut self) {
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                ShardEffect::Reply { to, response, .. } => self.reply(to, response),
                ShardEffect::Send { to, row, until, message, .. } if to.node == self.shared.me => {
                    let from = PeerShard { shard: self.index, ..to };
                    self.route(to.shard, ShardInput::Peer { from, row, until, message });
                }
                ShardEffect::Send { to, lane, row, until, message, .. } => {
                    let (op, is_request) = (message.op(), message.is_request());
                    let is_timed = message.asks_replica();
                    let is_sent = self.peers.send(to, lane, row, until, message);
                    if is_timed && is_sent {
                        self.waits.on_request(to.node, op, self.shared.clock.elapsed());
                    }
                    if is_request && !is_sent {
                        self.inputs.push_back(ShardInput::Unsent { to: to.node, op });
                    }
                }
                ShardEffect::Append { seq, key, record, .. } => {
                    self.next_batch.push(seq, key, Some(record));
                }
                ShardEffect::Erase { seq, key, .. } => self.next_batch.push(seq, key, None),
                ShardEffect::Load { op, key, until, .. } => {
                    // Only a disk thread may wait for room.
                    let has_room = !self.mailbox().transit.is_full();
                    match if has_room {
                        self.shared.engine.try_get(&key)
                    } else {
                        TryGet::WouldBlock
                    } {
                        TryGet::Hit(record) => {
                            self.inputs
                                .push_back(ShardInput::Loaded { op, result: Ok(Some(record)) });
                        }
                        TryGet::Absent => {
                            self.inputs.push_back(ShardInput::Loaded { op, result: Ok(None) });
                        }
                        TryGet::Failed(error) => {
                            self.inputs.push_back(ShardInput::Loaded { op, result: Err(error) });
                        }
                        TryGet::WouldBlock => {
                            let (input, work) = match self.shared.engine.snapshot_get(&key) {
                                Some(get) => {
                                    (ShardInput::LoadingSnapshot { op }, Work::SnapshotGet(get))
                                }
                                None => (ShardInput::Loading { op }, Work::Get(key)),
                            };
                            self.inputs.push_back(input);
                            self.use_disk(op, work, until);
                        }
                    }
                }
                ShardEffect::Scan { op, range, limit_bytes, until, .. } => {
                    self.use_disk(op, Work::Scan(range, limit_bytes), until);
                }
                ShardEffect::ScanSince { op, scan, until, .. } => {
                    self.use_disk(op, Work::ScanSince(scan), until);
                }
                ShardEffect::ReadSequence { op, .. } => {
                    let sequence = self.shared.engine.sequence();
                    let sequence = sequence.expect("only an engine with sequences has openings");
                    self.inputs.push_back(ShardInput::Sequence { op, sequence });
                }
                ShardEffect::Report(report) => self.shared.reports.add(self.index.0.into(), report),
                ShardEffect::DeleteRanges(delete) => {
                    self.shared.big_keys.of_shard(self.index.0.into()).on_deleted(&delete.ranges);
                    self.use_disk(delete.op, Work::DropRanges(delete.ranges), Duration::MAX);
                }
                ShardEffect::Backfill(rows) => {
                    let mut big_keys = self.shared.big_keys.of_shard(self.index.0.into());
                    for (key, record) in rows.iter() {
                        big_keys.on_backfill(key, record, &self.shard.view().catalog);
                    }
                    drop(big_keys);
                    let sizes = rows.iter().map(|(key, record)| row_weight(key, record) as u64);
                    self.shared.disk_space.budget.spend(sizes.sum());
                    self.use_disk(Op::from_bits(0), Work::Backfill(rows), Duration::MAX);
                }
                ShardEffect::ScanChanges { op, range, between, limit_bytes, .. } => {
                    let work = Work::ScanChanges { range, between, limit_bytes };
                    self.use_disk(op, work, Duration::MAX);
                }
                ShardEffect::GcReport(report) => {
                    self.shared.reports.set_gc(self.index.0.into(), report);
                }
                ShardEffect::VerifyReport(report) => {
                    self.shared.reports.set_verify(self.index.0.into(), report);
                }
                ShardEffect::ConversionReport(report) => self.shared.reports.set_conversion(report),
                ShardEffect::Yield => self.resume.notify_one(),
                ShardEffect::HistoryReport(report) => {
                    self.shared.reports.set_history(self.index.0.into(), report);
                }
            }
        }
        self.effects = effects;
    }

    fn use_disk(&self, op: Op, work: Work, until: Duration) {
        let to = Arc::clone(self.mailbox());
        self.shared.disks.submit(Job { op, work, until, to });
    }

    /// Submits the pending batch to the engine.
    pub(crate) fn submit(&mut self) {
        if self.saving.is_some() {
            return;
        }
        let Some((batch, waited)) = self.next_batch.take() else { return };
        let now = self.shared.clock.elapsed();
        self.longest_turn.begin(now);
        self.shard.phases().add(RequestPhase::LogBatch, waited);
        let sizes = batch.changes.iter().map(|(key, record)| {
            key.as_bytes().len() + record.as_ref().map_or(0, |record| record.as_bytes().len())
        });
        self.shared.disk_space.budget.spend(sizes.sum::<usize>() as u64);
        let mut big_keys = self.shared.big_keys.of_shard(self.index.0.into());
        let catalog = &self.shard.view().catalog;
        for (key, record) in &batch.changes {
            big_keys.on_write(key, record.as_ref(), catalog);
        }
        drop(big_keys);
        let seq = batch.seq;
        if self.shared.engine.submit(batch) == Submitted::Durable {
            self.durable(seq);
            self.run();
        } else {
            self.waits.on_submitted(seq, now);
        }
        self.longest_turn.end(self.shared.clock.elapsed());
    }

    fn durable(&mut self, seq: LogSeq) {
        self.next_batch.durable(seq);
        self.finish_savepoint();
        self.shared.disks.progress.log.advance(self.shared.clock.elapsed());
        self.inputs.push_back(ShardInput::Durable(seq));
    }

    fn flush(&mut self) -> Flushed {
        self.longest_turn.begin(self.shared.clock.elapsed());
        self.shard.flush(&mut self.effects);
        let flushed = if self.shard.needs_flush() { Flushed::Partly } else { Flushed::Fully };
        // A journal's next entry leaves before the replies of its last, so that the replicas work
        // while this thread writes to the clients. Its record takes one more round of inputs.
        let is_reply = |effect: &mut ShardEffect| matches!(effect, ShardEffect::Reply { .. });
        let replies: Vec<_> = self.effects.extract_if(.., is_reply).collect();
        self.perform();
        if !self.inputs.is_empty() {
            self.work(self.shared.clock.now());
            self.shard.flush(&mut self.effects);
        }
        self.effects.extend(replies);
        self.perform();
        // A confirmation may have set a timer that is earlier than all others.
        self.run();
        flushed
    }

    /// Ends a turn by posting its mail, in one batch per thread.
    pub(crate) fn end_turn(&mut self) {
        if self.shard.needs_flush() {
            self.flush.notify_one();
        }
        for (shard, mail) in std::mem::take(&mut self.mail) {
            self.shared.mailboxes[usize::from(shard.0)].post(mail);
        }
        self.flush_counts();
        self.arm();
        let now = self.shared.clock.elapsed();
        self.longest_turn.end(now);
        self.gaps.on_turn_end(now);
    }

    fn arm(&mut self) {
        let next = self.shard.next_timeout();
        if next.is_some_and(|next| self.armed.is_none_or(|armed| next < armed)) {
            self.armed = next;
            self.rearm.notify_one();
        }
    }
}
