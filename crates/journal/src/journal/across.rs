//! Transactions across the journals of one key space. `kvorum-commit` has the rules, and
//! `docs/internals/ranges.md` explains them.
//!
//! The journal that gets a request coordinates it. If an evaluation needs another journal, its job
//! *steps aside* until that has locked the rows and sent them, and is then evaluated again.
//!
//! | module | job |
//! |---|---|
//! | `coordinate` | asks for locks, commits, and sends the resolutions |
//! | `participate` | answers other journals, and asks them about old intents |
//! | `waiting` | keeps the jobs that have met a lock |
//! | `records` | stores intents, decisions and the state of moves |
//! | `ownership` | keeps the map, and turns away what belongs to others |
//! | `incoming` | takes a range over from another journal |
//! | `staging` | stores the rows and pages of that range |
//! | `holds` | puts a handover off while pages are being copied |
//! | `leftovers` | deletes the rows that it does not own |

mod coordinate;
mod holds;
mod incoming;
mod leftovers;
mod ownership;
mod participate;
mod records;
mod staging;
mod waiting;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Coordinator, Mode, Participant, TransactionId, Waiter};

use super::{BatchJob, Journal, Pending};
use crate::format::peer::{Body, PeerResponse, Wanted};
use crate::format::{Kind, decode};
use crate::range::report::{Calls, Sampler};
use crate::transaction::foreign::{Access, Foreign, Site};
use crate::{Io, PeerRequest, Portion, Range, RangeMap, Ticket};
use coordinate::Unsent;
use holds::Holds;
use incoming::{Incoming, Question};
use leftovers::Leftovers;
use records::Records;

pub(super) use participate::prepare_lock;
pub(super) use records::Recovery;
pub(crate) use records::stray_ranges;

/// What a journal has done with other journals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommitStats {
    /// The transactions across journals that it has finished, also those that only read.
    pub committed: u64,
    /// How often a request has waited for a lock in it.
    pub waits: u64,
    /// How often a transaction that it coordinates has given up its locks, and started again.
    pub restarts: u64,
    /// The ranges that it has taken over.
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
    /// When this leader took them, or found them.
    pub since: Duration,
}

/// The state of a journal that shares its key space.
#[derive(Debug)]
pub(super) struct Across<C> {
    pub(super) site: Site,
    coordinator: Coordinator,
    records: Records,
    /// The jobs that wait for a lock here, and those that wait for other journals.
    waiting: BTreeMap<Waiter, BatchJob<C>>,
    asking: BTreeMap<TransactionId, BatchJob<C>>,
    /// The decisions that no other journal may hear of yet, oldest first.
    unsent: VecDeque<Unsent>,
    /// The transactions whose locks and records can go, and when that is due.
    finished: Vec<TransactionId>,
    settle_at: Duration,
    /// The journals that are being asked about their transactions.
    inquiring: BTreeSet<u32>,
    inquire_at: Duration,
    /// What a job has read in other journals before its first run.
    nothing: Arc<Foreign>,
    /// Orders the ages within a millisecond.
    arrivals: u64,
    stats: CommitStats,
    sampler: Sampler,
    /// What others know of the ranges, until it can be merged into the map.
    hints: Option<Arc<RangeMap>>,
    incoming: Option<Incoming>,
    leftovers: Leftovers,
    holds: Holds,
    /// The targets of outgoing moves, and when each has last read.
    targets: BTreeMap<u32, Duration>,
}

/// What a job keeps once it has stepped aside.
#[derive(Debug)]
pub(super) struct Aside {
    /// It stays the same over all runs, so the job becomes the oldest in the end.
    age: u64,
    mode: Mode,
    /// All that it has waited for in this journal.
    awaited: Claim,
    /// The range of its request, which has to be read again.
    pub(super) range: Option<Range>,
    run: Option<Run>,
    /// Whether it has only read, and its locks have all stood until then.
    pub(super) is_confirmed: bool,
}

/// One attempt to get a job's locks. It ends with this journal's term at the latest.
#[derive(Debug)]
pub(super) struct Run {
    id: TransactionId,
    foreign: Arc<Foreign>,
    /// The last map that `foreign` was known to fit.
    ranges: Arc<RangeMap>,
    /// How often it has asked for rows, and for pages.
    key_rounds: u32,
    page_rounds: u32,
    unanswered: usize,
}

/// A request to another journal.
#[derive(Debug)]
pub(super) enum Asked {
    Lock(TransactionId, Box<Wanted>, Option<Portion>),
    Notices(TransactionId),
    /// The release of a transaction that has only read, whose reply depends on the response.
    Confirmation(TransactionId),
    Release,
    Resolution(TransactionId),
    Inquiry,
    /// To the source of the incoming move.
    Source(Question),
}

impl<C> Across<C> {
    /// The number of jobs that have stepped aside.
    pub(super) fn jobs(&self) -> usize {
        self.waiting.len() + self.asking.len()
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
    }
}

impl<C> BatchJob<C> {
    pub(super) fn run(&self) -> Option<&Run> {
        self.aside.as_ref()?.run.as_ref()
    }

    /// The transaction whose locks are its own.
    pub(super) fn transaction(&self) -> Option<TransactionId> {
        match &self.peer {
            Some(body) => body.transaction(),
            None => Some(self.run()?.id),
        }
    }
}

