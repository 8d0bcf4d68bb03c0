//! Transactions across the journals of one key space, by two-phase commit, and moves of ranges
//! between them. `kvorum-commit` has the rules, and `docs/internals/ranges.md` explains them.
//!
//! The journal that gets a request is its *coordinator*. If an evaluation needs keys of another
//! journal, a *participant*, its job *steps aside*: it leaves the queue, so that later jobs run.
//!
//! 1. The participant locks the keys, and responds with their rows. Its locks for one transaction
//!    are an *intent*, and its *vote* identifies that intent.
//! 2. The coordinator evaluates the job again. It commits its own writes together with the
//!    *decision*, which holds the writes for the participants.
//! 3. Each participant gets a *resolution*: it applies its writes, and releases its locks.
//!
//! A *run* is one attempt of a job to collect its locks. Runs queue for a key in the order of
//! their age. One aborts and starts again only if its wait could be part of a deadlock.
//!
//! In a *move*, the *target* journal copies a range from the *source*, and then takes it over in
//! such a transaction, the *handover*. Rows that a journal stores but does not own are *stray*.
//!
//! | module | job |
//! |---|---|
//! | `coordinate` | asks for locks, commits, and sends the resolutions |
//! | `participate` | answers other journals, and asks them about old intents |
//! | `fetching` | divides large lock requests |
//! | `copying` | copies the pages of a large value that is renamed to another journal |
//! | `delivery` | sends and collects large resolutions in parts |
//! | `resolving` | converts the writes of a resolution, in slices |
//! | `waiting` | keeps the jobs that wait for a lock |
//! | `wounds` | breaks deadlocks between the jobs that wait |
//! | `optional` | takes locks that a job can do without |
//! | `records` | stores intents, decisions and the state of moves |
//! | `ownership` | keeps the range map, and redirects requests for the keys of other journals |
//! | `incoming` | takes a range over from another journal |
//! | `staging` | stores the rows and pages of that range |
//! | `outgoing` | sends the rows of a range to the journal that takes it over |
//! | `holds` | delays a handover while clients upload pages |
//! | `recent_moves` | remembers moves for the watchers that follow keys across them |
//! | `leftovers` | deletes stray rows |
//! | `comparison` | finds the transactions and moves that a rollback has left on only one side |
//! | `loss` | rejects requests after that, and recovers ranges |
//! | `continuity` | ends a move whose source was rolled back |

mod comparison;
mod continuity;
mod coordinate;
mod copying;
mod delivery;
mod fetching;
mod holds;
mod incoming;
mod leftovers;
mod loss;
mod optional;
mod outgoing;
mod ownership;
mod participate;
mod recent_moves;
mod records;
mod resolving;
mod staging;
mod waiting;
mod wounds;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Coordinator, Mode, Participant, TransactionId, Waiter};

use super::{BatchJob, Journal, Pending};
use crate::extent::COPIED;
use crate::feed::moves::Move;
use crate::format::peer::{Body, PeerResponse, Wanted};
use crate::format::{Kind, decode};
use crate::range::report::{Calls, Sampler};
use crate::transaction::foreign::{Access, Foreign, Site};
use crate::{Io, PeerRequest, Portion, Range, RangeMap, Row, Ticket};
use comparison::Comparisons;
use continuity::Terms;
use coordinate::Unsent;
use copying::{CopyStep, Copying};
use delivery::Deliveries;
use holds::Holds;
use incoming::{Cancellation, Incoming, Question};
use leftovers::Leftovers;
use loss::Losses;
use records::Records;
use wounds::Wounds;

pub(super) use participate::prepare_lock;
pub(super) use records::Recovery;
pub(crate) use records::stray_ranges;
pub(super) use resolving::Resolving;

/// Counters of a journal's transactions and moves that involve other journals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommitStats {
    /// The transactions across journals that it has coordinated to the end, including reads.
    pub committed: u64,
    /// How often a request has waited for a lock in this journal.
    pub waits: u64,
    /// How often a transaction that this journal coordinates has restarted, because locks were
    /// refused or lost.
    pub restarts: u64,
    /// The number of ranges that this journal has taken over.
    pub moves: u64,
}

