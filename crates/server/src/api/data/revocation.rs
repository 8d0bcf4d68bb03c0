//! Ends the sessions whose credentials are no longer accepted, even if they are idle. One task
//! watches all sessions of a shard thread, because a task for each would be a fifth of an idle
//! connection's memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, OnceLock};

use kvorum_frontend::Refusal;

use super::SESSION;
use crate::api::Principal;
use crate::api::gate::Gate;
use crate::api::principal::RECHECK_INTERVAL;
use crate::runtime::shard_loop::{self, SessionId};

/// The sessions that are checked before the thread's other tasks get their turn.
const SESSIONS_PER_TURN: usize = 256;

thread_local! {
    static WATCHED: RefCell<BTreeMap<SessionId, Watched>> = const { RefCell::new(BTreeMap::new()) };
    static HAS_TASK: Cell<bool> = const { Cell::new(false) };
}

struct Watched {
    principal: Principal,
    refusal: Arc<OnceLock<Refusal>>,
}

/// Watches a session until [`forget`]. Once it must end, the result is set and its sink is woken.
pub(super) fn watch(id: SessionId, principal: Principal) -> Arc<OnceLock<Refusal>> {
    if !HAS_TASK.replace(true) {
        tokio::spawn(run(Arc::clone(principal.shared_gate())));
    }
    let refusal = Arc::new(OnceLock::new());
    let mut watched = Watched { principal, refusal: Arc::clone(&refusal) };
    // The task may have handled a change that has come since the client's login.
    watched.check();
    WATCHED.with_borrow_mut(|all| all.insert(id, watched));
    refusal
}

pub(super) fn forget(id: SessionId) {
    WATCHED.with_borrow_mut(|all| all.remove(&id));
}

/// Checks all sessions after each new view, and those with timed credentials in between.
async fn run(gate: Arc<Gate>) {
    let mut snapshot = gate.snapshot.clone();
    // The view may change before this task first runs.
    snapshot.mark_changed();
    loop {
        let due = gate.clock.elapsed() + RECHECK_INTERVAL;
        let has_new_view = tokio::select! {
            Ok(()) = snapshot.changed() => true,
            () = gate.clock.sleep_until(Some(due)) => false,
        };
        let mut after = None;
        while let Some(last) = check_some(after, has_new_view) {
            after = Some(last);
            tokio::task::yield_now().await;
        }
    }
}

/// Checks the next sessions, and returns the last of them.
fn check_some(after: Option<SessionId>, has_new_view: bool) -> Option<SessionId> {
    let mut last = None;
    let mut refused = Vec::new();
    WATCHED.with_borrow_mut(|all| {
        let later = all.range_mut((after.map_or(Unbounded, Excluded), Unbounded));
        for (id, watched) in later.take(SESSIONS_PER_TURN) {
            last = Some(*id);
            if (has_new_view || watched.principal.is_timed()) && watched.check() {
                refused.push(*id);
            }
        }
    });
    for id in refused {
        shard_loop::with(|shard| shard.sessions.wake_one(id));
    }
    last
}

impl Watched {
    /// Returns whether the session has just been refused.
    fn check(&mut self) -> bool {
        if self.refusal.get().is_some() {
            return false;
        }
        let Err(refusal) = self.principal.reauthorize(SESSION) else { return false };
        self.refusal.get_or_init(|| refusal);
        if let Some(remote) = self.principal.remote() {
            remote.log_disconnect("its credentials are no longer accepted");
        }
        true
    }
}
