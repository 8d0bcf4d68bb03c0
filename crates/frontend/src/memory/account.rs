//! One connection's use of the allowance. Its commands wait in one place, before each request or
//! worker task; what they then get is counted without waiting. All of this runs in the connection's
//! task, so the lock is hardly ever contended.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use super::{Allowance, FLOORS, Limits, TooLarge, lock};

/// The pool is charged in multiples of this, so that small commands touch no shared counter.
const CHARGE_BYTES: usize = 4 << 10;
/// What a running request may always take beyond its permit.
const SLACK_BYTES: usize = 1 << 10;
const MAX_VALUE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct Account(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    allowance: Arc<Allowance>,
    connection: u64,
    floor: usize,
    buffers: usize,
    /// The total of the reservations.
    held: usize,
    /// The number of permits, and their total.
    permits: usize,
    in_flight: usize,
    /// What the pool has been charged.
    charged: usize,
    /// What it uses beyond that with the overdraft.
    overdrawn: usize,
    /// What the last request has needed, and a maximum of the recent ones.
    last_value: usize,
    recent_value: usize,
    overdraft: Overdraft,
    /// The requests that wait for a permit, by their tickets.
    waiting: BTreeMap<u64, Waker>,
    tickets: u64,
    /// What the first of them needs.
    awaited: usize,
    /// The job that the next reply comes from, if the connection can take that reply.
    next_job: Option<u64>,
    has_one_job: bool,
    is_ending: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Overdraft {
    #[default]
    Unwanted,
    Awaited,
    /// `base` is what the connection had before, and `is_used` whether a job has ended since.
    Held {
        base: usize,
        is_used: bool,
    },
}

/// What a connection may buffer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Grant {
    /// For each purpose, however full the pool is.
    pub floor: usize,
    /// In all, from the pool.
    pub room: usize,
    /// In all, with the overdraft.
    pub limit: usize,
    pub has_overdraft: bool,
}

/// The memory of a permit.
#[derive(Clone, Copy)]
pub enum Cost {
    Known(usize),
    /// This much, or all that a command may still have.
    UpTo(usize),
    /// This much, and a response like the recent ones. A larger one needs another attempt.
    Request(usize),
}

/// Why there is no permit.
#[derive(Debug, PartialEq)]
pub enum Shortage {
    /// Only the job of the next reply may wait, since all others wait for that one.
    NotNext,
    TooLarge(TooLarge),
    /// It has waited too long, the client has gone, or the node is stopping.
    GivenUp,
}

/// Memory for a request or a worker task that is under way, until this is dropped.
pub struct Permit {
    account: Account,
    pub bytes: usize,
    /// By how much a response may exceed that.
    pub slack: usize,
}

/// Memory that a running command holds, until this is dropped.
pub struct Reservation {
    account: Account,
    bytes: usize,
}

/// A place in the order of a connection's requests.
pub struct Ticket<'a> {
    account: &'a Account,
    number: u64,
}

impl Account {
    pub fn open(allowance: &Arc<Allowance>, connection: u64) -> Self {
        allowance.accounts.fetch_add(1, Ordering::Relaxed);
        let mut state = State::default();
        state.allowance = Arc::clone(allowance);
        state.connection = connection;
        state.recent_value = MAX_VALUE_BYTES;
        Self(Arc::new(Mutex::new(state)))
    }

    pub fn connection(&self) -> u64 {
        lock(&self.0).connection
    }

    pub fn limits(&self) -> Limits {
        lock(&self.0).allowance.current_limits()
    }

    /// Begins a poll of the connection.
    pub fn grant(&self) -> Grant {
        let state = &mut *lock(&self.0);
        if state.overdraft == Overdraft::Awaited && state.allowance.is_first(state.connection) {
            state.overdraft = Overdraft::Held { base: state.total(), is_used: false };
        }
        state.floor = state.allowance.floor();
        let limit = state.allowance.current_limits().buffers;
        let room = state.pool_left().saturating_sub(state.held + state.in_flight).min(limit);
        let has_overdraft = matches!(state.overdraft, Overdraft::Held { .. });
        Grant { floor: state.floor, room, limit, has_overdraft }
    }

    /// Begins a poll of the connection's jobs.
    pub fn prepare(&self, buffers: usize, jobs: usize, next_job: Option<u64>) {
        let state = &mut *lock(&self.0);
        state.buffers = buffers;
        state.has_one_job = jobs == 1;
        state.next_job = next_job;
        if !state.waiting.is_empty() && state.may_unblock() {
            state.wake_first();
        }
    }

    /// Counts the replies of a job among the buffers.
    pub fn on_replies(&self, bytes: usize) {
        let state = &mut *lock(&self.0);
        state.buffers += bytes;
        if let Overdraft::Held { is_used, .. } = &mut state.overdraft {
            *is_used = true;
        }
        state.charge();
    }