impl core::ops::AddAssign for CommitStats {
    fn add_assign(&mut self, more: Self) {
        self.committed += more.committed;
        self.waits += more.waits;
        self.restarts += more.restarts;
        self.moves += more.moves;
    }
}

/// The locks that one transaction has in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Intent {
    /// The journal that coordinates the transaction.
    pub coordinator: u32,
    /// When this leader granted the locks, or found them during its recovery.
    pub since: Duration,
}

/// The state of a journal that shares its key space.
#[derive(Debug)]
pub(super) struct Across<C> {
    pub(super) site: Site,
    coordinator: Coordinator,
    records: Records,
    /// The jobs that wait for a lock in this journal.
    waiting: BTreeMap<Waiter, BatchJob<C>>,
    /// The jobs that wait for responses from other journals.
    asking: BTreeMap<TransactionId, BatchJob<C>>,
    /// The lock requests that have no response yet, each with its journal.
    requested: BTreeSet<(TransactionId, u32)>,
    wounds: Wounds,
    /// The decisions whose resolutions must not be sent yet, oldest first.
    unsent: VecDeque<Unsent>,
    deliveries: Deliveries,
    copying: Copying,
    /// The transactions that are over, and whose locks and stored records can be deleted.
    finished: Vec<TransactionId>,
    /// The earliest time for the next chore that deletes those.
    settle_at: Duration,
    /// The coordinators that this journal is asking whether their transactions are over.
    inquiring: BTreeSet<u32>,
    inquire_at: Duration,
    /// An empty set of other journals' rows, shared by all jobs that have not locked any.
    nothing: Arc<Foreign>,
    /// Counts the transactions that got an age, to order those that start in the same millisecond.
    arrivals: u64,
    stats: CommitStats,
    sampler: Sampler,
    /// Range maps from other journals or from the caller, kept until they can be merged into this
    /// journal's own map.
    hints: Option<Arc<RangeMap>>,
    incoming: Option<Incoming>,
    cancellation: Option<Cancellation>,
    leftovers: Leftovers,
    holds: Holds,
    /// The latest traced moves to and from this journal, oldest first.
    recent_moves: VecDeque<Move>,
    /// The journals that have lately copied rows from this one, each with the time of its last
    /// read.
    targets: BTreeMap<u32, Duration>,
    /// Tells this leader from all others; 0 during its recovery.
    epoch: u64,
    terms: Terms,
    comparisons: Comparisons,
    losses: Losses,
    /// Whether the next batch has to store the range map.
    is_ownership_unstored: bool,
}

/// The state of a job that has stepped aside, to wait for a lock or for another journal.
#[derive(Debug)]
pub(super) struct Aside {
    /// The job's priority in lock conflicts, where a lower number is older. A restart keeps it, so
    /// the job eventually becomes the oldest, and cannot starve.
    age: u64,
    mode: Mode,
    /// All keys and ranges whose locks the job has waited for in this journal.
    awaited: Claim,
    /// The range that the job's request scans. The page that was read before the job stepped aside
    /// is stale, so the range is read again.
    pub(super) range: Option<Range>,
    run: Option<Run>,
    /// Whether the job has asked for optional locks, which it may do only once.
    has_tried_optional: bool,
    /// Set when a job that has only read releases its shared locks. If it returns to the queue with
    /// this still set, all participants have confirmed that the locks held, and the job only needs
    /// its reply.
    pub(super) is_confirmed: bool,
}

/// One attempt of a job to collect its locks in other journals. It exists only in memory, so it
/// ends with this leader's term at the latest.
#[derive(Debug)]
pub(super) struct Run {
    id: TransactionId,
    foreign: Arc<Foreign>,
    /// The latest range map under which all rows in `foreign` still belong to the journals that
    /// have locked them.
    ranges: Arc<RangeMap>,
    /// How many rounds of lock requests have asked for pages of large values.
    page_rounds: u32,
    unanswered: usize,
    /// Set while all its locks are optional: when the job stops waiting for them.
    optional_until: Option<Duration>,
}

