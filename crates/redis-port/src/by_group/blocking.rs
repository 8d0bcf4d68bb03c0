//! A blocking command tries, and tries again whenever its turn comes among the
//! [waiters](crate::shared::waiters).
//!
//! Only a client's own request takes an element, so none goes to a client whose node has died. A
//! timeout waits for the request in flight.

use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::{Feed, lock};
use kvorum_redis::{Blocking, Reply};
use kvorum_redis_leader::call::Mode;
use kvorum_redis_leader::unit::kind_of;
use kvorum_redis_leader::{Database, Prepared, declared_keys};
use tokio::time::{Instant, sleep, timeout_at};

use super::request::{ANY_KEY, run_step};
use crate::db::{Db, sizes};
use crate::fault::Fault;
use crate::shared::Shared;

/// So many keys count as a part of their connection.
const FEW_KEYS: usize = 16;
/// How often a poll checks that it still has waiters.
const LINGER: Duration = Duration::from_secs(1);
const WITHOUT_DATABASE: Duration = Duration::from_millis(100);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(10);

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
    let client = db.client;
    let _memory = match blocking.keys.len() {
        0..=FEW_KEYS => None,
        keys => Some(Box::pin(sizes::reserve(db, keys)).await?),
    };
    let waiters = || lock(&client.shared.waiters);
    let blocking_time = blocking.timeout.unwrap_or(Duration::MAX);
    let deadline = blocking.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let key = declared_keys(std::slice::from_ref(step)).next().cloned().unwrap_or(ANY_KEY);
    // Before the first attempt, because a push can follow it within the same entry.
    let number = waiters().join(
        client.account.connection(),
        db.database,
        blocking,
        Arc::clone(&client.wake),
    );
    let mut place = Place { shared: &client.shared, number, is_served: false };
    let mut reply = run_step(db, step, Mode::Pipeline).await?;
    while matches!(reply, Reply::Null | Reply::NullArray) {
        let feed = db.shared().feed_of(db.database, &key);
        // A reader does not create its database.
        if feed.is_none() {
            sleep(blocking_time.min(WITHOUT_DATABASE)).await;
        }
        let is_new = waiters().sleep(number, feed);
        if let Some(feed) = feed.filter(|_| is_new) {
            tokio::spawn(follow(Arc::clone(&client.shared), db.database, feed));
        }
        loop {
            if let Some(error) = client.ending.get() {
                return Err(error.clone().into());
            }
            if let Some(reply) = waiters().take_interruption(number) {
                return Ok(reply);
            }
            if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return Ok(Reply::NullArray);
            }
            if waiters().begin_attempt(number) {
                break;
            }
            match deadline {
                Some(deadline) => drop(timeout_at(deadline, client.wake.notified()).await),
                None => client.wake.notified().await,
            }
        }
        // The connection submits the request before its task runs again.
        let submitted = async {
            tokio::task::yield_now().await;
            waiters().pass_turn(number);
        };
        reply = tokio::join!(run_step(db.patient(), step, Mode::Resumed), submitted).0?;
    }
    place.is_served = !matches!(reply, Reply::Error(_));
    Ok(reply)
}

/// Polls a journal for all waiters of this node.
async fn follow(shared: Arc<Shared>, database: Database, feed: Feed) {
    let mut from = None;
    let mut checked_at = Instant::now();
    while let Some(changes) = shared.host.poll_keys(feed, from).await {
        let mut waiters = lock(&shared.waiters);
        if from.replace(changes.next).is_none() {
            waiters.wake_all(feed);
        }
        waiters.on_changes(
            changes
                .events
                .into_iter()
                .map(|event| ((database, event.key), event.row.as_ref().and_then(kind_of))),
        );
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
