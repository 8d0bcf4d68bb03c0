//! [`Journal`]: the leader's state machine, and the methods that drive it.
//!
//! The submodules each add one job to the type:
//!
//! | module | job |
//! |---|---|
//! | `recovery` | replays the log when a term begins |
//! | `batch`, `evaluate`, `load` | run the queued jobs in order, and load the rows that they need |
//! | `scanning` | reads the stored rows of a range for a job |
//! | `record` | adds a transaction's writes to its batch |
//! | `seal`, `commit`, `apply` | encode a batch, write it to the log, change the rows, and reply |
//! | `flush` | writes the changed rows to their registers, and trims the log |
//! | `past`, `images` | read earlier commits, for watchers and retries |
//! | `announce` | hands out the messages of commits |
//! | `sweep` | deletes expired rows |
//! | `census`, `limit`, `evict` | count the size of the rows, and keep it within a limit |
//! | `uses` | remembers which keys are in use, and saves that for the next leader |
//! | `across` | transactions across journals, and moves of ranges |
//! | `sleep` | tells when an idle journal has work again |

mod across;
mod announce;
mod apply;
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
mod record;
mod recovery;
mod scanning;
mod seal;
mod sleep;
mod sweep;
mod uses;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::Waiter;

use crate::capacity::Sketch;
use crate::format::peer::Body;
use crate::format::{Head, Kind, Mark, State};
use crate::history::Progress;
use crate::log::slice::{Bulky, Slice};
use crate::log::{Decoder, Reader, Tail};
use crate::receipts::Receipts;
use crate::scan::Scan;
use crate::scan::gaps::{Gaps, MAX_GAPS};
use crate::table::Table;
use crate::transaction::timeline::Timeline;
use crate::{
    Activity, Attempt, Cache, Conditions, Config, Corrupt, Effect, Found, Io, Miss, Mutant, Range,
    Reply, Request, Row, Ticket, Transaction, Usage, Wait, Watch,
};
use across::{Across, Aside, Asked, Recovery, Resolving};
use announce::Announcer;
use apply::Applying;
use batch::Batch;
use census::Census;
use commit::Sent;
use evict::Evictor;
use flush::Flush;
use images::Images;
use limit::Limit;
use past::Watcher;
use record::Recording;
use recovery::Replaying;
use seal::Sealing;
use sweep::Sweep;
use uses::Uses;

pub(crate) use across::stray_ranges;
pub use across::{CommitStats, Intent};
pub use sleep::Sleep;

/// The state machine of a journal's leader, for one term.
///
/// A `Journal` does no I/O, and reads no clock. Its caller passes it inputs, advances it, and
/// carries out the effects that it returns. `C` is the caller's own type for a request: the journal
/// hands it to the evaluator, and returns it with the reply.
///
/// # Driving a journal
///
/// 1. Once a quorum has promised the term, create the journal with [`new`](Self::new). It recovers
///    by itself, and queues requests meanwhile.
/// 2. Pass it inputs. These methods only change its state, and return no effects:
///    - requests, with [`submit`](Self::submit), [`watch`](Self::watch), [`flush`](Self::flush) and
///      [`receive`](Self::receive);
///    - finished I/O, with [`complete`](Self::complete) and
///      [`complete_send`](Self::complete_send).
/// 3. Call [`advance`](Self::advance) after any input, and about every 100 ms unless the journal
///    can [`sleep`](Self::sleep). Passing all available inputs first lets them share a commit.
/// 4. Carry out each [`Effect`] that `advance` has returned. Start an [`Effect::Io`], and pass its
///    result back as in step 2. Send an [`Effect::Reply`] to its client.
/// 5. When the term ends, call [`close`](Self::close), which returns the remaining replies. The
///    next term needs a new `Journal`.
///
/// The [crate's documentation](crate) has an example of this loop, and defines the [terms].
///
/// # The path of a write
///
/// 1. The request waits in a queue.
/// 2. The evaluator runs it as part of the *open batch*, and again if rows had to be loaded.
/// 3. Once the previous batch is committed, the open one is sent to the replicas as an entry.
/// 4. When a quorum has accepted that entry, the request gets its reply. The changed rows stay in
///    memory.
/// 5. A later flush writes those rows to their registers, so that the entry can be deleted.
///
/// [terms]: crate#terms
#[derive(Debug)]
pub struct Journal<C> {
    // Settings and services from the caller.
    config: Config,
    /// The clocks and limits that were passed to the latest `advance`.
    conditions: Conditions,
    cache: Option<Box<dyn Cache>>,
    /// Whether `cache` was set when `advance` last ran.
    had_cache: bool,

