//! The write queue, with leader-based group commit. A writer that finds no leader becomes the
//! leader and commits the whole queue as one group. Writers that arrive in the meantime queue up
//! for the next group. So a single writer commits on its own thread, and concurrent writers share
//! one sync. The commit itself is in `db::commit`.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use crate::batch::Batch;
use crate::error::{Error, Result};
use crate::key::Sequence;
use crate::options::Durability;

mod completion;
#[cfg(test)]
mod tests;

pub(crate) use completion::{Callback, Completion};

/// Maximum number of consecutive groups that a leader commits for other writers before it returns
/// to its caller. It stops earlier after a synced group.
const ROUNDS: usize = 16;

/// A batch in the queue.
pub(crate) struct Request {
    pub(crate) batch: Batch,
    pub(crate) durability: Durability,
    /// When the batch was queued, or `None` if the clock must not be read.
    pub(crate) since: Option<Instant>,
    /// Receives the result. `None` for the leader's own batch.
    done: Option<Arc<Completion>>,
}

impl Request {
    /// Delivers the result to the writer.
    fn complete(&mut self, result: Result<Sequence>) {
        if let Some(done) = self.done.take() {
            done.complete(result);
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.complete(Err(Error::Poisoned("a writer panicked".into())));
    }
}

/// The operations that the queue needs from the database.
pub(crate) trait Commit {
    /// Commits a group, and returns the sequence number before its first operation.
    fn commit(&self, group: &[Request]) -> Result<Sequence>;
    /// Called after the writers of the last group have been notified.
    fn on_group_complete(&self);
    /// Returns the current time, or `None` if the clock must not be read.
    fn time(&self) -> Option<Instant>;
    /// Runs timed work that is due, and returns the delay until the next call. `None` means that
    /// there is none until [`wake`](Queue::wake) is called.
    fn tick(&self) -> Option<Duration>;
}

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    /// The WAL thread waits on this.
    idle: Condvar,
}

#[derive(Default)]
struct State {
    pending: Vec<Request>,
    /// The thread that is committing groups.
    leader: Option<ThreadId>,
    /// Whether the WAL thread has a pending wakeup.
    woken: bool,
    closed: bool,
}

/// A guard for group commit leadership, which is handed over on drop.
struct LeaderGuard<'a> {
    queue: &'a Queue,
}

impl Drop for LeaderGuard<'_> {
    fn drop(&mut self) {
        self.queue.hand_over();
    }
}

impl Queue {
    /// Commits a batch, possibly along with other writers' batches, and waits for the result.
    pub(crate) fn write(
        &self,
        commit: &impl Commit,
        batch: Batch,
        durability: Durability,
    ) -> Result<Sequence> {
        let mut state = self.state();
        if state.closed {
            return Err(closed());
        }
        if state.leader.is_some() || !state.pending.is_empty() {
            let done = self.push(&mut state, commit, batch, durability, None);
            drop(state);
            return self.wait(commit, &done, durability != Durability::Always);
        }
        state.leader = Some(thread::current().id());
        drop(state);
        let lead = LeaderGuard { queue: self };
        let own = [Request { batch, durability, since: commit.time(), done: None }];
        let result = commit.commit(&own).map(|before| before + own[0].batch.len() as u64);
        commit.on_group_complete();
        lead.serve(commit, if durability == Durability::Always { 0 } else { ROUNDS });
        result
    }

    /// Queues a batch without waiting.
    pub(crate) fn submit(
        &self,
        commit: &impl Commit,
        batch: Batch,
        durability: Durability,
        callback: Option<Callback>,
    ) -> Result<Arc<Completion>> {
        let mut state = self.state();
        if state.closed {
            return Err(closed());
        }
        let done = self.push(&mut state, commit, batch, durability, callback);
        if state.leader.is_none() && !state.woken {
            state.woken = true;
            // Unlock first, or the WAL thread would preempt this one only to block on the lock.
            drop(state);
            self.idle.notify_one();
        }
        Ok(done)
    }