impl<C> Journal<C> {
    /// Makes it one of several journals that share the keys. Any of them takes any transaction,
    /// and uses [`Io::Send`] if that needs others.
    ///
    /// All must begin with the same map. Once ranges have [moved](PeerRequest::pull), it may also
    /// be [merged](RangeMap::merged) with any of their reports.
    ///
    /// # Panics
    /// Its recovery has ended.
    pub fn share_keys(&mut self, number: u32, ranges: Arc<RangeMap>) {
        assert!(self.stage == super::Stage::Recovering, "recovery has to find the locks");
        let mutant = self.config.mutant();
        self.across = Some(Box::new(Across {
            site: Site { number, ranges, locks: Participant::default(), mutant },
            coordinator: Coordinator::default(),
            records: Records::default(),
            waiting: BTreeMap::new(),
            asking: BTreeMap::new(),
            unsent: VecDeque::new(),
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
            leftovers: Leftovers::default(),
            holds: Holds::default(),
            targets: BTreeMap::new(),
        }));
    }

    /// Takes the [response](crate::Reply::into_response) to an [`Io::Send`], or `None` if that has
    /// failed. Returns the request that fails for that reason, and has had no effect.
    pub fn complete_send(&mut self, ticket: Ticket, response: Option<Bytes>) -> Option<C> {
        let Some(Pending::Peer(journal, asked)) = self.pending.remove(&ticket) else { return None };
        if let Asked::Source(question) = *asked {
            self.on_source_response(question, response);
            return None;
        }
        let response: Option<PeerResponse> = response.and_then(|bytes| decode(bytes).ok());
        match (*asked, response) {
            (Asked::Lock(id, wanted, portion), Some(response)) => {
                self.on_lock_response(id, journal, *wanted, portion, response);
            }
            (Asked::Notices(id), Some(_)) => self.on_notices_delivered(id, journal),
            (Asked::Lock(id, ..) | Asked::Notices(id), None) => return self.give_up(id)?.call,
            (Asked::Confirmation(id), response) => {
                self.on_confirmation(id, response.is_some_and(|response| response.has_stood));
            }
            (Asked::Resolution(id), response) => self.on_resolved(id, journal, response.is_some()),
            (Asked::Inquiry, response) => self.on_inquired(journal, response.unwrap_or_default()),
            (Asked::Release | Asked::Source(_), _) => {}
        }
        None
    }

    /// Returns the counts since the last call.
    pub fn take_commit_stats(&mut self) -> CommitStats {
        self.across.as_mut().map(|across| core::mem::take(&mut across.stats)).unwrap_or_default()
    }

    /// The transactions that have locks here.
    pub fn intents(&self) -> impl Iterator<Item = Intent> {
        let intents = self.across.iter().flat_map(|across| across.site.locks.intents());
        intents.map(|(id, since)| Intent { coordinator: id.coordinator(), since })
    }

    /// Does the work that no job asks for.
    pub(super) fn advance_across(&mut self) {
        if self.across.is_none() {
            return;
        }
        self.adopt_hints();
        // A job may be busy at the front of the queue, and must not be overtaken.
        let ready = self.take_ready();
        self.queue.extend(ready);
        self.send_resolutions();
        self.inquire();
        self.start_settling();
        self.queue_move();
    }

    /// Starts the reads that follow on the jobs of this turn.
    pub(super) fn continue_moves(&mut self) {
        if self.across.is_some() {
            self.start_deleting_leftovers();
            self.ask_source();
        }
    }

    pub(super) fn begin_sample(&self) -> Calls {
        let sampler = self.across.as_ref().map(|across| &across.sampler);
        sampler.map(|sampler| sampler.begin(self.conditions.now)).unwrap_or_default()
    }

    pub(super) fn end_sample(&mut self, calls: Calls) {
        if let Some(across) = &mut self.across {
            across.sampler.add(calls, self.conditions.now);
        }
    }

    /// Removes the matching jobs that have stepped aside, and ends the runs of those in a queue.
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
        asides.extend(queued.filter(|job| matches(job)).map(|job| job.aside.take()));
        for run in asides.into_iter().filter_map(|aside| aside?.run) {
            self.abort(run.id);
        }
    }

    pub(super) fn access<'a>(&'a self, job: &'a BatchJob<C>) -> Option<Access<'a>> {
        let across = self.across.as_ref()?;
        let foreign = job.run().map_or(&across.nothing, |run| &run.foreign);
        Some(Access { site: &across.site, own: job.transaction(), foreign })
    }

    /// Whether the row in a register has to stay, even if it has expired or is due for eviction.
    pub(super) fn is_locked(&self, register: &[u8]) -> bool {
        self.across.as_ref().is_some_and(|across| {
            Kind::Row.holds(register)
                && across.site.locks.is_locked(&register[1..], Mode::Exclusive, None)
                && !self.config.omits(crate::Mutant::ExpireLocked)
        })
    }

    fn across(&mut self) -> &mut Across<C> {
        self.across.as_mut().expect("only a journal with ranges has locks and peers")
    }

    /// Prepares a job for leaving the queue. Other jobs run meanwhile, so what it has read of this
    /// journal is void.
    fn step_aside<'a>(&mut self, job: &'a mut BatchJob<C>) -> &'a mut Aside {
        job.ready = super::Ready::default();
        let scan = job.scan.take();
        let mode = if job.attempt.is_some() { Mode::Exclusive } else { Mode::Shared };
        let aside = job.aside.get_or_insert_with(|| {
            let age = self.next_age();
            let awaited = Claim::default();
            Box::new(Aside { age, mode, awaited, range: None, run: None, is_confirmed: false })
        });
        if let Some(scan) = scan {
            aside.range = Some(scan.range);
        }
        aside
    }

    /// The time, and then bits that make equal ages unlikely.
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