    // Requests that wait to be evaluated.
    /// The jobs that can run, in order.
    queue: VecDeque<BatchJob<C>>,
    /// Writes that wait for a flush to make room. Reads overtake them.
    deferred: VecDeque<BatchJob<C>>,
    /// Writes that wait for eviction. Reads and deletes overtake them.
    throttled: VecDeque<BatchJob<C>>,
    /// Range reads whose scan has not started. They wait while too many other scans are in
    /// progress.
    range_reads: VecDeque<(BatchJob<C>, Range)>,

    // Evaluated work that is not committed yet.
    /// The open batch, which takes the next jobs.
    batch: Batch<C>,
    /// The previous batch, while it waits for a quorum.
    sent: Sent<C>,
    /// The counters after all evaluated jobs, including those of the two batches.
    state: State,
    /// Incremented whenever rows may have changed. A suspended job reuses its earlier reads only if
    /// this is unchanged. Evaluators see it as [`Transaction::turn`].
    read_epoch: u64,

    // The committed log.
    stage: Stage,
    /// The position of the last committed entry. While a commit of several entries is being
    /// written, this is ahead of `applied`.
    position: u64,
    /// The end of the last complete commit.
    applied: Mark,
    /// The committed position that writes report to the replicas' stamps. After recovery, it rises
    /// only with each flush or flush interval, so that replicas need not store a new stamp with
    /// every entry.
    progress: Progress,
    /// The highest version that earlier leaders have committed.
    recovered_version: u64,
    /// The latest commits, for feeds, retries and announcements.
    tail: Tail,
    /// The index of the latest receipts, including those of the two uncommitted batches.
    receipts: Receipts,

    // Committed rows on their way to their registers.
    /// The rows that have changed since the last flush began.
    dirty: Arc<Table>,
    /// The rows that the flush in progress is writing.
    flushing: Arc<Table>,
    flush: Flush<C>,
    /// The head that the last flush has committed.
    head: Head,
    /// The spans of registers that are known to have only tombstones.
    gaps: Gaps,

    // Feeds and messages.
    /// The watch requests that wait for changes.
    watchers: Vec<Watcher<C>>,
    /// Until this time, pages are logged whole and not as splices, because a feed is likely to
    /// need them.
    images_until: Duration,
    announcer: Announcer<C>,
    timeline: Timeline,

    // Expiry, and the size limit.
    sweep: Sweep,
    census: Census,
    limit: Limit,
    evictor: Evictor,
    /// When each key was last used.
    sketch: Sketch,
    uses: Uses,
    activity: Activity,

    // Transactions and moves across journals.
    /// Set if this journal shares its key space with others.
    across: Option<Box<Across<C>>>,
    /// Whether this leader has had the journal open before, in the same term.
    has_slept: bool,

    // I/O in flight, and output for the caller.
    /// How to continue when each I/O completes.
    pending: BTreeMap<Ticket, Pending<C>>,
    last_ticket: Ticket,
    /// The effects that the next `advance` returns.
    effects: Vec<Effect<C>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Recovering,
    /// All entries that the replay has found are committed. Before the first request is served, an
    /// empty *opening entry* is committed, like Raft's no-op. It displaces any entry that an
    /// earlier leader has left on a minority at the next position.
    Recovered,
    Open,
}

