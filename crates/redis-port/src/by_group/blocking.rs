//! A blocking command tries, and tries again whenever its turn comes among the
//! [waiters](crate::shared::waiters).
//!
//! Only a client's own request takes an element, so none goes to a client whose node has died. A
//! timeout waits for the request in flight.
//!
//! Queue libraries reconnect after a closed connection, but many exit after an error. So trouble in
//! the cluster never becomes a reply: the client keeps waiting, or is disconnected.

mod attempt;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::{Feed, lock};
use kvorum_redis::{Blocking, Kind, Reason, Reply};
use kvorum_redis_leader::Prepared;
use kvorum_ring::Placement;
use tokio::time::{Instant, sleep, timeout_at};

use super::request::group_key;
use super::{ranges, wake_ups};
use crate::db::{Db, right_for};
use crate::fault::{Fault, STOPPING};
use crate::shared::Shared;
use crate::shared::caller::Pop;
use crate::shared::waiters::FirstAttempt;
use attempt::{Attempt, Attempted, is_past};

const WITHOUT_DATABASE: Duration = Duration::from_millis(100);
/// With ranges, a waiter checks after this time that its keys have not moved, and then less often.
/// A move wakes it, but this node may learn of the new journal only a moment later.
const FIRST_MOVE_CHECK: Duration = Duration::from_millis(50);
const LAST_MOVE_CHECK: Duration = Duration::from_secs(1);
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
    let reads_stream = blocking.kind == Kind::Stream && blocking.group.is_none();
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
    let mut is_resumed = first != FirstAttempt::InTurn;
    let mut has_tried = first == FirstAttempt::Now;
    let mut reply = Reply::NullArray;
    if has_tried {
        let attempt = Attempt { pop: Pop::default(), deadline, waiter: number };
        // Only the output of a call of its own has the id that `XREAD` puts in place of `$`.
        let attempted = if reads_stream {
            Box::pin(attempt.run_alone(db, step)).await
        } else {
            Box::pin(attempt.run_now(db, step)).await
        };
        reply = match attempted? {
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
            tokio::spawn(wake_ups::follow(Arc::clone(&client.shared), db.database, feed));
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
            if waiters().must_prepare(number) {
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
        // The leader of an earlier version does not compare the attempts of the nodes.
        let awaited = waiters().take_awaited(number).filter(|_| ranges::is_upgraded(db.shared()));
        let attempt = Attempt { pop: Pop { is_resumed, awaited }, deadline, waiter: number };
        has_tried = true;
        is_resumed = true;
        // A sleeping client should not keep the memory of an attempt.
        reply = match Box::pin(attempt.run_in_turn(db.patient(), step)).await? {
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
