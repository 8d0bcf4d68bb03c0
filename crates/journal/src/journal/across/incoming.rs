//! The target's side of a move. It copies the range from the source, follows the source's feed
//! until it is close behind, and then takes the range over in a transaction that it coordinates.
//!
//! The target has one request to the source in flight, and stores each response before it sends the
//! next request. So no response can arrive out of order, and a new leader continues from the stored
//! [`Progress`].

mod cancel;
mod waits;

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode, TransactionId};
use prost::Message;

use super::Asked;
use super::continuity::Seen;
use super::records::Subject;
use super::staging::{Step, steps_of_changes, steps_of_pages, steps_of_rows};
use crate::capacity::Totals;
use crate::extent::page_key;
use crate::feed::moves::Move;
use crate::format::peer::{
    Body, CopyRequest, Handover, LockRequest, PeerResponse, Resolved, Summary, Wanted,
};
use crate::format::{decode, encode};
use crate::journal::{BatchJob, Chore, Journal};
use crate::{
    Changes, Conditions, Corrupt, Cursor, Extent, IncomingMove, MoveWait, Mutant, Range, RangeMap,
    Watch,
};
use waits::Pace;

pub(super) use cancel::Cancellation;

/// The pause after a request has failed, or the handover was refused.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The copy is close enough for the handover if it needed at most this many reads of the feed to
/// reach the position that the source last reported.
const CLOSE_POLLS: u32 = 2;
/// While this many copied rows still lack pages, the target fetches pages before it reads the feed.
const MAX_UNFINISHED: usize = 256;

/// The stored state of an incoming move. It is committed together with the rows that it describes.
#[derive(Clone, Message)]
pub(super) struct Progress {
    #[prost(message, required, tag = "1")]
    pub(super) range: Range,
    #[prost(uint32, tag = "2")]
    source: u32,
    /// The first key of the range that has not been copied yet; `None` once all have been.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(super) next_key: Option<Bytes>,
    /// A position in the source's feed. The copied keys have all changes up to it, and possibly
    /// some later ones.
    #[prost(message, optional, tag = "4")]
    pub(super) cursor: Option<Cursor>,
    #[prost(message, repeated, tag = "5")]
    pub(super) unfinished: Vec<Unfinished>,
    #[prost(message, required, tag = "6")]
    pub(super) totals: Totals,
    #[prost(message, optional, tag = "7")]
    seen: Option<Seen>,
    /// The value of [`Conditions::peers_are_current`] when the move began.
    #[prost(bool, tag = "23")]
    pub(super) is_traced: bool,
    #[prost(bool, tag = "19")]
    is_cancelled: bool,
}

/// A copied row whose pages have not all been copied yet.
#[derive(Clone, Message)]
pub(super) struct Unfinished {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    /// The id of the row's extent at the source, and the number of its pages that are copied.
    #[prost(message, required, tag = "2")]
    pub(super) read: Extent,
}

#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) progress: Progress,
    phase: Phase,
    /// The parts of the last response that are not stored yet.
    pub(super) steps: VecDeque<Step>,
    /// The latest position in the source's feed at which the source has read or locked anything for
    /// this move. The target follows the feed up to here.
    read_at: Cursor,
    /// The number of reads of the feed since the source last reported its position.
    polls: u32,
    lock: Option<Lock>,
    retry_at: Duration,
    /// The bytes that were read since the caller last asked. Reads of the feed do not count.
    copied_bytes: u64,
    /// Whether a read of the feed has failed, perhaps because the source has another leader.
    needs_terms: bool,
    pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Asking,
    /// A response has arrived, and the chore that handles it has yet to be queued.
    Due(Task),
    Queued(Task),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    Store,
    GiveUp,
}

/// The lock on the range at the source.
#[derive(Clone, Copy, Debug)]
struct Lock {
    transaction: TransactionId,
    summary: Summary,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::journal) enum Question {
    Rows,
    Pages,
    Position,
    Changes,
    Lock(TransactionId),
    Notices,
}