/// The purpose of an [`Io`] in flight, with the state that is needed to continue after it.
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
    /// One write of a flush: some of its rows, or the deletes of trimmed entries.
    FlushStep,
    FlushHead,
    Page(BatchJob<C>),
    /// A scan that the evaluator has asked for, or one that is repeated after its job has stepped
    /// aside. The job stays first in the queue, and has the scan's ticket. The batch waits until
    /// the scan is complete.
    PageOfQueued,
    /// The announcement of the commit that ends at this position.
    Announce(u64),
    /// A search of stored entries for a retry's receipt. The flag tells whether the retry may run
    /// if there is none, which requires that the search began before its anchor.
    Search(BatchJob<C>, Reader, bool),
    Feed(Watcher<C>, Reader),
    Images(C, Box<Images>),
    /// A request to the journal with this number.
    Peer(u32, Box<Asked>),
    // The work that continues after an `Io::Yield`. A variant with a `Reader` yields too, while
    // that decodes commits.
    /// The job at the front of the queue goes on. The batch waits until then.
    Job,
    Recording(Box<Recording>),
    Sealing(Box<Sealing>),
    Decoding(Box<Decoder>),
    Applying(Box<Applying>),
    Replaying(Box<Replaying>),
}

/// A *job*: a request or a chore that waits in the queue, and then runs as part of a batch.
#[derive(Debug)]
struct BatchJob<C> {
    /// The caller's request. A job has either this or a `chore`.
    call: Option<C>,
    chore: Option<Chore>,
    keys: Vec<Bytes>,
    attempt: Option<Attempt>,
    scan: Option<Box<Scan>>,
    /// Set for a watch that has found no changes. It goes through a batch only so that a quorum
    /// confirms the term before the watcher learns that.
    watch: Option<Box<Watch>>,
    /// A search has found no receipt of this request in the entries up to this position.
    searched: Option<u64>,
    /// How many of `keys` the open batch has loaded, and has checked for expiry.
    ready: Ready,
    /// The time up to which rows count as expired for this job. It is fixed at the first
    /// evaluation, so that repeated evaluations see the same keys. It is fixed again after a
    /// restart, and after most waits during which other jobs run.
    expired_ms: Option<u64>,
    limit_bytes: Option<usize>,
    /// The ticket of the read that fills `scan`, if the job waits for that read at the front of the
    /// queue ([`Pending::PageOfQueued`]). `None` if the scan was read before the job was queued.
    ticket: Option<Ticket>,
    /// How often the job has waited for a page of a large value while there was no cache.
    /// Read-ahead grows with this.
    page_loads: u32,
    adds_data: bool,
    home: Option<Bytes>,
    has_priority: bool,
    awaits_writers: bool,
    /// The job's place among the waiters for locks, from when it is woken until it runs.
    woken: Option<Waiter>,
    /// Set if the job is a request from another journal, or from the component that moves ranges.
    peer: Option<Box<Body>>,
    /// Set once the job has left the queue to wait for a lock or for another journal, or a move has
    /// made its scan outdated.
    aside: Option<Box<Aside>>,
    /// Set if the job is a resolution whose writes are being converted.
    resolving: Option<Bulky<Box<Resolving>>>,
}

/// A *chore*: a background task of the journal itself. It is queued like a request, so that its
/// writes are ordered with those of transactions, and committed in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chore {
    /// Deletes expired rows, and frees pages without an owner.
    Sweep,
    /// Counts the size of the next rows, as part of a recount for the size limit.
    Census,
    /// Evicts keys to get below the size limit, and drops stale items from the eviction queue.
    Eviction,
    /// Adds the uses of keys that earlier leaders have saved to the sketch.
    LoadUses,
    /// Stores the changed parts of the sketch.
    SaveUses,
    /// Drops the locks and the records of transactions across journals that are over.
    Settle,
    /// Stores the rows that the source of a move has sent, takes the range over, or gives up.
    Move,
    /// Deletes the rows of a range that this journal does not own.
    Leftovers,
    /// Stores what a rollback has left on only one side, and recovers or gives up such ranges.
    Loss,
    /// Deletes the rows of a range whose move to another journal this one has lost.
    Discard,
}

/// The first `keys` registers of a job are loaded in the batch with the number `batch`.
#[derive(Debug, Default)]
struct Ready {
    batch: u64,
    keys: usize,
    /// The total size of the values of those registers.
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
            has_priority: false,
            awaits_writers: false,
            woken: None,
            peer: None,
            aside: None,
            resolving: None,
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