/// The purpose of a request in flight to another journal.
#[derive(Debug)]
pub(super) enum Asked {
    Lock(TransactionId, Box<Wanted>, Option<Portion>),
    Notices(TransactionId),
    /// Releases the shared locks of a transaction that has only read. The client gets its reply
    /// only if the response confirms that the locks were held until now.
    Confirmation(TransactionId),
    Release,
    Wound,
    Resolution(TransactionId),
    ResolutionPart(TransactionId),
    /// A request for the copy of a large value, with the number of its transfer.
    Copy(u64, CopyStep),
    Inquiry,
    /// A request to the source of the range that this journal is taking over.
    Source(Question),
    /// An exchange of statements, in the round with this number.
    Comparison(u64),
}

impl<C> Across<C> {
    /// The number of jobs that have stepped aside.
    pub(super) fn jobs(&self) -> usize {
        self.waiting.len() + self.asking.len()
    }

    /// The journals where a lock request of this run may be waiting.
    fn requested_from(&self, id: TransactionId) -> Vec<u32> {
        self.requested.range((id, 0)..=(id, u32::MAX)).map(|(_, journal)| *journal).collect()
    }

    pub(super) fn into_jobs(self) -> impl Iterator<Item = BatchJob<C>> {
        self.waiting.into_values().chain(self.asking.into_values())
    }

    pub(super) fn is_at_rest(&self) -> bool {
        self.site.locks.intents().next().is_none()
            && self.coordinator.is_idle()
            && !self.records.has_transactions()
            && self.incoming.is_none()
            && self.leftovers.ranges.is_empty()
            && self.comparisons.is_at_rest()
            && !self.losses.is_any()
    }
}

impl<C> BatchJob<C> {
    pub(super) fn run(&self) -> Option<&Run> {
        self.aside.as_ref()?.run.as_ref()
    }

    /// The transaction on whose behalf the job runs. That transaction's locks do not block it.
    pub(super) fn transaction(&self) -> Option<TransactionId> {
        match &self.peer {
            Some(body) => body.transaction(),
            None => Some(self.run()?.id),
        }
    }
}

impl<C> Journal<C> {
    /// Makes this journal the one with `number` among several that divide the keys by `ranges`. Any
    /// of them takes any transaction, and uses [`Io::Send`] if that needs keys of the others.
    ///
    /// All must begin with the same map. Once ranges have [moved](PeerRequest::pull), the map may
    /// also be [merged](RangeMap::merged) with those from any of their reports.
    ///
    /// # Panics
    ///
    /// If the journal has already finished its recovery.
    pub fn share_keys(&mut self, number: u32, ranges: Arc<RangeMap>) {
        assert!(self.stage == super::Stage::Recovering, "recovery has to find the locks");
        let mutant = self.config.mutant();
        let comparisons =
            if self.has_slept { Comparisons::already_done() } else { Comparisons::default() };
        self.across = Some(Box::new(Across {
            site: Site {
                number,
                ranges,
                locks: Participant::default(),
                copies: BTreeMap::new(),
                peers_are_current: false,
                mutant,
                draining: None,
            },
            coordinator: Coordinator::default(),
            records: Records::default(),
            waiting: BTreeMap::new(),
            asking: BTreeMap::new(),
            requested: BTreeSet::new(),
            wounds: Wounds::default(),
            unsent: VecDeque::new(),
            deliveries: Deliveries::default(),
            copying: Copying::default(),
            finished: Vec::new(),
            settle_at: Duration::ZERO,
            inquiring: BTreeSet::new(),
            inquire_at: Duration::ZERO,
            nothing: Arc::default(),
            arrivals: 0,
            stats: CommitStats::default(),
            sampler: Sampler::default(),
            hints: None,
            incoming: None,
            cancellation: None,
            leftovers: Leftovers::default(),
            holds: Holds::default(),
            recent_moves: VecDeque::new(),
            targets: BTreeMap::new(),
            epoch: 0,
            terms: Terms::default(),
            comparisons,
            losses: Losses::default(),
            is_ownership_unstored: false,
        }));
    }