impl Incoming {
    fn new(progress: Progress) -> Self {
        Self {
            progress,
            phase: Phase::Idle,
            steps: VecDeque::new(),
            read_at: Cursor::default(),
            polls: u32::MAX,
            lock: None,
            retry_at: Duration::ZERO,
            copied_bytes: 0,
            needs_terms: false,
            pace: Pace::default(),
        }
    }

    pub(super) fn describe(&self) -> IncomingMove {
        let Progress { range, source, totals, .. } = &self.progress;
        IncomingMove {
            range: range.clone(),
            source: *source,
            keys: totals.keys,
            bytes: totals.bytes,
            wait: MoveWait::Nothing.into(),
        }
    }

    /// The next request to the source: for changes, pages, rows, or its current position, in that
    /// order of priority. `None` if the copy is close enough for the lock or, under the lock,
    /// exact.
    fn next_read(&self, target: u32, max_rows: u32) -> Option<(Question, Body)> {
        let Progress { range, next_key, cursor, unfinished, seen, .. } = &self.progress;
        let read = |part| {
            let part = Range { limit: (max_rows < u32::MAX).then_some(max_rows), ..part };
            let is_traced = self.progress.is_traced;
            Body::Read(Box::new(CopyRequest { moving: range.clone(), part, target, is_traced }))
        };
        let position = || {
            let nothing = Range { end: Some(range.start.clone()), ..range.clone() };
            (Question::Position, read(nothing))
        };
        if self.needs_terms {
            return Some(position());
        }
        if cursor.is_some_and(|cursor| cursor < self.read_at) && unfinished.len() < MAX_UNFINISHED {
            let watch = Watch {
                from: *cursor,
                keys: Range { end: next_key.clone().or(range.end.clone()), ..range.clone() },
                pages: Some(Bytes::new()),
                is_for_move: true,
                epoch: seen.map(|seen| seen.epoch),
                ..Watch::default()
            };
            return Some((Question::Changes, Body::Follow(Box::new(watch))));
        }
        if let Some(Unfinished { read: extent, .. }) = unfinished.last() {
            let start = page_key(extent.id(), extent.count).slice(1..);
            let end = Some(page_key(extent.id(), u32::MAX).slice(1..));
            return Some((
                Question::Pages,
                read(Range { start, end, of_pages: true, ..Range::default() }),
            ));
        }
        if let Some(start) = next_key.clone() {
            return Some((Question::Rows, read(Range { start, ..range.clone() })));
        }
        if self.lock.is_none() && self.polls > CLOSE_POLLS {
            return Some(position());
        }
        None
    }

    fn note_read(&mut self, at: Cursor) {
        self.read_at = self.read_at.max(at);
        self.polls = 0;
        self.needs_terms = false;
        self.note_seen(at);
    }

    fn note_seen(&mut self, at: Cursor) {
        if let Some(seen) = &mut self.progress.seen {
            seen.cursor = seen.cursor.max(at);
        }
    }
}

impl<C> Journal<C> {
    /// Starts to take `range` over from `source`, and records that in the open batch. Does nothing
    /// if the range is invalid or partly owned already, or another move is in progress.
    pub(super) fn begin_move(&mut self, range: &Range, source: u32) {
        let mut bounds = range.end.iter().chain([&range.start]);
        let is_valid =
            range.contains(&range.start) && bounds.all(|key| key.len() <= RangeMap::MAX_KEY_BYTES);
        let is_traced = self.conditions.peers_are_current;
        let across = self.across();
        let number = across.site.number;
        let owns_some = across.site.ranges.journals_of(range).contains(&number);
        if !is_valid || owns_some || source == number || across.incoming.is_some() {
            return;
        }
        let next_key = Some(range.start.clone());
        let progress =
            Progress { range: range.clone(), source, next_key, is_traced, ..Progress::default() };
        across.incoming = Some(Incoming::new(progress));
        across.cancellation = None;
        // First delete all rows that this journal still stores in the range, from an earlier
        // ownership or a failed move. They would bring back keys that the source has deleted since.
        self.add_leftovers(range.clone());
        self.store_ownership();
        self.store_progress();
    }

