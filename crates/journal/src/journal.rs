//! The state of a journal on its leader, and its inputs.

mod across;
mod announce;
mod batch;
mod census;
mod commit;
mod evaluate;
mod evict;
mod flush;
mod images;
mod limit;
mod load;
mod past;
mod recovery;
mod sleep;
mod sweep;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::capacity::Sketch;
use crate::format::peer::Body;
use crate::format::{Head, Kind, Mark, State};
use crate::history::Progress;
use crate::log::{Reader, Tail};
use crate::receipts::Receipts;
use crate::scan::Scan;
use crate::table::Table;
use crate::{
    Activity, Attempt, Cache, Conditions, Config, Corrupt, Effect, Found, Io, Miss, Mutant, Range,
    Reply, Request, Row, Ticket, Transaction, Usage, Wait, Watch,
};
use across::{Across, Aside, Asked, Recovery};
use announce::Announcer;
use batch::Batch;
use census::Census;
use commit::Sent;
use evict::Evictor;
use flush::Flush;
use images::Images;
use limit::Limit;
use past::Watcher;
use sweep::Sweep;

pub(crate) use across::stray_ranges;
pub use across::{CommitStats, Intent};
pub use sleep::Sleep;

/// The most pages that are being read, or wait for a batch.
const MAX_PAGES: usize = 32;

/// One leader's view of a journal, for one term. `C` stands for a request.
///
/// After any input, and about every 100 ms unless it can [`sleep`](Self::sleep), call
/// [`advance`](Self::advance).
#[derive(Debug)]
pub struct Journal<C> {
    config: Config,
    conditions: Conditions,
    cache: Option<Box<dyn Cache>>,
    /// Whether there was one at the last advance.
    had_cache: bool,
    stage: Stage,
    /// The last committed head.
    head: Head,
    /// The last committed entry. It is beyond `applied` within a commit of several parts.
    position: u64,
    applied: Mark,
    /// Rises with each interval or flush, so that replicas need not store a stamp with each entry.
    progress: Progress,
    /// The state after the transactions that have been evaluated.
    state: State,
    tail: Tail,
    receipts: Receipts,
    /// The committed changes since the last flush began, and those of the flush in progress.
    dirty: Arc<Table>,
    flushing: Arc<Table>,
    queue: VecDeque<BatchJob<C>>,
    /// Writes that wait for a flush to make room. Reads overtake them.
    deferred: VecDeque<BatchJob<C>>,
    /// Writes that wait for eviction. Reads and deletes overtake them.
    throttled: VecDeque<BatchJob<C>>,
    /// Jobs whose range waits for its turn.
    ranges: VecDeque<(BatchJob<C>, Range)>,
    batch: Batch<C>,
    sent: Sent<C>,
    /// The highest version that earlier leaders have committed.
    recovered_version: u64,
    /// Until when pages are logged whole, because someone is likely to watch them.
    images_until: Duration,
    flush: Flush<C>,
    announcer: Announcer<C>,
    /// Rises whenever what a waiting job has read may have changed.
    turn: u64,
    sweep: Sweep,
    census: Census,
    limit: Limit,
    evictor: Evictor,
    sketch: Sketch,
    activity: Activity,
    watchers: Vec<Watcher<C>>,
    /// Set if other journals share the keys.
    across: Option<Box<Across<C>>>,
    pending: BTreeMap<Ticket, Pending<C>>,
    last_ticket: Ticket,
    effects: Vec<Effect<C>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Recovering,
    /// All entries that were found are committed. The first request commits an empty one, which
    /// rules out any that an earlier leader has left on a minority.
    Recovered,
    Open,
}

/// What waits for an [`Io`].
#[derive(Debug)]
enum Pending<C> {
    Head,
    Replay(Reader),
    Link(Reader),
    Records(Box<Recovery>),
    Recommit,
    Load(Vec<Bytes>),
    Entry,
    Confirm,
    /// The rows or the deletes of a flush.
    FlushStep,
    FlushHead,
    Page(BatchJob<C>),
    /// A page for the queued job with this ticket, for which the batch waits.
    PageOfQueued,
    /// The announcement of the commit that ends at this position.
    Announce(u64),
    /// A search for a receipt, and whether the attempt may run if it finds none.
    Search(BatchJob<C>, Reader, bool),
    Feed(Watcher<C>, Reader),
    Images(C, Box<Images>),
    /// A request to the journal with this number.
    Peer(u32, Box<Asked>),
}