    /// The reader that takes the result, if the I/O is a scan of entries.
    fn reader(&mut self) -> Option<&mut Reader> {
        match self {
            Self::Replay(reader) | Self::Search(_, reader, _) | Self::Feed(_, reader) => {
                Some(reader)
            }
            Self::Images(_, images) => Some(&mut images.reader),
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
    /// Opens a journal, and starts to recover it from its registers.
    ///
    /// If the caller has opened this journal before in the same term, that instance must be closed,
    /// and each of its writes must either be visible to reads or never take effect.
    #[must_use]
    pub fn new(config: Config) -> Self {
        let mut journal = Self {
            config,
            conditions: Conditions::new(Duration::ZERO, 0),
            cache: None,
            had_cache: false,
            queue: VecDeque::new(),
            deferred: VecDeque::new(),
            throttled: VecDeque::new(),
            range_reads: VecDeque::new(),
            batch: Batch::new(0),
            sent: Sent::default(),
            state: State::default(),
            read_epoch: 0,
            stage: Stage::Recovering,
            position: 0,
            applied: Mark::default(),
            progress: Progress::default(),
            recovered_version: 0,
            tail: Tail::default(),
            receipts: Receipts::default(),
            dirty: Arc::default(),
            flushing: Arc::default(),
            flush: Flush::default(),
            head: Head::default(),
            gaps: Gaps::new(MAX_GAPS),
            watchers: Vec::new(),
            images_until: Duration::ZERO,
            announcer: Announcer::default(),
            timeline: Timeline::default(),
            sweep: Sweep::default(),
            census: Census::default(),
            limit: Limit::default(),
            evictor: Evictor::default(),
            sketch: Sketch::default(),
            uses: Uses::default(),
            activity: Activity::default(),
            across: None,
            has_slept: false,
            pending: BTreeMap::new(),
            last_ticket: Ticket::default(),
            effects: Vec::new(),
        };
        journal.start(Io::Get(vec![Kind::Head.key(&[])]), Pending::Head);
        journal
    }

    /// The [`Cache`] through which transactions read registers without waiting. The caller may set
    /// or remove it between inputs.
    pub fn cache(&mut self) -> &mut Option<Box<dyn Cache>> {
        &mut self.cache
    }

    /// Queues a transaction. The queue has no limit, so the caller must bound its requests.
    pub fn submit(&mut self, request: Request<C>) {
        let Request { call, mut keys, range, attempt, limit_bytes, adds_data, home, .. } = request;
        keys.retain(|key| self.owns(key));
        keys.sort_unstable();
        keys.dedup();
        keys.iter_mut().for_each(|key| *key = Row::register(key));
        let mut job =
            BatchJob { keys, attempt, limit_bytes, adds_data, home, ..BatchJob::new(Some(call)) };
        job.has_priority = request.has_priority;
        job.awaits_writers = request.awaits_writers;
        match range {
            Some(range) => self.range_reads.push_back((job, range)),
            None => self.queue.push_back(job),
        }
    }

    /// Asks for the next changes. The journal keeps nothing for a watcher between its requests.
    pub fn watch(&mut self, call: C, watch: Watch) {
        self.watchers.push(Watcher { call, watch, since: None });
    }

    /// Asks for a reply once everything that is committed so far is flushed to the rows' registers.
    /// The reply does not prove that the term is still current.
    pub fn flush(&mut self, call: C) {
        self.flush.waiting.push((call, None));
    }

    /// Asks for a reply once the notices of all commits so far are delivered. The reply does not
    /// prove that the term is still current.
    pub fn await_announcements(&mut self, call: C) {
        self.announcer.waiting.push((call, None, Reply::Done));
    }

    /// Removes the matching requests, except those that already have a result. Returns whether
    /// there was one.
    pub fn withdraw(&mut self, matches: impl Fn(&C) -> bool) -> bool {
        let before = self.outstanding();
        let releases = self.pending.len();
        self.withdraw_across(|job| job.call.as_ref().is_some_and(&matches));
        let releases = self.pending.len() - releases;
        // A resolution that has begun stays. If it took longer than its timeout, each repetition
        // would otherwise start again, and its keys would stay locked forever.
        self.queue
            .retain(|job| job.resolving.is_some() || !job.call.as_ref().is_some_and(&matches));
        self.deferred.retain(|job| !job.call.as_ref().is_some_and(&matches));
        self.throttled.retain(|job| !job.call.as_ref().is_some_and(&matches));
        self.range_reads.retain(|(job, _)| !job.call.as_ref().is_some_and(&matches));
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
    pub fn complete(&mut self, ticket: Ticket, mut found: Found) -> Result<(), Corrupt> {
        let Some(mut pending) = self.pending.remove(&ticket) else { return Ok(()) };
        if let Some(reader) = pending.reader() {
            let entries = core::mem::take(&mut found);
            match reader.read_slice(entries, &self.config, &mut Slice::new(&self.config)) {
                Ok(true) => {}
                Ok(false) => {
                    self.start(Io::Yield, pending);
                    return Ok(());
                }
                Err(corrupt) => return self.fail(pending.into_call(), corrupt),
            }
        }
        match pending {
            Pending::Head => self.on_head(found)?,
            Pending::Replay(reader) => self.on_replay(reader)?,
            Pending::Link(reader) => self.recover_records(reader),
            Pending::Records(recovery) => self.on_records(recovery, found)?,
            Pending::Peer(..) => unreachable!("a send ends with `complete_send`"),
            Pending::Recommit => self.on_recovered(),
            Pending::Load(keys) => self.on_load(keys, found)?,
            Pending::Entry => self.on_entry()?,
            Pending::Confirm => self.end_batch(),
            Pending::FlushStep | Pending::FlushHead => {
                assert!(self.flush.is_running(), "a flush outlasts its writes");
                assert!(!self.flush.is_ready, "a flush has one write in flight");
                self.flush.is_ready = true;
            }
            Pending::Page(job) => self.on_page(job, found)?,
            Pending::PageOfQueued => self.on_page_of_queued(ticket, found)?,
            Pending::Announce(position) => drop(self.announcer.running.remove(&position)),
            Pending::Search(job, reader, may_run) => self.on_search(job, reader, may_run),
            Pending::Feed(watcher, reader) => self.on_feed(watcher, reader),
            Pending::Images(call, images) => self.on_images(call, images)?,
            Pending::Job => self.batch.is_loading = false,
            Pending::Recording(recording) => self.continue_recording(recording),
            Pending::Sealing(sealing) => self.continue_sealing(*sealing),
            Pending::Decoding(decoder) => self.continue_decoding(*decoder)?,
            Pending::Applying(applying) => self.continue_applying(*applying)?,
            Pending::Replaying(replaying) => self.continue_replay(replaying)?,
        }
        Ok(())
    }

    /// Does all work that is due, and appends the effects to `out`.
    ///
    /// `evaluate` runs a transaction, and may be called several times for one request. Its result
    /// counts only once the request gets [`Reply::Done`], so it must change nothing but its
    /// arguments.
    pub fn advance(
        &mut self,
        conditions: Conditions,
        mut evaluate: impl FnMut(&mut C, &mut Transaction<'_>) -> Result<(), Miss>,
        out: &mut Vec<Effect<C>>,
    ) {
        self.conditions = conditions;
        // The caller has withdrawn the cache, perhaps because it has become stale. A snapshot on
        // another thread still reads from it, so the results of that thread must be discarded.
        if core::mem::replace(&mut self.had_cache, self.cache.is_some()) && self.cache.is_none() {
            self.invalidate_reads();
        }
        self.release_commits();
        // Until all entries are replayed, the rows are stale, and may show half of a commit. So
        // nothing is read from them, and no flush starts, which would put old rows over newer ones.
        //
        // Between the slices of a large commit, the rows or the counters also show only a part of
        // it. All other work waits, so that it sees the whole commit or none of it.
        if self.stage != Stage::Recovering && !self.is_between_slices() {
            self.timeline.note(conditions.now, self.state.version);
            self.announce();
            // Start the next write of a flush only while no entry is in flight. It then leaves
            // together with the next entry and shares its disk sync, instead of delaying that
            // entry.
            if !self.sent.is_writing() && core::mem::take(&mut self.flush.is_ready) {
                self.continue_flush();
            }
            self.serve_watchers();
            self.start_sweep();
            self.adopt_capacity();
            self.maintain_sketch();
            self.start_saving_uses();
            self.release_throttled();
            self.start_eviction();
            self.advance_across();
            self.fill_batch(&mut evaluate);
            self.timeline.note(conditions.now, self.state.version);
        }
        if self.stage != Stage::Recovering && !self.is_between_slices() {
            self.start_loading_uses();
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
        // A commit with notices stays in memory until it is flushed. Notices are announced from
        // memory, and a new leader announces all unflushed ones again. Counting them as unflushed
        // memory here bounds what that leader has to hold.
        self.tail.release_while(|logged| {
            let is_quiet =
                logged.commit.notices.is_empty() || self.config.omits(Mutant::DropUnannounced);
            logged.last <= flushed || self.conditions.flushes_lazily && is_quiet
        });
    }

    /// Ends the journal, and returns a reply for every request that it still holds. The caller must
    /// do this when the term ends.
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
            .chain(self.range_reads.into_iter().map(|(job, _)| job))
            .chain(self.across.into_iter().flat_map(|across| across.into_jobs()))
            .filter_map(|job| job.call)
            .chain(self.pending.into_values().filter_map(Pending::into_call))
            .chain(self.watchers.into_iter().map(|watcher| watcher.call))
            .chain(self.flush.waiting.into_iter().map(|(call, _)| call))
            .chain(self.announcer.waiting.into_iter().map(|(call, ..)| call));
        if let Some(discard) = self.config.discard_for(self.batch.commit.rows()) {
            discard(Box::new((self.batch.commit, self.batch.queued)));
        }
        // The open batch has not been sent to any replica. Its writes and receipts vanish with this
        // journal, so its requests have not run, whatever their evaluation said.
        let keeps_replies = self.config.omits(Mutant::AnswerUnsentBatch);
        let unsent =
            self.batch.replies.into_iter().map(move |(call, reply)| {
                (call, if keeps_replies { reply } else { Reply::NotRun })
            });
        replies
            .chain(self.sent.abandon(&self.config))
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

    /// What the journal's requests are waiting for, to explain a timeout.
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

    /// Whether background work is left: expired rows or unowned pages that the last sweep has not
    /// removed, rows to count for a new [`Capacity`](crate::Capacity), or rows to delete from a
    /// range that the journal does not own.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        let needs_sweep = self.sweep.is_behind && self.state.expiring + self.state.unowned > 0;
        needs_sweep || self.needs_census() || self.has_leftovers()
    }

    /// The value of [`Transaction::adoption`] as of the last commit.
    #[must_use]
    pub fn adoption(&self) -> Option<u64> {
        self.applied.state.adoption
    }

    /// Whether the journal has no requests, and nothing left to flush, trim or expire.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.outstanding() == 0
            && self.across.as_ref().is_none_or(|across| across.is_at_rest())
            && self.adoption().is_none()
            && !self.needs_census()
            && !self.needs_eviction()
            && !self.has_work_on_uses()
            && self.head.deleted == self.applied.position
            && self.state.expiring + self.state.unowned == 0
    }

    fn outstanding(&self) -> usize {
        self.queue.len()
            + self.deferred.len()
            + self.throttled.len()
            + self.range_reads.len()
            + self.across.as_ref().map_or(0, |across| across.jobs())
            + self.pending.len()
            + self.watchers.len()
            + self.flush.waiting.len()
            + self.announcer.waiting.len()
    }

    /// The Unix time up to which commits are older than the retention period.
    fn oldest_ms(&self) -> u64 {
        self.conditions.unix_ms.saturating_sub(self.config.retention.as_millis() as u64)
    }

    fn start(&mut self, io: Io, pending: Pending<C>) {
        self.last_ticket.0 += 1;
        self.pending.insert(self.last_ticket, pending);
        self.effects.push(Effect::Io(self.last_ticket, io));
    }

    fn write(&mut self, records: Vec<(Bytes, Option<Bytes>)>, pending: Pending<C>) {
        // A quorum need not include the leader's own replica. Entries and a flush's rows do not
        // wait for it, because the journal still has them in memory. The head does wait, and that
        // makes all earlier writes readable too.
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

    /// Starts a write whose completion is ignored. Only mutants use this, to break an ordering.
    fn write_blindly(&mut self, records: Vec<(Bytes, Option<Bytes>)>) {
        self.write(records, Pending::Entry);
        self.pending.pop_last();
    }

    fn reply(&mut self, call: Option<C>, reply: Reply) {
        self.effects.extend(call.map(|call| Effect::Reply(call, reply)));
    }
}