    /// The bytes that a move to this journal has copied since the last call, for a rate limit.
    /// `None` if there is no such move.
    pub fn take_copied_bytes(&mut self) -> Option<u64> {
        let incoming = self.across.as_mut()?.incoming.as_mut()?;
        Some(core::mem::take(&mut incoming.copied_bytes))
    }

    pub(super) fn restore_incoming(&mut self, record: Bytes) -> Result<(), Corrupt> {
        self.across().incoming = Some(Incoming::new(decode(record)?));
        Ok(())
    }

    pub(super) fn is_staged(&self, key: &[u8]) -> bool {
        let Some(across) = &self.across else { return false };
        let is_leftover = across.leftovers.ranges.iter().any(|range| range.contains(key));
        !is_leftover
            && across
                .incoming
                .as_ref()
                .is_some_and(|incoming| incoming.progress.range.contains(key))
    }

    pub(super) fn incoming(&mut self) -> &mut Incoming {
        self.across().incoming.as_mut().expect("a move ends only in its own chore")
    }

    pub(super) fn ask_source(&mut self) {
        let now = self.conditions.now;
        let Conditions { may_move, move_rows, .. } = self.conditions;
        let skips_last_changes = self.config.omits(Mutant::SkipLastChanges);
        let across = self.across();
        let has_leftovers = across.is_move_waiting_for_leftovers();
        let Some(incoming) = &mut across.incoming else { return };
        let source = incoming.progress.source;
        incoming.pace.start(now);
        if incoming.progress.is_cancelled {
            return;
        }
        if incoming.phase != Phase::Idle || now < incoming.retry_at || has_leftovers {
            return;
        }
        // After locking the range, read the source's feed up to the position of the lock. The copy
        // is then exact, because the lock prevents any later change.
        let max_rows = if incoming.lock.is_some() { u32::MAX } else { move_rows.max(1) };
        let read = incoming
            .next_read(across.site.number, max_rows)
            .filter(|_| !(skips_last_changes && incoming.lock.is_some()));
        let (question, body) = match (read, incoming.lock) {
            (Some(_), None) if !may_move => return,
            (Some((Question::Rows | Question::Pages, _)), None) if move_rows == 0 => return,
            (Some(read), _) => read,
            (None, None) => self.lock_request(),
            (None, Some(_)) => (Question::Notices, Body::AwaitNotices(())),
        };
        self.incoming().phase = Phase::Asking;
        self.incoming().note_question(question, now);
        self.send(source, body, Asked::Source(question));
    }

    fn lock_request(&mut self) -> (Question, Body) {
        let handover = Some(self.incoming().progress.range.clone());
        // The handover holds no other lock, so it cannot cause a deadlock, and may wait for any
        // transaction at the source (`may_queue`).
        let request = LockRequest {
            transaction: self.across().coordinator.begin(),
            age: self.next_age(),
            may_queue: true,
            is_exclusive: true,
            adds_data: false,
            limit_bytes: u64::MAX,
            wanted: Wanted { handover, ..Wanted::default() },
        };
        (Question::Lock(request.transaction), Body::Lock(Box::new(request)))
    }

    pub(super) fn on_source_response(&mut self, question: Question, response: Option<Bytes>) {
        let now = self.conditions.now;
        self.incoming().note_response(question, response.is_none(), now);
        let next = response.and_then(|response| self.take_response(question, response));
        if let Some(phase) = next {
            self.incoming().phase = phase;
            return;
        }
        if let Question::Lock(transaction) = question {
            self.abort(transaction);
        }
        let incoming = self.incoming();
        incoming.needs_terms |=
            matches!(question, Question::Changes) && incoming.progress.seen.is_some();
        self.retry_later();
    }

