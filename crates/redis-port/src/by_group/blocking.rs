//! A blocking command tries, and tries again whenever its turn comes among the
//! [waiters](crate::shared::waiters).
//!
//! Only a client's own request takes an element, so none goes to a client whose node has died. A
//! timeout waits for the request in flight.
//!
//! Queue libraries reconnect after a closed connection, but many exit after an error. So trouble in
//! the cluster never becomes a reply: the client keeps waiting, or is disconnected.

use std::collections::BTreeSet;
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::{Feed, lock, random};
use kvorum_journal::Event;
use kvorum_redis::{Blocking, Reason, Reply};
use kvorum_redis_leader::call::Mode;
use kvorum_redis_leader::unit::kind_of;
use kvorum_redis_leader::{Database, Prepared};
use kvorum_ring::Placement;
use tokio::time::{Instant, sleep, timeout_at};

use super::request::{group_key, run_step};
use crate::db::{Db, right_for};
use crate::fault::{Fault, STOPPING};
use crate::shared::Shared;
use crate::shared::waiters::FirstAttempt;

/// How often a poll checks that it still has waiters.
const LINGER: Duration = Duration::from_secs(1);
const WITHOUT_DATABASE: Duration = Duration::from_millis(100);
/// With ranges, a waiter checks after this time that its keys have not moved, and then less often.
/// A move wakes it, but this node may learn of the new journal only a moment later.
const FIRST_MOVE_CHECK: Duration = Duration::from_millis(50);
const LAST_MOVE_CHECK: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(10);

const WHILE_UNAVAILABLE: Duration = Duration::from_millis(100);
const TOO_MANY_KEYS: &str = "the blocked clients of this node wait for too many keys; name at most \
    16 in a command, use another node, or raise its --memory";

/// A place among the waiters, until this is dropped.
struct Place<'a> {
    shared: &'a Shared,
    number: u64,
    is_served: bool,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        lock(&self.shared.waiters).leave(self.number, self.is_served);
    }
}

/// How an attempt has ended.
enum Attempted {
    Ran(Reply),
    /// The wait has ended with this reply before the command could run. The waiter has not looked
    /// at its keys, so it must leave without sleeping again, which passes its wake-up on.
    GaveUp(Reply),
}

pub(crate) async fn run(
    mut db: Db<'_>,
    step: &mut Prepared,
    blocking: Blocking,
) -> Result<Reply, Fault> {
    db.is_blocking = true;
    let result = wait(db, step, blocking).await;
    // After a closed connection, a client knows as little as after an indeterminate result.
    if let Err(fault) = &result
        && (matches!(fault, Fault::Indeterminate(..)) || *fault == Fault::Refused(STOPPING))
    {
        let _ = db.client.hang_up.set(fault.clone().into());
    }
    result
}