/// Work for a batch.
#[derive(Debug)]
struct BatchJob<C> {
    /// A job has one of these two.
    call: Option<C>,
    chore: Option<Chore>,
    keys: Vec<Bytes>,
    attempt: Option<Attempt>,
    scan: Option<Box<Scan>>,
    /// A watch that has no changes, if the term is still current.
    watch: Option<Box<Watch>>,
    /// The attempt has no receipt up to this position.
    searched: Option<u64>,
    /// The first of its keys that the current batch has loaded and expired.
    ready: Ready,
    /// Rows expire up to the time of its first evaluation, so that later ones see the same.
    expired_ms: Option<u64>,
    limit_bytes: Option<usize>,
    /// The ticket of the read that fills `scan`, if the evaluator has asked for that range.
    ticket: Option<Ticket>,
    /// How often it has waited for a page of an extent.
    page_loads: u32,
    adds_data: bool,
    home: Option<Bytes>,
    /// The request of another journal, which replaces the evaluator's work.
    peer: Option<Box<Body>>,
    aside: Option<Box<Aside>>,
}

/// A job of the journal's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chore {
    Sweep,
    Census,
    Eviction,
    /// Drops the locks and the records of transactions across journals that are over.
    Settle,
    /// Stores what the source of a move has sent, or takes the range over.
    Move,
    /// Deletes rows that it does not own.
    Leftovers,
}

#[derive(Debug, Default)]
struct Ready {
    batch: u64,
    keys: usize,
    /// The size of their values.
    bytes: usize,
}

impl<C> BatchJob<C> {
    fn of_chore(chore: Chore) -> Self {
        Self { chore: Some(chore), ..Self::new(None) }
    }

    fn new(call: Option<C>) -> Self {
        Self {
            call,
            chore: None,
            keys: Vec::new(),
            attempt: None,
            scan: None,
            watch: None,
            searched: None,
            ready: Ready::default(),
            expired_ms: None,
            limit_bytes: None,
            ticket: None,
            page_loads: 0,
            adds_data: false,
            home: None,
            peer: None,
            aside: None,
        }
    }
}

impl<C> Pending<C> {
    fn call(&self) -> Option<&C> {
        match self {
            Self::Page(job) | Self::Search(job, ..) => job.call.as_ref(),
            Self::Feed(watcher, _) => Some(&watcher.call),
            Self::Images(call, _) => Some(call),
            _ => None,
        }
    }

    fn into_call(self) -> Option<C> {
        match self {
            Self::Page(job) | Self::Search(job, ..) => job.call,
            Self::Feed(watcher, _) => Some(watcher.call),
            Self::Images(call, _) => Some(call),
            _ => None,
        }
    }
}

impl<C> Journal<C> {
    /// Starts to recover the journal from its registers. An earlier one of the same term must be
    /// closed, and its writes must be readable or never happen.
    #[must_use]
    pub fn new(config: Config) -> Self {
        let mut journal = Self {
            config,
            conditions: Conditions::new(Duration::ZERO, 0),
            cache: None,
            had_cache: false,
            stage: Stage::Recovering,
            head: Head::default(),
            position: 0,
            applied: Mark::default(),
            progress: Progress::default(),
            state: State::default(),
            tail: Tail::default(),
            receipts: Receipts::default(),
            dirty: Arc::default(),
            flushing: Arc::default(),
            queue: VecDeque::new(),
            deferred: VecDeque::new(),
            throttled: VecDeque::new(),
            ranges: VecDeque::new(),
            batch: Batch::new(0),
            sent: Sent::default(),
            recovered_version: 0,
            images_until: Duration::ZERO,
            flush: Flush::default(),
            sweep: Sweep::default(),
            census: Census::default(),
            limit: Limit::default(),
            evictor: Evictor::default(),
            sketch: Sketch::default(),
            activity: Activity::default(),
            announcer: Announcer::default(),
            turn: 0,
            watchers: Vec::new(),
            across: None,
            pending: BTreeMap::new(),
            last_ticket: Ticket::default(),
            effects: Vec::new(),
        };
        journal.start(Io::Get(vec![Kind::Head.key(&[])]), Pending::Head);
        journal
    }

    /// The cache, which the caller may change between inputs.
    pub fn cache(&mut self) -> &mut Option<Box<dyn Cache>> {
        &mut self.cache
    }