    /// Handles a response from the source, and returns the next phase; `None` if the request has
    /// failed, and has to be repeated.
    fn take_response(&mut self, question: Question, response: Bytes) -> Option<Phase> {
        if let Question::Changes = question {
            if response.is_empty() {
                return Some(Phase::Due(Task::GiveUp));
            }
            let changes: Changes = decode(response).ok()?;
            let incoming = self.incoming();
            incoming.polls = incoming.polls.saturating_add(1);
            incoming.note_seen(changes.next);
            incoming.steps = steps_of_changes(changes);
            return Some(Phase::Due(Task::Store));
        }
        let response_bytes = response.len() as u64;
        let PeerResponse { locked, ranges, page, terms, deletes, forgotten_version, .. } =
            decode(response).ok()?;
        // Give up if the source was rolled back behind what the copy has. Its feed would not bring
        // the changes that have replaced the lost ones.
        let is_rolled_back = (locked.is_some() || page.is_some())
            && self.incoming().progress.seen.is_some_and(|seen| !seen.is_within(&terms))
            && !self.config.omits(Mutant::CopyAcrossRollback);
        if self.learn(ranges) || is_rolled_back {
            if let Question::Lock(transaction) = question {
                self.abort(transaction);
            }
            return Some(Phase::Due(Task::GiveUp));
        }
        let across = self.across();
        let incoming = across.incoming.as_mut().expect("a move ends only in its own chore");
        incoming.copied_bytes += response_bytes;
        if let Some(current) = terms.last() {
            incoming.progress.seen.get_or_insert_default().epoch = current.epoch;
        }
        match question {
            Question::Lock(transaction) => {
                let locked = locked?;
                let source = incoming.progress.source;
                let is_open = across.coordinator.on_vote(transaction, source, locked.vote);
                assert!(is_open, "the lock of a move is asked for once");
                incoming.note_read(locked.summary.cursor);
                incoming.lock = Some(Lock { transaction, summary: locked.summary });
                incoming.steps.extend(locked.deletes.into_iter().map(Step::Deleted));
            }
            Question::Notices => incoming.lock.as_mut()?.summary.has_notices = false,
            Question::Position | Question::Changes => incoming.note_read(page?.cursor),
            Question::Rows => {
                let page = page?;
                incoming.note_read(page.cursor);
                incoming.progress.cursor.get_or_insert(page.cursor);
                incoming.steps = deletes.into_iter().map(Step::Deleted).collect();
                if forgotten_version > 0 {
                    incoming.steps.push_back(Step::Forgotten(forgotten_version));
                }
                incoming.steps.extend(steps_of_rows(page));
            }
            Question::Pages => {
                let page = page?;
                incoming.note_read(page.cursor);
                incoming.steps = steps_of_pages(incoming.progress.unfinished.last()?, page);
            }
        }
        Some(Phase::Due(Task::Store))
    }

    /// Pauses the move for [`RETRY_AFTER`], and releases the lock on the range at the source.
    fn retry_later(&mut self) {
        let retry_at = self.conditions.now + RETRY_AFTER;
        let incoming = self.incoming();
        incoming.phase = Phase::Idle;
        incoming.retry_at = retry_at;
        incoming.polls = u32::MAX;
        if let Some(lock) = incoming.lock.take() {
            self.abort(lock.transaction);
        }
    }

    pub(super) fn queue_move(&mut self) {
        if let Some(incoming) = &mut self.across().incoming
            && incoming.progress.is_cancelled
            && incoming.phase == Phase::Idle
        {
            incoming.phase = Phase::Due(Task::GiveUp);
        }
        if let Some(incoming) = &mut self.across().incoming
            && let Phase::Due(task) = incoming.phase
        {
            incoming.phase = Phase::Queued(task);
            self.queue.push_back(BatchJob::of_chore(Chore::Move));
        }
    }

