//! Finds the delete of a key among the entries that its journal retains. The tombstone cannot tell
//! the time: a flush writes it later, with the version that the journal has reached by then.

use bytes::Bytes;
use kvorum_frontend::Feed;
use kvorum_journal::{Cursor, Event, Range};

use super::{WatchError, feed};

/// The entries that the search reads first. Each further round reads twice as many before them.
const FIRST_ENTRIES: u64 = 64;

/// The latest delete, expiry or eviction of `key` whose version is at most `up_to`. `None` if the
/// journal no longer has it, or cannot be read.
pub(crate) async fn find(journal: Feed, key: Bytes, up_to: u64) -> Option<Event> {
    let keys = Range::of_key(key);
    let mut until = feed::poll(journal, None, &keys, 0, true).await.ok()?.next;
    let mut entries = FIRST_ENTRIES;
    let mut is_near_start = false;
    while entries > 0 {
        let from = Cursor::new(until.position.saturating_sub(entries).max(1), 0);
        if from >= until {
            break;
        }
        match last_between(journal, &keys, from, until, up_to).await {
            Ok(Some(event)) => return Some(event),
            Ok(None) => {
                until = from;
                if !is_near_start {
                    entries *= 2;
                }
            }
            // The retained entries begin within this round's, so it is halved until it fits.
            Err(WatchError::Expired) => {
                is_near_start = true;
                entries /= 2;
            }
            Err(_) => break,
        }
    }
    None
}

async fn last_between(
    journal: Feed,
    keys: &Range,
    mut from: Cursor,
    until: Cursor,
    up_to: u64,
) -> Result<Option<Event>, WatchError> {
    let mut last = None;
    while from < until {
        let changes = feed::poll(journal, Some(from), keys, 0, true).await?;
        let is_removal = |event: &Event| event.row.is_none() && event.version <= up_to;
        last = changes.events.into_iter().rfind(is_removal).or(last);
        if changes.next <= from {
            break;
        }
        from = changes.next;
    }
    Ok(last)
}
