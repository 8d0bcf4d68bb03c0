//! Paces the clients of an open loop. Each client takes the next operation of the schedule, and
//! waits if it is not due yet. One task watches the clock for all of them.
//!
//! An overdue operation starts immediately, and its latency is measured from its scheduled start.
//! This avoids coordinated omission: operations that queue behind a stall are charged for the wait
//! (Tene, "How not to measure latency", 2013). At most one operation per client is in flight.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Instant;

use tokio::sync::Notify;

use crate::driver::schedule::Schedule;
use crate::driver::timer::Timer;

/// Hands out scheduled operations to clients.
#[derive(Debug)]
pub(crate) struct Pacer {
    pub(crate) schedule: Schedule,
    state: Mutex<State>,
    /// Notified when the queue of idle clients becomes non-empty.
    waiting: Notify,
    timer: Timer,
}

#[derive(Debug, Default)]
struct State {
    taken: u64,
    idle: VecDeque<Waker>,
    /// The number of the first operation that is not part of the run, once that is known.
    end: Option<u64>,
}

impl State {
    fn is_closed(&self) -> bool {
        self.end.is_some_and(|end| self.taken >= end)
    }
}

impl Pacer {
    pub(crate) fn new(schedule: Schedule) -> io::Result<Pacer> {
        Ok(Pacer {
            schedule,
            state: Mutex::default(),
            waiting: Notify::new(),
            timer: Timer::new()?,
        })
    }

    /// Waits until the next operation is due, and returns its scheduled start. Returns `None` once
    /// closed.
    pub(crate) async fn next(&self) -> Option<Instant> {
        poll_fn(|context| {
            let mut state = self.lock();
            if state.is_closed() {
                return Poll::Ready(None);
            }
            let intended = self.schedule.intended(state.taken);
            if intended <= Instant::now() {
                state.taken += 1;
                return Poll::Ready(Some(intended));
            }
            if state.idle.is_empty() {
                self.waiting.notify_one();
            }
            state.idle.push_back(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// Wakes idle clients as operations become due, until closed.
    pub(crate) async fn watch(&self) -> io::Result<()> {
        loop {
            let (intended, has_waiters) = {
                let state = self.lock();
                if state.is_closed() {
                    return Ok(());
                }
                (self.schedule.intended(state.taken), !state.idle.is_empty())
            };
            if !has_waiters {
                // Busy clients check the schedule themselves when they finish.
                self.waiting.notified().await;
                continue;
            }
            self.timer.wait(intended.saturating_duration_since(Instant::now())).await?;
            self.admit();
            // Let the woken clients take their operations before checking again.
            tokio::task::yield_now().await;
        }
    }

    /// Drops the operations that were due by `now` but have not been taken.
    pub(crate) fn drop_backlog(&self, now: Instant) {
        let mut state = self.lock();
        state.taken = state.taken.max(self.schedule.due(now));
    }

    /// Hands out only the backlog from now on. Returns the numbers of its operations.
    pub(crate) fn end_at(&self, now: Instant) -> Range<u64> {
        let due = self.schedule.due(now);
        self.end_before(due)..due
    }

    /// Stops handing out operations. Returns the number of the next one.
    pub(crate) fn close(&self) -> u64 {
        self.end_before(0)
    }

    fn end_before(&self, end: u64) -> u64 {
        let (idle, taken) = {
            let mut state = self.lock();
            state.end = Some(end);
            (std::mem::take(&mut state.idle), state.taken)
        };
        idle.into_iter().for_each(Waker::wake);
        self.waiting.notify_one();
        taken
    }

    fn admit(&self) {
        let admitted: Vec<Waker> = {
            let mut state = self.lock();
            let due = self.schedule.due(Instant::now()).saturating_sub(state.taken);
            let count = usize::try_from(due).unwrap_or(usize::MAX).min(state.idle.len());
            state.idle.drain(..count).collect()
        };
        admitted.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    const RATE: u64 = 2000;

    fn started() -> Arc<Pacer> {
        let pacer = Arc::new(Pacer::new(Schedule::new(Instant::now(), RATE)).unwrap());
        let watched = Arc::clone(&pacer);
        tokio::spawn(async move { watched.watch().await.unwrap() });
        pacer
    }

    #[tokio::test]
    async fn operations_start_in_order_and_never_early() {
        let pacer = started();
        let clients: Vec<_> = (0..3)
            .map(|_| {
                let pacer = Arc::clone(&pacer);
                tokio::spawn(async move {
                    let mut taken = Vec::new();
                    while let Some(intended) = pacer.next().await {
                        assert!(intended <= Instant::now());
                        taken.push(intended);
                        if taken.len() == 50 {
                            pacer.close();
                        }
                    }
                    taken
                })
            })
            .collect();
        let mut taken = Vec::new();
        for client in clients {
            taken.extend(client.await.unwrap());
        }
        taken.sort_unstable();
        let expected: Vec<Instant> =
            (0..taken.len() as u64).map(|number| pacer.schedule.intended(number)).collect();
        assert_eq!(taken, expected);
        assert_eq!(pacer.close(), taken.len() as u64);
    }

    #[tokio::test]
    async fn a_stalled_client_catches_up_and_keeps_the_scheduled_times() {
        let pacer = started();
        let first = pacer.next().await.unwrap();
        std::thread::sleep(Duration::from_millis(20));
        let mut context = std::task::Context::from_waker(Waker::noop());
        // 20 ms at this rate is 40 operations. All are due, each with its own scheduled time.
        for number in 1..=40 {
            assert_eq!(
                std::pin::pin!(pacer.next()).poll(&mut context),
                Poll::Ready(Some(first + Duration::from_secs(1) * number / RATE as u32))
            );
        }
        assert_eq!(pacer.close(), 41);
        assert_eq!(pacer.next().await, None);
    }

    #[tokio::test]
    async fn the_backlog_can_be_dropped() {
        let pacer = started();
        std::thread::sleep(Duration::from_millis(20));
        let now = Instant::now();
        pacer.drop_backlog(now);
        assert!(pacer.next().await.is_some_and(|intended| intended > now));
    }

    #[tokio::test]
    async fn the_backlog_at_the_end_is_still_handed_out() {
        let first = Instant::now() - Duration::from_secs(1);
        let pacer = Pacer::new(Schedule::new(first, RATE)).unwrap();
        assert_eq!(pacer.end_at(first + Duration::from_millis(1)), 0..3);
        for number in 0..3 {
            assert_eq!(pacer.next().await, Some(pacer.schedule.intended(number)));
        }
        assert_eq!(pacer.next().await, None);
    }

    #[tokio::test]
    async fn closing_wakes_waiting_clients() {
        let schedule = Schedule::new(Instant::now() + Duration::from_secs(3600), 1);
        let pacer = Arc::new(Pacer::new(schedule).unwrap());
        let waiting = {
            let pacer = Arc::clone(&pacer);
            tokio::spawn(async move { pacer.next().await })
        };
        tokio::task::yield_now().await;
        assert_eq!(pacer.close(), 0);
        assert_eq!(waiting.await.unwrap(), None);
    }
}