    /// Runs the chore of a move: stores the last response, and takes the range over if the copy is
    /// exact, or else gives the move up if the source cannot continue it. Returns the job if rows
    /// have to be loaded first.
    pub(in crate::journal) fn run_move(&mut self, mut job: BatchJob<C>) -> Option<BatchJob<C>> {
        let incoming = self.incoming();
        if incoming.phase == Phase::Queued(Task::GiveUp) || incoming.progress.is_cancelled {
            self.retry_later();
            let range = self.end_move().range;
            self.add_leftovers(range);
            self.store_ownership();
            return None;
        }
        // Do not store the progress if only the cursor has advanced. That would commit an entry,
        // and two journals that copy from each other would keep advancing each other's feeds.
        let steps = &self.incoming().steps;
        let has_news = !matches!(steps.front(), Some(Step::EndOfChanges(_)));
        let count = steps.len();
        job.keys = self.store_steps();
        if has_news && self.incoming().steps.len() < count {
            self.store_progress();
        }
        if !job.keys.is_empty() {
            self.batch.has_jobs |= self.batch.bytes > 0;
            return Some(job);
        }
        if !self.incoming().steps.is_empty() {
            self.queue.push_back(job);
            return None;
        }
        let may_overtake = self.config.omits(Mutant::NoticesOvertake);
        let skips_last_changes = self.config.omits(Mutant::SkipLastChanges);
        let number = self.across().site.number;
        let incoming = self.incoming();
        incoming.phase = Phase::Idle;
        // Wait with the handover until the source has delivered its notices. The notices of later
        // writes here must not overtake earlier ones about the same keys.
        if let Some(lock) = incoming.lock.filter(|lock| !lock.summary.has_notices || may_overtake)
            && (incoming.next_read(number, u32::MAX).is_none() || skips_last_changes)
        {
            self.take_over(lock);
        }
        None
    }

    fn take_over(&mut self, lock: Lock) {
        let claim = Claim::of_span(Mode::Exclusive, self.incoming().progress.range.span());
        // Do not take the range over while a count of all keys has locked this journal. It has
        // counted this journal without the range, and would count the source after the range has
        // left.
        if self.across().site.locks.conflicts(&claim, None)
            && !self.config.omits(Mutant::MovePastCount)
        {
            return self.retry_later();
        }
        let Progress { range, source, totals, is_traced, .. } = self.end_move();
        // The move's version must exceed all versions at the source, so that the versions of each
        // key keep rising. It must also exceed those of earlier moves, so that it wins when maps
        // merge.
        let after_moves = self.after_all_moves();
        let version = self.next_version().max(lock.summary.next_version).max(after_moves);
        self.state.version = version;
        if !is_traced {
            // The copy has come without the source's earlier deletes.
            self.note_forgotten(lock.summary.last_version);
        }
        if !self.config.omits(Mutant::ForgetTotals) {
            self.add_range(totals);
        }
        let locked_at = is_traced.then_some(lock.summary.cursor);
        let handover = Some(Box::new(Handover { range: range.clone(), totals, locked_at }));
        let resolved = encode(&Resolved { version, changes: Vec::new(), handover });
        self.log_decision(lock.transaction, [(source, resolved)].into(), version);
        let number = self.across().site.number;
        let joined = self.with_own_neighbours(&range);
        let ranges = self.map().with_move(&joined, number, version);
        let marker = self.change_owner(range.clone(), ranges);
        if is_traced {
            self.note_move(Move::arrival(range, version, marker));
        }
        self.across().stats.moves += 1;
    }

    /// Extends a range by the adjacent ranges of this journal, so that the map does not grow with
    /// each move.
    ///
    /// A neighbour under an exclusive range lock is left out, because it may be moving away.
    /// Joining would raise its version, perhaps above that of its move, and merged maps would lose
    /// that move. For the same reason, nothing is joined while the owner of a range is in dispute.
    fn with_own_neighbours(&mut self, range: &Range) -> Range {
        let mut joined = range.clone();
        if self.across().losses.has_disputes() {
            return joined;
        }
        let site = &self.across().site;
        for (own, journal) in site.ranges.ranges() {
            if journal != site.number || site.locks.has_exclusive_span(&own.span()) {
                continue;
            }
            if own.end.as_ref() == Some(&range.start) {
                joined.start = own.start;
            } else if range.end.as_ref() == Some(&own.start) {
                joined.end = own.end;
            }
        }
        joined
    }

    fn end_move(&mut self) -> Progress {
        self.delete_record(Subject::Incoming(()));
        self.across().incoming.take().expect("a move ends once").progress
    }

    fn store_progress(&mut self) {
        let record = encode(&self.incoming().progress);
        self.store_record(Subject::Incoming(()), &record);
    }
}