    /// Ends a poll of the connection: asks for the overdraft, or passes it on.
    pub fn settle(&self, buffers: usize, must_buffer_more: bool, waker: &Waker) {
        let state = &mut *lock(&self.0);
        state.buffers = buffers;
        let is_wanted = must_buffer_more || state.permits == 0 && !state.waiting.is_empty();
        let is_over = match state.overdraft {
            Overdraft::Unwanted => false,
            Overdraft::Awaited => !is_wanted,
            Overdraft::Held { is_used, .. } => (is_used || !is_wanted) && state.can_repay(),
        };
        if is_over {
            state.overdraft = Overdraft::Unwanted;
            state.allowance.leave(state.connection);
        }
        if is_wanted && state.overdraft == Overdraft::Unwanted {
            state.overdraft = Overdraft::Awaited;
            state.allowance.join(state.connection, waker);
        }
        state.charge();
    }

    /// Charges all that the connection holds to the pool, so that it can pass the overdraft on.
    /// This is for a command that will wait indefinitely, and whose size has another bound.
    pub fn release_overdraft(&self) {
        if let Overdraft::Held { base, is_used } = &mut lock(&self.0).overdraft {
            *base = usize::MAX;
            *is_used = true;
        }
    }

    pub fn awaits_overdraft(&self) -> bool {
        lock(&self.0).overdraft == Overdraft::Awaited
    }

    /// Whether any connection waits for the overdraft.
    pub fn is_contended(&self) -> bool {
        lock(&lock(&self.0).allowance.queue).len() > 1
    }

    /// Makes requests fail instead of waiting for other connections.
    pub fn end(&self) {
        lock(&self.0).is_ending = true;
    }

    /// Undoes [`Self::end`], for commands that run although their client has gone.
    pub fn resume(&self) {
        lock(&self.0).is_ending = false;
    }

    /// Whether a job may wait for memory. `None` is one that runs alone.
    pub fn is_next(&self, job: Option<u64>) -> bool {
        job.is_none() || job == lock(&self.0).next_job
    }

    pub fn ticket(&self) -> Ticket<'_> {
        let mut state = lock(&self.0);
        state.tickets += 1;
        Ticket { account: self, number: state.tickets }
    }

    /// Counts memory that is already in use.
    pub fn hold(&self, bytes: usize) -> Reservation {
        let mut reservation = Reservation { account: self.clone(), bytes: 0 };
        reservation.add(bytes);
        reservation
    }

    /// Whether this much can be held without waiting.
    pub fn can_spare(&self, bytes: usize) -> bool {
        bytes <= SLACK_BYTES || lock(&self.0).can_spare(bytes)
    }

    /// Notes what a request has needed, as an estimate for the next ones.
    pub fn expect(&self, bytes: usize) {
        let mut state = lock(&self.0);
        state.last_value = bytes;
        state.recent_value = bytes.max(state.recent_value / 4 * 3);
    }

    /// Counts a value that has been read, unless it exceeds its permit and does not fit.
    pub fn receive(&self, bytes: usize, permit_bytes: usize) -> Option<Reservation> {
        self.expect(bytes);
        if !self.can_spare(bytes.saturating_sub(permit_bytes)) {
            return None;
        }
        Some(self.hold(bytes))
    }
}

impl State {
    fn total(&self) -> usize {
        self.buffers + self.held + self.in_flight
    }

    fn pool_left(&self) -> usize {
        self.allowance.left_for(self.charged)
    }

    fn is_small(&self, more: usize) -> bool {
        self.total() + more <= FLOORS * self.floor
    }

    fn can_repay(&self) -> bool {
        let Overdraft::Held { base, .. } = self.overdraft else { return true };
        self.fits(0) || self.permits == 0 && self.total() <= base
    }

    /// Whether the connection holds the overdraft, and is not about to pass it on.
    fn may_overdraw(&self) -> bool {
        matches!(self.overdraft, Overdraft::Held { is_used, .. } if !(is_used && self.can_repay()))
    }

    /// Whether the connection may overdraw, and the client port leaves room for this much more.
    fn may_overdraw_by(&self, bytes: usize) -> bool {
        let messages = self.allowance.messages.load(Ordering::Relaxed);
        self.may_overdraw()
            && self.allowance.current_limits().fit_together(self.total() + bytes, messages)
    }

    /// Whether there is memory that only adds concurrency. That leaves a quarter to other needs.
    fn can_spare(&self, bytes: usize) -> bool {
        let Limits { pool, command, .. } = self.allowance.current_limits();
        self.is_small(bytes)
            || self.held + self.in_flight + bytes <= command / 4 * 3
                && (self.total() + bytes + pool / 4 <= self.pool_left()
                    || self.has_one_job && self.may_overdraw_by(bytes))
    }

