//! [`Scheduler`]: the slots and the rate of each kind of work.

use alloc::vec::Vec;
use core::time::Duration;

use crate::controller::{Controller, INTERVAL};
use crate::{MAX_SLOTS, MIN_SLOTS, SLOT_BYTES};

/// An urgent kind of work gets this multiple of the slots.
const URGENT_FACTOR: u32 = 4;
/// A step that takes longer shows that a link or a disk has too much in flight.
const SLOW_STEP: Duration = Duration::from_secs(1);

/// Admits the steps of background work on one thread. `W` names the kinds of work, of which there
/// should be few. The [crate's documentation](crate) has an example.
///
/// Every `now` is a monotonic time since an epoch of the caller's choice.
#[derive(Clone, Debug)]
pub struct Scheduler<W> {
    controller: Controller,
    accounts: Vec<(W, Account)>,
}

/// A step in flight.
#[derive(Debug)]
#[must_use = "a step keeps its slots until it is passed to `Scheduler::finish`"]
pub struct Step<W> {
    work: W,
    slots: u32,
    started_at: Duration,
}

impl<W: Copy> Step<W> {
    /// The kind of work.
    pub fn work(&self) -> W {
        self.work
    }

    /// The slots that it holds.
    pub fn slots(&self) -> u32 {
        self.slots
    }
}

/// Why no step may start now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// This kind of work has all its slots in flight. Ask again when one of its steps finishes.
    Full,
    /// Its rate allows no step before this time.
    Until(Duration),
}

/// The state of one kind of work.
#[derive(Clone, Debug)]
struct Account {
    in_flight: u32,
    is_urgent: bool,
    /// The most slots with which its steps are known to be quick.
    ceiling: u32,
    bytes_per_second: Option<u64>,
    /// When the bytes so far are within the rate; `None` before the first.
    paid_at: Option<Duration>,
}

impl Account {
    const NEW: Self = Self {
        in_flight: 0,
        is_urgent: false,
        ceiling: MAX_SLOTS,
        bytes_per_second: None,
        paid_at: None,
    };

    fn factor(&self) -> u32 {
        if self.is_urgent { URGENT_FACTOR } else { 1 }
    }

    /// The number of the controller's slots that its steps need.
    fn used(&self) -> u32 {
        self.in_flight.div_ceil(self.factor())
    }

    fn charge(&mut self, since: Duration, bytes: u64) {
        let Some(rate) = self.bytes_per_second else { return };
        // A caller that wakes up a little late loses no time, but a long pause earns no credit.
        let is_recent = |paid_at: &Duration| since <= paid_at.saturating_add(2 * INTERVAL);
        let from = self.paid_at.filter(is_recent).unwrap_or(since);
        let cost = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate.max(1));
        self.paid_at = Some(from.saturating_add(cost));
    }
}

impl<W: Copy + Eq> Default for Scheduler<W> {
    fn default() -> Self {
        Self::new()
    }
}

impl<W: Copy + Eq> Scheduler<W> {
    /// A scheduler for a server that is idle.
    #[must_use]
    pub fn new() -> Self {
        Self { controller: Controller::new(), accounts: Vec::new() }
    }

    /// Records how long a request has taken. It suffices to time one request after the other. Leave
    /// out those that wait on purpose, such as long polls.
    pub fn record_request(&mut self, now: Duration, took: Duration) {
        self.advance(now);
        self.controller.record_request(took);
    }

    /// Records that a request was rejected for lack of capacity, or that the requests of a machine
    /// which serves this one's background work are late.
    pub fn record_overload(&mut self, now: Duration) {
        self.advance(now);
        self.controller.record_overload();
    }

    /// Limits a kind of work to so many bytes per second. A new rate applies at once.
    pub fn set_rate(&mut self, work: W, bytes_per_second: Option<u64>) {
        let account = self.account(work);
        if account.bytes_per_second != bytes_per_second {
            account.bytes_per_second = bytes_per_second;
            account.paid_at = None;
        }
    }

    /// Gives a kind of work more slots, for example while a replica is missing.
    pub fn set_urgent(&mut self, work: W, is_urgent: bool) {
        self.account(work).is_urgent = is_urgent;
    }

    /// The most slots that a new step of this kind should take, which is at least one.
    ///
    /// # Errors
    /// What the step has to wait for.
    pub fn room(&mut self, now: Duration, work: W) -> Result<u32, Wait> {
        let slots = self.slots(now, work);
        let account = self.account(work);
        match account.paid_at {
            // No timer could wait for less than a millisecond.
            Some(paid_at) if paid_at.saturating_sub(now).as_millis() > 0 => {
                Err(Wait::Until(paid_at))
            }
            _ if account.in_flight >= slots => Err(Wait::Full),
            _ => Ok(slots),
        }
    }

    /// The slots that a kind of work may have in flight, which is at least one.
    pub fn slots(&mut self, now: Duration, work: W) -> u32 {
        self.advance(now);
        let slots = self.controller.slots();
        let account = self.account(work);
        // Steps are charged when they finish, so those in flight may carry only a part of a
        // second's bytes.
        let by_rate =
            account.bytes_per_second.map_or(u64::MAX, |rate| rate / 4 / u64::from(SLOT_BYTES));
        let by_rate = u32::try_from(by_rate).unwrap_or(u32::MAX).max(1);
        (slots * account.factor()).min(account.ceiling).min(by_rate)
    }

    /// Starts a step, normally after [`room`](Self::room) has allowed it.
    pub fn start(&mut self, now: Duration, work: W, slots: u32) -> Step<W> {
        self.advance(now);
        let account = self.account(work);
        account.in_flight += slots;
        let used = account.used();
        self.controller.record_use(used);
        Step { work, slots, started_at: now }
    }

    /// Ends a step that has succeeded or failed. Its `bytes` count against the rate.
    ///
    /// # Panics
    /// If the step is from another scheduler.
    #[expect(clippy::needless_pass_by_value, reason = "a step must end only once")]
    pub fn finish(&mut self, now: Duration, step: Step<W>, bytes: u64) {
        self.advance(now);
        self.controller.record_finished_step();
        let account = self.account(step.work);
        let ceiling = if now.saturating_sub(step.started_at) > SLOW_STEP {
            account.ceiling.min(account.in_flight / 2)
        } else {
            account.ceiling + step.slots.div_ceil(2)
        };
        account.ceiling = ceiling.clamp(MIN_SLOTS, MAX_SLOTS);
        account.in_flight =
            account.in_flight.checked_sub(step.slots).expect("this scheduler has started the step");
        account.charge(step.started_at, bytes);
    }

    /// Counts bytes against the rate of a kind of work, apart from its steps.
    pub fn charge(&mut self, now: Duration, work: W, bytes: u64) {
        self.account(work).charge(now, bytes);
    }

    /// Whether requests were late in the last 100 ms that have been judged.
    pub fn are_requests_late(&mut self, now: Duration) -> bool {
        self.advance(now);
        self.controller.was_late()
    }

    fn advance(&mut self, now: Duration) {
        if self.controller.is_due(now) {
            let in_flight = self.accounts.iter().map(|(_, account)| account.used()).max();
            self.controller.decide(now, in_flight.unwrap_or(0));
        }
    }

    fn account(&mut self, work: W) -> &mut Account {
        let known = self.accounts.iter().position(|(known, _)| *known == work);
        let index = known.unwrap_or_else(|| {
            self.accounts.push((work, Account::NEW));
            self.accounts.len() - 1
        });
        &mut self.accounts[index].1
    }
}