async fn wait(db: Db<'_>, step: &mut Prepared, blocking: Blocking) -> Result<Reply, Fault> {
    let client = db.client;
    let waiters = || lock(&client.shared.waiters);
    let blocking_time = blocking.timeout.unwrap_or(Duration::MAX);
    let deadline = blocking.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    group_key(db, std::slice::from_ref(step), &[])?;
    db.authorize(right_for(step.command))?;
    // Before the first attempt, because a push can follow it within the same entry.
    let number = waiters().join(
        client.account.connection(),
        db.database,
        blocking,
        Arc::clone(&client.wake),
    );
    let number = number.ok_or_else(|| Fault::limit(Reason::Memory, TOO_MANY_KEYS))?;
    let mut place = Place { shared: &client.shared, number, is_served: false };
    let first = waiters().first_attempt(number);
    let mut mode = if first == FirstAttempt::WhenWoken { Mode::Resumed } else { Mode::Pipeline };
    let mut has_tried = first == FirstAttempt::Now;
    let mut reply = Reply::NullArray;
    if has_tried {
        let mode = replace(&mut mode, Mode::Resumed);
        reply = match attempt(db, step, mode, deadline, number).await? {
            Attempted::Ran(reply) => reply,
            Attempted::GaveUp(reply) => return Ok(reply),
        };
    }
    while matches!(reply, Reply::Null | Reply::NullArray) {
        client.account.release_overdraft();
        let feeds = feeds_of(db, step);
        // A reader does not create its database.
        if feeds.is_empty() {
            sleep(blocking_time.min(WITHOUT_DATABASE)).await;
        }
        let unpolled = waiters().sleep(number, feeds.clone());
        let mut check_after = FIRST_MOVE_CHECK;
        for feed in unpolled {
            tokio::spawn(follow(Arc::clone(&client.shared), db.database, feed));
        }
        loop {
            if let Some(error) = client.ending.get() {
                return Err(error.clone().into());
            }
            if let Some(reply) = waiters().take_interruption(number) {
                return Ok(reply);
            }
            let is_late = is_past(deadline);
            if is_late {
                if has_tried {
                    return Ok(Reply::NullArray);
                }
                // A short timeout must not hide the elements that the earlier waiters leave.
                waiters().wake(number);
            }
            if waiters().begin_attempt(number) {
                break;
            }
            let mut until = deadline.filter(|_| !is_late);
            if has_ranges(db) {
                let next_check = Instant::now() + check_after;
                until = Some(until.map_or(next_check, |until| until.min(next_check)));
                check_after = LAST_MOVE_CHECK.min(2 * check_after);
            }
            match until {
                Some(until) => drop(timeout_at(until, client.wake.notified()).await),
                None => client.wake.notified().await,
            }
            if has_ranges(db) && feeds_of(db, step) != feeds {
                waiters().wake(number);
            }
        }
        // The connection submits the request before its task runs again.
        let submitted = async {
            tokio::task::yield_now().await;
            waiters().pass_turn(number);
        };
        has_tried = true;
        let mode = replace(&mut mode, Mode::Resumed);
        let attempted = attempt(db.patient(), step, mode, deadline, number);
        reply = match tokio::join!(attempted, submitted).0? {
            Attempted::Ran(reply) => reply,
            Attempted::GaveUp(reply) => return Ok(reply),
        };
    }
    place.is_served = !matches!(reply, Reply::Error(_));
    Ok(reply)
}

/// The journals of a command's keys. Only ranges can have several.
fn feeds_of(db: Db<'_>, step: &Prepared) -> BTreeSet<Feed> {
    let keys = step.command.keys(&step.args).take(if has_ranges(db) { usize::MAX } else { 1 });
    keys.filter_map(|key| db.shared().feed_of(db.database, key)).collect()
}

fn has_ranges(db: Db<'_>) -> bool {
    matches!(db.shared().placement(db.database), Placement::Range(_))
}

/// Runs the command once, and waits for that as long as the client would wait for an element.
async fn attempt(
    db: Db<'_>,
    step: &mut Prepared,
    mode: Mode,
    deadline: Option<Instant>,
    waiter: u64,
) -> Result<Attempted, Fault> {
    loop {
        let started = Instant::now();
        match run_step(db, step, mode).await {
            Err(Fault::Unavailable(..)) if db.has_journals() => {}
            Ok(reply) => {
                lock(&db.shared().waiters).fairness.on_attempt(started.elapsed());
                return Ok(Attempted::Ran(reply));
            }
            Err(fault) => return Err(fault),
        }
        if let Some(error) = db.client.ending.get() {
            return Err(error.clone().into());
        }
        if let Some(reply) = lock(&db.shared().waiters).take_interruption(waiter) {
            return Ok(Attempted::GaveUp(reply));
        }
        if is_past(deadline) {
            return Ok(Attempted::GaveUp(Reply::NullArray));
        }
        lock(&db.shared().waiters).set_blocked(waiter);
        sleep(WHILE_UNAVAILABLE).await;
    }
}

fn is_past(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| deadline <= Instant::now())
}

/// Polls a journal for all waiters of this node.
async fn follow(shared: Arc<Shared>, database: Database, feed: Feed) {
    let mut from = None;
    let mut checked_at = Instant::now();
    while let Some(changes) = shared.host.poll_keys(feed, from).await {
        let change = |event: Event| ((database, event.key), event.row.as_ref().and_then(kind_of));
        let changed: Vec<_> = changes.events.into_iter().map(change).collect();
        if shared.host.with_view(|view| view.members.len() > 1) {
            let pause = lock(&shared.waiters).pause_for(&changed, shared.host.elapsed(), random());
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
        let mut waiters = lock(&shared.waiters);
        if from.replace(changes.next).is_none() {
            waiters.wake_all(feed);
        }
        waiters.on_changes(changed);
        if checked_at.elapsed() >= LINGER {
            if waiters.end_poll_if_unused(feed) {
                return;
            }
            checked_at = Instant::now();
        }
    }
    sleep(PAUSE_AFTER_FAILURE).await;
    lock(&shared.waiters).end_poll(feed);
}
