//! The size of repair's steps, and the pauses between them.

use core::convert::Infallible;
use core::time::Duration;

use kvorum_record::StoredKey;

use super::{Env, Outcome, RETRY_DELAY, Repair, Task};
use crate::shard::context::Context;
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::Layer;

/// Page size under request load. A page is stored in one go, which delays requests. Full pages are
/// used again after `IDLE_AFTER` without requests.
const SMALL_PAGE_BYTES: u32 = 4 << 10;
/// That delay depends on the number of records, so a page of large ones still has this many.
const SMALL_PAGE_ROWS: u64 = 32;
/// Page size under request load when an explicit rate is set.
const PACED_PAGE_BYTES: u32 = 16 << 10;
const IDLE_AFTER: Duration = Duration::from_millis(200);
/// Under heavy load, the pause after a step is this multiple of the step's duration, unless the
/// step read and fetched almost nothing. For a stream with windows, only the time counts in which
/// requests were late.
const BACKOFF_FACTOR: u32 = 2;
/// The multiple for rebalancing, which runs on several nodes concurrently and is not urgent,
/// because no replica is missing.
const REBALANCE_BACKOFF_FACTOR: u32 = 5;
const NEGLIGIBLE_BYTES: u64 = 1 << 10;
/// A window that takes longer holds up other repair, so the next is smaller, down to this part.
const LONG_STEP: Duration = Duration::from_secs(1);
const MIN_WINDOW_DIVISOR: u32 = 16;

/// The layer of the steps of repair.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The bytes that one step fetches, unless the shard is calm enough for full pages.
    small_page: Option<u32>,
    /// The mean size of the records that were fetched last.
    pub(super) row_bytes: u64,
    /// The size of a stream's next window, or 0 for a single page, and that of its pages.
    pub(super) window_bytes: u32,
    pub(super) window_page_bytes: u32,
    /// The last key whose changes were replayed.
    pub(super) replayed: Option<StoredKey>,
}

impl Layer for Pace {
    type Child = Infallible;
    type Event = Outcome;
}

impl Pace {
    pub(super) fn page_bytes(&self) -> u32 {
        self.small_page.unwrap_or(PAGE_BYTES)
    }

    /// Adapts a stream's next window to its last step, during which requests were late for `delay`.
    fn fit_window(&mut self, cx: &Context, rate: u64, took: Duration, delay: Duration) {
        let largest = cx.config().window_bytes;
        let by_rate = u32::try_from(rate / 2).unwrap_or(u32::MAX);
        let by_time = if took > LONG_STEP {
            self.window_bytes / 2
        } else {
            self.window_bytes.saturating_mul(2)
        };
        self.window_bytes = by_time.clamp(largest / MIN_WINDOW_DIVISOR, largest).min(by_rate);
        let page_bytes = PAGE_BYTES.min(self.window_bytes / 2);
        if delay > took / 4 {
            self.window_page_bytes = page_bytes.min(PACED_PAGE_BYTES);
        } else {
            self.window_page_bytes = page_bytes.min(PACED_PAGE_BYTES + self.window_page_bytes);
        }
    }
}

impl Repair {
    /// The pause after a step. An explicit rate is followed exactly. Otherwise, request load makes
    /// pauses longer and steps smaller.
    pub(super) fn pause(
        &mut self,
        env: &mut Env<'_>,
        bytes: Option<u64>,
        peer_delay: Duration,
    ) -> Duration {
        let now = env.cx.now().elapsed;
        let requests = env.cx.served() - self.served;
        self.served = env.cx.served();
        if requests > 0 {
            self.last_served = Some(now);
        }
        let is_calm = self.last_served.is_none_or(|at| now >= at.saturating_add(IDLE_AFTER));
        let Some(bytes) = bytes else { return RETRY_DELAY };
        let limits = env.cx.limits();
        let fills = self.current.is_some_and(|step| step.of == Task::Streaming);
        let asked = limits.transfer_rate.filter(|_| fills).or(limits.repair_rate);
        let rate = asked.unwrap_or(limits.pull_bytes_per_second).max(1);
        let pause = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
        let by_rows = (SMALL_PAGE_ROWS * env.state.row_bytes).min(PAGE_BYTES.into()) as u32;
        let small_page =
            if asked.is_some() { PACED_PAGE_BYTES } else { SMALL_PAGE_BYTES.max(by_rows) };
        env.state.small_page = if is_calm { None } else { Some(small_page) };
        if let Some(step) = self.current.filter(|_| fills && env.cx.uses_windows()) {
            let took = now.saturating_sub(step.since);
            let delay = peer_delay.max(env.cx.delays.total() - step.delay_before).min(took);
            env.state.fit_window(env.cx, rate, took, delay);
            if asked.is_some() || bytes < NEGLIGIBLE_BYTES {
                return pause.saturating_sub(took);
            }
            let is_urgent = self.streaming.is_urgent(env.cx);
            let factor = if is_urgent { BACKOFF_FACTOR } else { REBALANCE_BACKOFF_FACTOR };
            return pause.saturating_sub(took).max(delay * factor);
        }
        if asked.is_some() || bytes < NEGLIGIBLE_BYTES {
            return pause;
        }
        let took = self.current.map_or(Duration::ZERO, |step| now.saturating_sub(step.since));
        // Back off less at under one request per millisecond.
        let requests = u32::try_from(requests).unwrap_or(u32::MAX);
        let cap = Duration::from_millis(1).saturating_mul(requests);
        let moves = match self.current.map(|step| step.of) {
            Some(Task::Streaming) => !self.streaming.is_urgent(env.cx),
            // Cleanup is urgent on a node that rejects writes for lack of space.
            Some(Task::Cleanup) => !env.store.space().is_low(),
            _ => false,
        };
        pause.max(took.min(cap) * if moves { REBALANCE_BACKOFF_FACTOR } else { BACKOFF_FACTOR })
    }
}