    /// Queues a transaction. The caller bounds their number.
    pub fn submit(&mut self, request: Request<C>) {
        let Request { call, mut keys, range, attempt, limit_bytes, adds_data, home } = request;
        keys.retain(|key| self.owns(key));
        keys.sort_unstable();
        keys.dedup();
        keys.iter_mut().for_each(|key| *key = Row::register(key));
        let job =
            BatchJob { keys, attempt, limit_bytes, adds_data, home, ..BatchJob::new(Some(call)) };
        match range {
            Some(range) => self.ranges.push_back((job, range)),
            None => self.queue.push_back(job),
        }
    }

    /// Asks for the next changes. The journal keeps nothing for a watcher between its requests.
    pub fn watch(&mut self, call: C, watch: Watch) {
        self.watchers.push(Watcher { call, watch, since: None });
    }

    /// Asks for a reply once the rows have all that it has committed. The term is not confirmed.
    pub fn flush(&mut self, call: C) {
        self.flush.waiting.push((call, None));
    }

    /// Asks for a reply once all that it has committed is announced. The term is not confirmed.
    pub fn await_announcements(&mut self, call: C) {
        self.announcer.waiting.push((call, None, Reply::Done));
    }

    /// Removes the matching requests that have not been evaluated. Returns whether there was one.
    pub fn withdraw(&mut self, matches: impl Fn(&C) -> bool) -> bool {
        let before = self.outstanding();
        let releases = self.pending.len();
        self.withdraw_across(|job| job.call.as_ref().is_some_and(&matches));
        let releases = self.pending.len() - releases;
        self.queue.retain(|job| !job.call.as_ref().is_some_and(&matches));
        self.deferred.retain(|job| !job.call.as_ref().is_some_and(&matches));
        self.throttled.retain(|job| !job.call.as_ref().is_some_and(&matches));
        self.ranges.retain(|(job, _)| !job.call.as_ref().is_some_and(&matches));
        self.pending.retain(|_, pending| !pending.call().is_some_and(&matches));
        self.watchers.retain(|watcher| !matches(&watcher.call));
        self.flush.waiting.retain(|(call, _)| !matches(call));
        self.announcer.waiting.retain(|(call, ..)| !matches(call));
        self.outstanding() < before + releases
    }

    /// Takes the result of an [`Io`].
    ///
    /// # Errors
    /// A register cannot be decoded. The journal must then be closed.
    pub fn complete(&mut self, ticket: Ticket, found: Found) -> Result<(), Corrupt> {
        match self.pending.remove(&ticket) {
            None => {}
            Some(Pending::Head) => self.on_head(found)?,
            Some(Pending::Replay(reader)) => self.on_replay(reader, found)?,
            Some(Pending::Link(reader)) => self.recover_records(reader),
            Some(Pending::Records(recovery)) => self.on_records(recovery, found)?,
            Some(Pending::Peer(..)) => unreachable!("a send ends with `complete_send`"),
            Some(Pending::Recommit) => self.on_recovered(),
            Some(Pending::Load(keys)) => self.on_load(keys, found)?,
            Some(Pending::Entry) => self.on_entry()?,
            Some(Pending::Confirm) => self.end_batch(),
            Some(Pending::FlushStep | Pending::FlushHead) => {
                assert!(self.flush.is_running(), "a flush outlasts its writes");
                assert!(!self.flush.is_ready, "a flush has one write in flight");
                self.flush.is_ready = true;
            }
            Some(Pending::Page(mut job)) => {
                let result = job.scan.as_mut().map_or(Ok(()), |scan| scan.fill(found));
                self.queue.push_back(job);
                result?;
            }
            Some(Pending::PageOfQueued) => {
                self.batch.is_loading = false;
                let job = self.queue.iter_mut().find(|job| job.ticket == Some(ticket));
                job.and_then(|job| job.scan.as_mut()).map_or(Ok(()), |scan| scan.fill(found))?;
            }
            Some(Pending::Announce(position)) => drop(self.announcer.running.remove(&position)),
            Some(Pending::Search(job, reader, may_run)) => {
                self.on_search(job, reader, may_run, found)?;
            }
            Some(Pending::Feed(watcher, reader)) => self.on_feed(watcher, reader, found)?,
            Some(Pending::Images(call, images)) => self.on_images(call, images, found)?,
        }
        Ok(())
    }