    /// Whether a request that waits for other connections can now start or fail.
    fn may_unblock(&self) -> bool {
        self.permits == 0
            && (self.is_ending || self.may_overdraw_by(self.awaited) || self.fits(self.awaited))
    }

    fn fits(&self, bytes: usize) -> bool {
        self.is_small(bytes) || self.total() + bytes <= self.pool_left()
    }

    /// Decides whether a request starts, and with how much memory.
    fn admit(&mut self, cost: Cost, job: Option<u64>) -> Poll<Result<usize, Shortage>> {
        let limits = self.allowance.current_limits();
        let (bytes, wanted) = match cost {
            Cost::Known(bytes) => (bytes, bytes),
            Cost::UpTo(bytes) => {
                (bytes.min(limits.command.saturating_sub(self.held)), bytes.min(limits.command))
            }
            Cost::Request(bytes) => (bytes + self.last_value, bytes + self.recent_value),
        };
        if self.permits > 0 {
            return if self.can_spare(wanted) { Poll::Ready(Ok(wanted)) } else { Poll::Pending };
        }
        if self.held > limits.command {
            return Poll::Ready(Err(Shortage::TooLarge(limits.too_large("read less at a time"))));
        }
        Poll::Ready(if self.fits(bytes) {
            Ok(bytes)
        } else if job.is_some() && job != self.next_job {
            Err(Shortage::NotNext)
        } else if self.may_overdraw_by(bytes) {
            Ok(bytes)
        } else if self.is_ending {
            Err(Shortage::GivenUp)
        } else {
            self.awaited = bytes;
            return Poll::Pending;
        })
    }

    fn stop_waiting(&mut self, ticket: u64) {
        if self.waiting.remove(&ticket).is_some() {
            if self.waiting.is_empty() {
                // An emptied map keeps its last node.
                self.waiting.clear();
            }
            self.wake_first();
        }
    }

    fn wake_first(&self) {
        if let Some(first) = self.waiting.values().next() {
            first.wake_by_ref();
        }
    }

    fn charge(&mut self) {
        let bytes = match self.overdraft {
            Overdraft::Held { base, .. } => self.total().min(base),
            _ => self.total(),
        };
        let charged = bytes - bytes % CHARGE_BYTES;
        if charged != self.charged {
            self.allowance.used.fetch_add(charged.wrapping_sub(self.charged), Ordering::Relaxed);
            self.charged = charged;
        }
        let overdrawn = self.total() - bytes;
        if overdrawn != self.overdrawn {
            let change = overdrawn.wrapping_sub(self.overdrawn);
            self.allowance.overdrawn.fetch_add(change, Ordering::Relaxed);
            self.overdrawn = overdrawn;
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.allowance.used.fetch_sub(self.charged, Ordering::Relaxed);
        self.allowance.overdrawn.fetch_sub(self.overdrawn, Ordering::Relaxed);
        self.allowance.accounts.fetch_sub(1, Ordering::Relaxed);
        if self.overdraft != Overdraft::Unwanted {
            self.allowance.leave(self.connection);
        }
    }
}

impl Ticket<'_> {
    /// Waits for memory. The caller must have no other permit, and keep polling.
    pub fn acquire(
        &self,
        cost: Cost,
        job: Option<u64>,
    ) -> impl Future<Output = Result<Permit, Shortage>> + Unpin {
        poll_fn(move |cx| {
            let state = &mut *lock(&self.account.0);
            let is_first = state.waiting.keys().next().is_none_or(|first| *first >= self.number);
            let admitted = if is_first { state.admit(cost, job) } else { Poll::Pending };
            let Poll::Ready(result) = admitted else {
                state.waiting.insert(self.number, cx.waker().clone());
                return Poll::Pending;
            };
            state.stop_waiting(self.number);
            let bytes = result?;
            let slack = if state.permits == 0 { state.floor } else { SLACK_BYTES };
            state.permits += 1;
            state.in_flight += bytes;
            state.charge();
            Poll::Ready(Ok(Permit { account: self.account.clone(), bytes, slack }))
        })
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        lock(&self.account.0).stop_waiting(self.number);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let state = &mut *lock(&self.account.0);
        state.permits -= 1;
        state.in_flight -= self.bytes;
        state.charge();
        state.wake_first();
    }
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts more memory. Beyond the limit of a command, no further request starts.
    pub fn add(&mut self, bytes: usize) {
        let state = &mut *lock(&self.account.0);
        self.bytes += bytes;
        state.held += bytes;
        state.charge();
    }

    /// Counts more memory, unless that exceeds the limit of a command.
    pub fn grow(&mut self, bytes: usize, remedy: &'static str) -> Result<(), TooLarge> {
        let limits = self.account.limits();
        if lock(&self.account.0).held + bytes > limits.command {
            return Err(limits.too_large(remedy));
        }
        self.add(bytes);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let state = &mut *lock(&self.account.0);
        state.held -= self.bytes;
        state.charge();
    }
}