    /// Waits until a batch is committed, becoming the leader if there is none. With `soon`, it
    /// spins briefly before sleeping.
    pub(crate) fn wait(
        &self,
        commit: &impl Commit,
        done: &Completion,
        soon: bool,
    ) -> Result<Sequence> {
        let mut state = self.state();
        if state.leader.is_none() && !done.is_done() {
            state.leader = Some(thread::current().id());
            drop(state);
            LeaderGuard { queue: self }.serve(commit, ROUNDS);
        } else {
            // Register under the queue lock, which the leader holds when it looks for a successor.
            done.stage().waiter = Some(thread::current().id());
            drop(state);
            if done.wait_or_lead(soon) {
                LeaderGuard { queue: self }.serve(commit, ROUNDS);
            }
        }
        done.result().expect("the leader has committed the whole queue")
    }

    /// Commits the queued batches, and returns whether there were any.
    pub(crate) fn serve_once(&self, commit: &impl Commit) -> bool {
        let mut state = self.state();
        if state.leader.is_some() || state.pending.is_empty() {
            return false;
        }
        state.leader = Some(thread::current().id());
        drop(state);
        LeaderGuard { queue: self }.serve(commit, ROUNDS);
        true
    }

    /// Closes the queue, commits the remaining batches and waits for the current leader. A
    /// completion callback on the leader's thread may call this too, and then does not wait.
    pub(crate) fn finish(&self, commit: &impl Commit) {
        self.state().closed = true;
        self.idle.notify_all();
        loop {
            while self.serve_once(commit) {}
            let state = self.state();
            match state.leader {
                Some(leader) if leader == thread::current().id() => return,
                Some(_) => drop(self.idle.wait(state)),
                None if state.pending.is_empty() => return,
                None => {}
            }
        }
    }

    /// The main loop of the WAL thread: commits submitted batches until the queue is closed and
    /// empty.
    pub(crate) fn serve_all(&self, commit: &impl Commit) {
        loop {
            let again = commit.tick();
            let mut state = self.state();
            // An active leader checks for remaining work itself, and wakes this thread if there is
            // any.
            let has_work = |state: &State| state.leader.is_none() && !state.pending.is_empty();
            if !has_work(&state) && !state.closed && !state.woken {
                state = match again {
                    Some(time) => {
                        self.idle
                            .wait_timeout(state, time)
                            .unwrap_or_else(PoisonError::into_inner)
                            .0
                    }
                    None => self.idle.wait(state).unwrap_or_else(PoisonError::into_inner),
                };
            }
            state.woken = false;
            if has_work(&state) {
                state.leader = Some(thread::current().id());
                drop(state);
                LeaderGuard { queue: self }.serve(commit, ROUNDS);
            } else if state.closed {
                return;
            }
        }
    }

    /// Wakes the WAL thread to check for timed work.
    pub(crate) fn wake(&self) {
        self.state().woken = true;
        self.idle.notify_one();
    }

    fn push(
        &self,
        state: &mut State,
        commit: &impl Commit,
        batch: Batch,
        durability: Durability,
        callback: Option<Callback>,
    ) -> Arc<Completion> {
        let done = Arc::new(Completion::new(callback));
        let since = commit.time();
        state.pending.push(Request { batch, durability, since, done: Some(done.clone()) });
        done
    }

    /// Passes leadership to a writer that is waiting in the queue, or else to the WAL thread.
    fn hand_over(&self) {
        let mut state = self.state();
        state.leader = state.pending.iter().find_map(|request| request.done.as_ref()?.promote());
        if state.leader.is_some() {
            return;
        }
        if state.closed {
            self.idle.notify_all();
        } else if !state.pending.is_empty() && !state.woken {
            state.woken = true;
            self.idle.notify_one();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LeaderGuard<'_> {
    /// Commits up to `rounds` groups, stopping early when the queue is empty or after a synced
    /// group.
    fn serve(self, commit: &impl Commit, rounds: usize) {
        for _ in 0..rounds {
            let mut group = std::mem::take(&mut self.queue.state().pending);
            if group.is_empty() {
                break;
            }
            let synced = group.iter().any(|request| request.durability == Durability::Always);
            match commit.commit(&group) {
                Ok(before) => {
                    let mut last = before;
                    for request in &mut group {
                        last += request.batch.len() as u64;
                        request.complete(Ok(last));
                    }
                }
                Err(error) => {
                    group.iter_mut().for_each(|request| request.complete(Err(error.clone())))
                }
            }
            commit.on_group_complete();
            if synced {
                break;
            }
        }
    }
}

fn closed() -> Error {
    Error::Invalid("the database is closed")
}