    /// Takes the [response](crate::Reply::into_response) to an [`Io::Send`], or `None` if the send
    /// has failed. If a client's request fails as a result, returns that request, which has had no
    /// effect.
    pub fn complete_send(&mut self, ticket: Ticket, response: Option<Bytes>) -> Option<C> {
        let Some(Pending::Peer(journal, asked)) = self.pending.remove(&ticket) else { return None };
        if let Asked::Source(question) = *asked {
            self.on_source_response(question, response);
            return None;
        }
        if let Asked::Lock(id, ..) = *asked {
            self.across().requested.remove(&(id, journal));
        }
        let response: Option<PeerResponse> = response.and_then(|bytes| decode(bytes).ok());
        match (*asked, response) {
            (Asked::Lock(id, wanted, portion), Some(response)) => {
                self.on_lock_response(id, journal, *wanted, portion, response);
            }
            (Asked::Notices(id), Some(_)) => self.on_notices_delivered(id, journal),
            (Asked::Lock(id, wanted, _), None) if wanted.is_optional => self.restart(id),
            (Asked::Lock(id, ..) | Asked::Notices(id), None) => return self.give_up(id)?.call,
            (Asked::Confirmation(id), response) => {
                self.on_confirmation(id, response.is_some_and(|response| response.has_stood));
            }
            (Asked::Resolution(id), response) => self.on_resolved(id, journal, response.is_some()),
            (Asked::ResolutionPart(id), response) => self.on_part_response(id, journal, response),
            (Asked::Copy(number, step), response) => {
                return self.on_copy_response(number, step, response);
            }
            (Asked::Inquiry, response) => self.on_inquired(journal, response.unwrap_or_default()),
            (Asked::Comparison(round), response) => {
                self.on_compared(journal, round, response.unwrap_or_default());
            }
            (Asked::Release | Asked::Wound | Asked::Source(_), _) => {}
        }
        None
    }

    /// Returns the counts since the last call.
    pub fn take_commit_stats(&mut self) -> CommitStats {
        self.across.as_mut().map_or_default(|across| core::mem::take(&mut across.stats))
    }

    /// The transactions that have locks here.
    pub fn intents(&self) -> impl Iterator<Item = Intent> {
        let intents = self.across.iter().flat_map(|across| across.site.locks.intents());
        intents.map(|(id, since)| Intent { coordinator: id.coordinator(), since })
    }

    /// Does the background work: merges range maps, wakes jobs whose locks are free, sends
    /// resolutions, asks about old intents, and queues chores.
    pub(super) fn advance_across(&mut self) {
        if self.across.is_none() {
            return;
        }
        self.across().site.peers_are_current = self.conditions.peers_are_current;
        self.adopt_hints();
        self.review_waits();
        self.end_overdue_drain();
        // Woken jobs go to the back here. The job at the front may be running on another thread,
        // and no job may overtake it.
        let ready = self.take_ready();
        self.queue.extend(ready);
        self.advance_copies();
        self.send_resolutions();
        self.inquire();
        self.start_settling();
        self.queue_move();
        self.send_comparisons();
        self.queue_loss_chore();
    }

    /// Starts the next reads for moves: of stray rows to delete, and from the source of an incoming
    /// range. Call it after the queued jobs have run, since those store the previous results.
    pub(super) fn continue_moves(&mut self) {
        if self.across.is_some() {
            self.start_deleting_leftovers();
            self.ask_source();
        }
    }

    pub(super) fn begin_sample(&self) -> Calls {
        let sampler = self.across.as_ref().map(|across| &across.sampler);
        sampler.map_or_default(|sampler| sampler.begin(self.conditions.now))
    }

    pub(super) fn end_sample(&mut self, calls: Calls) {
        if let Some(across) = &mut self.across {
            across.sampler.add(calls, self.conditions.now);
        }
    }

