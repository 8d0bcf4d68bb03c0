//! Tells a node's [waiters](crate::shared::waiters) of new elements: those that its own clients are
//! about to push, and all that a journal's feed shows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::{Feed, lock, random};
use kvorum_journal::Event;
use kvorum_redis::{Attribute, Command, Group, Kind};
use kvorum_redis_leader::Database;
use kvorum_redis_leader::unit::kind_of;
use tokio::time::{Instant, sleep};

use crate::shared::Shared;

/// How often a poll checks that it still has waiters.
const LINGER: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(10);

/// Wakes waiters for a command that is about to be sent, if it is a push. Their pops then follow it
/// into the same commit, instead of waiting for that commit to show in the feed.
pub(super) fn anticipate(shared: &Shared, database: Database, command: &Command, args: &[Bytes]) {
    if !command.has(Attribute::Pushes) {
        return;
    }
    let (kind, elements) = match command.group() {
        Group::List => (Kind::List, args.len() - 2),
        Group::Stream => (Kind::Stream, 1),
        _ => (Kind::SortedSet, 1),
    };
    lock(&shared.waiters).on_push(&(database, args[1].clone()), kind, elements);
}

/// Polls a journal for all waiters of this node.
pub(super) async fn follow(shared: Arc<Shared>, database: Database, feed: Feed) {
    let mut from = None;
    let mut checked_at = Instant::now();
    while let Some(changes) = shared.host.poll_keys(feed, from).await {
        let change = |event: Event| ((database, event.key), event.row.as_ref().and_then(kind_of));
        let changed = changes.events.into_iter().map(change).collect();
        let mut waiters = lock(&shared.waiters);
        if from.replace(changes.next).is_none() {
            waiters.wake_all(feed);
        }
        for (key, pause) in waiters.on_changes(changed, shared.host.elapsed(), random()) {
            let shared = Arc::clone(&shared);
            tokio::spawn(async move {
                sleep(pause).await;
                lock(&shared.waiters).release(&key, shared.host.elapsed());
            });
        }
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
