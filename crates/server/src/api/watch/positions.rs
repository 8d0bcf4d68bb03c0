//! The positions of several journals, as the start of a later watch.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_frontend::watch::{WatchCursor, WatchError};
use kvorum_frontend::{DEFAULT_TIMEOUT, Feed};
use kvorum_journal::{Cursor, Range};
use kvorum_node::{ClientOperation, FailureKind};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::feed;
use crate::api::data;

/// For how long a position is used again, if several requests have waited for it.
const REUSE_TIME: Duration = Duration::from_millis(100);

thread_local! {
    static POLLS: RefCell<BTreeMap<Feed, Poll>> = const { RefCell::new(BTreeMap::new()) };
}

/// A request for the position of a journal, which all callers on a thread share.
#[derive(Clone)]
struct Poll {
    started: Instant,
    position: watch::Receiver<Option<Cursor>>,
}

/// Positions that the journals have reached when this returns. It omits a journal that has not
/// responded within `patience`.
pub(crate) async fn current(feeds: &[Feed], patience: Duration) -> WatchCursor {
    let polls: Vec<_> = feeds.iter().map(|feed| join_or_start(*feed)).collect();
    let mut positions = BTreeMap::new();
    for (feed, mut poll) in feeds.iter().zip(polls) {
        // Counting from the poll's start keeps a dead journal from delaying each request.
        let answered = timeout_at(poll.started + patience, poll.position.wait_for(Option::is_some));
        if let Ok(Ok(position)) = answered.await
            && let Some(position) = *position
        {
            positions.insert(feed.partition, position);
        }
    }
    WatchCursor { storage_id: feeds[0].storage_id, positions }
}

/// The positions of all journals of a keyspace with placement `range` at one instant.
pub(super) async fn cut(any: Feed) -> Result<WatchCursor, WatchError> {
    let operation = ClientOperation::cut(any.storage_id, any.partition);
    let response = data::call_internal(any.keyspace, DEFAULT_TIMEOUT, operation).await;
    let cut = response.into_cut().map_err(|failure| {
        let why = format!("cannot take a cut of the keyspace; retry: {}", failure.message);
        WatchError::new(FailureKind::Rejected, why)
    })?;
    if cut.iter().any(|position| position.storage_id != any.storage_id) {
        return Err(WatchError::Expired);
    }
    let positions = cut.iter().map(|position| (position.partition, position.cursor)).collect();
    Ok(WatchCursor { storage_id: any.storage_id, positions })
}

fn join_or_start(feed: Feed) -> Poll {
    POLLS.with_borrow_mut(|polls| {
        let poll = polls.entry(feed).or_insert_with(|| {
            let (sender, position) = watch::channel(None);
            tokio::spawn(run(feed, sender));
            Poll { started: Instant::now(), position }
        });
        poll.clone()
    })
}

async fn run(feed: Feed, sender: watch::Sender<Option<Cursor>>) {
    if let Ok(changes) = feed::poll(feed, None, &Range::default(), 0, true).await {
        sender.send_replace(Some(changes.next));
        // Any earlier position is safe, and only makes a watch repeat changes. A busy thread
        // accepts that, or its polls would cost as much as its transactions. Two receivers belong
        // to the table and to the first caller.
        if sender.receiver_count() > 2 {
            sleep(REUSE_TIME).await;
        }
    }
    POLLS.with_borrow_mut(|polls| polls.remove(&feed));
}