    /// For a withdrawal: removes the matching jobs that have stepped aside, and releases the locks
    /// of all matching jobs. The caller removes those that are in a queue.
    pub(super) fn withdraw_across(&mut self, matches: impl Fn(&BatchJob<C>) -> bool) {
        let Some(across) = &mut self.across else { return };
        let mut asides = Vec::new();
        for (waiter, job) in across.waiting.extract_if(.., |_, job| matches(job)) {
            across.site.locks.cancel(waiter);
            asides.push(job.aside);
        }
        asides
            .extend(across.asking.extract_if(.., |_, job| matches(job)).map(|(_, job)| job.aside));
        let queued = self.queue.iter_mut().chain(&mut self.deferred).chain(&mut self.throttled);
        for job in queued.filter(|job| matches(job)) {
            if let Some(waiter) = job.woken.take() {
                across.site.locks.cancel(waiter);
            }
            asides.push(job.aside.take());
        }
        for run in asides.into_iter().filter_map(|aside| aside?.run) {
            self.abort(run.id);
        }
    }

    pub(super) fn access<'a>(&'a self, job: &'a BatchJob<C>) -> Option<Access<'a>> {
        let across = self.across.as_ref()?;
        let foreign = job.run().map_or(&across.nothing, |run| &run.foreign);
        let may_try_optional = self.conditions.peers_are_current
            && job.transaction().is_none()
            && job.aside.as_ref().is_none_or(|aside| !aside.has_tried_optional);
        Some(Access { site: &across.site, own: job.transaction(), foreign, may_try_optional })
    }

    /// Whether a transaction holds any lock on the row in this register. The row must then stay,
    /// even if it has expired or is due for eviction.
    pub(super) fn is_locked(&self, register: &[u8]) -> bool {
        self.across.as_ref().is_some_and(|across| {
            Kind::Row.holds(register)
                && across.site.locks.is_locked(&register[1..], Mode::Exclusive, None)
                && !self.config.omits(crate::Mutant::ExpireLocked)
        })
    }

    /// Whether a register holds the copy of a large value whose new key is locked. The lock's
    /// holder may have committed on that copy, so its pages must stay even if it has expired.
    pub(super) fn is_locked_copy(&self, register: &[u8], row: &Row) -> bool {
        Kind::Unowned.holds(register)
            && row.tag == COPIED
            && self.is_locked(&Row::register(&row.value))
            && !self.config.omits(crate::Mutant::FreeLockedCopy)
    }

    fn across(&mut self) -> &mut Across<C> {
        self.across.as_mut().expect("only a journal with ranges has locks and peers")
    }

    /// Prepares a job for leaving the queue. Other jobs run meanwhile and may change rows, so this
    /// discards what the job has read from this journal.
    fn step_aside<'a>(&mut self, job: &'a mut BatchJob<C>) -> &'a mut Aside {
        job.ready = super::Ready::default();
        let scan = job.scan.take();
        let mode = if job.attempt.is_some() { Mode::Exclusive } else { Mode::Shared };
        let aside = job.aside.get_or_insert_with(|| {
            Box::new(Aside {
                age: if job.has_priority { 0 } else { self.next_age() },
                mode,
                awaited: Claim::default(),
                range: None,
                run: None,
                has_tried_optional: false,
                is_confirmed: false,
            })
        });
        if let Some(scan) = scan {
            aside.range = Some(scan.range);
        }
        aside
    }

    /// The age for a new transaction: the time in the high bits, followed by a counter and the
    /// journal's number, which make ties unlikely.
    fn next_age(&mut self) -> u64 {
        const BITS: u32 = 10;
        let unix_ms = self.conditions.unix_ms;
        let across = self.across();
        across.arrivals += 1;
        let low = |number: u64| number % (1 << BITS);
        unix_ms << (2 * BITS) | low(across.arrivals) << BITS | low(across.site.number.into())
    }

    fn send(&mut self, journal: u32, body: Body, asked: Asked) {
        let request = PeerRequest { body: Some(body) };
        self.start(Io::Send { journal, request }, Pending::Peer(journal, Box::new(asked)));
    }
}