    /// Does all that is due, and appends the effects to `out`.
    ///
    /// `evaluate` runs a transaction, possibly several times. Its result counts only with a
    /// [`Reply::Done`], so it must have no other effect than on its arguments.
    pub fn advance(
        &mut self,
        conditions: Conditions,
        mut evaluate: impl FnMut(&mut C, &mut Transaction<'_>) -> Result<(), Miss>,
        out: &mut Vec<Effect<C>>,
    ) {
        self.conditions = conditions;
        // A snapshot goes on reading a cache that the caller has withdrawn, so its work is void.
        if core::mem::replace(&mut self.had_cache, self.cache.is_some()) && self.cache.is_none() {
            self.next_turn();
        }
        self.release_commits();
        // Until all entries are replayed, the rows are stale and may be torn. Nothing may be read
        // from them, and a flush would put old rows over newer ones.
        if self.stage != Stage::Recovering {
            self.announce();
            // A step in the middle of an entry would cost the next one a second sync.
            if !self.sent.is_writing() && core::mem::take(&mut self.flush.is_ready) {
                self.continue_flush();
            }
            self.serve_watchers();
            self.start_sweep();
            self.adopt_capacity();
            self.release_throttled();
            self.start_eviction();
            self.advance_across();
            self.fill_batch(&mut evaluate);
            self.start_census();
            self.continue_moves();
            self.start_ranges();
            self.start_flush();
        }
        let limit_bytes = conditions.limits.cached_bytes / 2;
        self.tail.shrink(limit_bytes, self.oldest_ms(), &self.config);
        self.receipts.shrink(
            limit_bytes,
            self.head.trimmed.state.version,
            self.applied.state.version,
        );
        out.append(&mut self.effects);
    }

    fn release_commits(&mut self) {
        let flushed = self.head.flushed.position;
        // Notices are announced from memory, and again by a new leader. Pinning their commits
        // until the flush bounds what that one has to hold.
        self.tail.release_while(|logged| {
            let is_quiet =
                logged.commit.notices.is_empty() || self.config.omits(Mutant::DropUnannounced);
            logged.last <= flushed || self.conditions.flushes_lazily && is_quiet
        });
    }

    /// Ends the journal, as the end of its term must. Returns the last replies.
    pub fn close(self) -> impl Iterator<Item = (C, Reply)> {
        let replies = self.effects.into_iter().filter_map(|effect| match effect {
            Effect::Reply(call, reply) => Some((call, reply)),
            Effect::Io(..) => None,
        });
        let waiting = self
            .queue
            .into_iter()
            .chain(self.deferred)
            .chain(self.throttled)
            .chain(self.ranges.into_iter().map(|(job, _)| job))
            .chain(self.across.into_iter().flat_map(|across| across.into_jobs()))
            .filter_map(|job| job.call)
            .chain(self.pending.into_values().filter_map(Pending::into_call))
            .chain(self.watchers.into_iter().map(|watcher| watcher.call))
            .chain(self.flush.waiting.into_iter().map(|(call, _)| call))
            .chain(self.announcer.waiting.into_iter().map(|(call, ..)| call));
        // No replica has heard of the open batch, so it ends with its writes and its receipts.
        let keeps_replies = self.config.omits(Mutant::AnswerUnsentBatch);
        let unsent =
            self.batch.replies.into_iter().map(move |(call, reply)| {
                (call, if keeps_replies { reply } else { Reply::NotRun })
            });
        replies
            .chain(self.sent.abandon())
            .chain(unsent)
            .chain(waiting.map(|call| (call, Reply::NotRun)))
    }

    /// The resources in use.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage {
            unflushed_bytes: self.unflushed_bytes(),
            cached_bytes: self.tail.released_bytes + self.receipts.bytes(),
            retained_bytes: self.head.flushed.bytes - self.head.trimmed.bytes,
            sketch_bytes: self.sketch.cells(),
        }
    }

    /// When the flush in progress began.
    #[must_use]
    pub fn flushing_since(&self) -> Option<Duration> {
        self.flush.is_running().then_some(self.flush.started_at)
    }

    /// What holds up its requests, for the error of one that has timed out.
    #[must_use]
    pub fn waits_for(&self) -> Wait {
        let is_pending = |test: fn(&Pending<C>) -> bool| self.pending.values().any(test);
        if self.stage == Stage::Recovering {
            Wait::Recovery
        } else if !self.deferred.is_empty() || self.sent.awaits_slots() {
            Wait::Flush
        } else if !self.throttled.is_empty() {
            Wait::Eviction
        } else if let Some(wait) = self.waits_aside() {
            wait
        } else if is_pending(|pending| matches!(pending, Pending::Entry | Pending::Confirm)) {
            Wait::Quorum
        } else if self.batch.is_loading || is_pending(|pending| pending.call().is_some()) {
            Wait::Load
        } else {
            Wait::Evaluation
        }
    }

    /// Whether background work is left: expired rows or garbage pages that its last sweep has not
    /// removed, rows to count for a new [`Capacity`](crate::Capacity), or rows to delete from a
    /// range that it does not own.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        let needs_sweep = self.sweep.is_behind && self.state.expiring + self.state.unowned > 0;
        needs_sweep || self.needs_census() || self.has_leftovers()
    }

    /// The committed [`Transaction::adoption`].
    #[must_use]
    pub fn adoption(&self) -> Option<u64> {
        self.applied.state.adoption
    }

    /// Whether it has no requests, and nothing left to flush, trim or expire.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.outstanding() == 0
            && self.across.as_ref().is_none_or(|across| across.is_at_rest())
            && self.adoption().is_none()
            && !self.needs_census()
            && !self.needs_eviction()
            && self.head.deleted == self.applied.position
            && self.state.expiring + self.state.unowned == 0
    }

    fn outstanding(&self) -> usize {
        self.queue.len()
            + self.deferred.len()
            + self.throttled.len()
            + self.ranges.len()
            + self.across.as_ref().map_or(0, |across| across.jobs())
            + self.pending.len()
            + self.watchers.len()
            + self.flush.waiting.len()
            + self.announcer.waiting.len()
    }

    /// The commits up to this time need not be retained.
    fn oldest_ms(&self) -> u64 {
        self.conditions.unix_ms.saturating_sub(self.config.retention.as_millis() as u64)
    }

    fn start(&mut self, io: Io, pending: Pending<C>) {
        self.last_ticket.0 += 1;
        self.pending.insert(self.last_ticket, pending);
        self.effects.push(Effect::Io(self.last_ticket, io));
    }

    fn start_ranges(&mut self) {
        if self.ranges.is_empty() {
            return;
        }
        let reading = self.pending.values().filter(|pending| matches!(pending, Pending::Page(_)));
        let read = self.queue.iter().chain(&self.deferred).filter(|job| job.scan.is_some());
        for _ in reading.count() + read.count()..MAX_PAGES {
            let Some((job, range)) = self.ranges.pop_front() else { return };
            if range.of_pages && job.peer.is_none() {
                self.expect_page_watcher(self.conditions.now);
            }
            self.start_scan(job, self.scan_of(range));
        }
    }

    fn scan_of(&self, range: Range) -> Scan {
        Scan::of_request(range, self.across.as_ref().map(|across| &*across.site.ranges))
    }

    fn start_scan(&mut self, job: BatchJob<C>, scan: Scan) {
        let io = Io::Scan(scan.registers([&self.flushing, &self.dirty]));
        self.start(io, Pending::Page(BatchJob { scan: Some(Box::new(scan)), ..job }));
    }

    fn write(&mut self, records: Vec<(Bytes, Option<Bytes>)>, pending: Pending<C>) {
        // A flush waits for the leader's own disk only once: the head covers the rows before it.
        let must_be_readable = match pending {
            Pending::Entry => false,
            Pending::FlushStep => self.config.omits(Mutant::StepsAwaitOwnDisk),
            _ => !self.config.omits(Mutant::EvictBeforeLocal),
        };
        self.start(
            Io::Write {
                records,
                version: self.state.version.max(self.conditions.min_version),
                must_be_readable,
                progress: self.progress,
                is_entry: matches!(pending, Pending::Entry),
            },
            pending,
        );
    }

    /// For mutants: a write that nothing waits for.
    fn write_blindly(&mut self, records: Vec<(Bytes, Option<Bytes>)>) {
        self.write(records, Pending::Entry);
        self.pending.pop_last();
    }

    fn reply(&mut self, call: Option<C>, reply: Reply) {
        self.effects.extend(call.map(|call| Effect::Reply(call, reply)));
    }
}
