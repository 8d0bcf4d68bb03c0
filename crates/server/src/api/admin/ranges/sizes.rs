//! The sizes of the ranges that are too large to read during a request. One at a time is read in
//! the background, and only after a client has asked for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::lock;
use kvorum_journal::Range;
use kvorum_record::KeyspaceId;
use tokio::time::{Instant, sleep};

use crate::api::ranges::Journals;

/// A measurement pauses after each such part, for as long as the part took.
const PART_BYTES: u64 = 4 << 20;
/// A range is read again after this many times as long as that took, but not sooner than
/// [`SHORTEST_PAUSE`].
const PAUSE_FACTOR: u32 = 10;
const SHORTEST_PAUSE: Duration = Duration::from_secs(5);
/// A size is forgotten this long after it was due again.
const MAX_OVERDUE: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct RangeSizes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    known: BTreeMap<RangeId, RangeSize>,
    is_measuring: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RangeId {
    storage_id: KeyspaceId,
    start: Bytes,
    end: Option<Bytes>,
}

#[derive(Clone, Copy)]
pub(super) struct RangeSize {
    pub(super) keys: u64,
    pub(super) bytes: u64,
    pub(super) measured_at: Instant,
    due_at: Instant,
}

impl RangeSizes {
    /// The last known size of a range. Starts a measurement if one is due, and so must run on a
    /// shard thread.
    pub(super) fn get(
        &self,
        journals: &Journals,
        journal: u32,
        range: &Range,
    ) -> Option<RangeSize> {
        let id = RangeId {
            storage_id: journals.storage_id,
            start: range.start.clone(),
            end: range.end.clone(),
        };
        let now = Instant::now();
        let mut state = lock(&self.0);
        state.known.retain(|_, size| now < size.due_at + MAX_OVERDUE);
        let size = state.known.get(&id).copied();
        if !state.is_measuring && size.is_none_or(|size| size.due_at <= now) {
            state.is_measuring = true;
            let shared = Arc::clone(&self.0);
            let measurement = measure(journals.clone(), journal, range.clone());
            tokio::spawn(async move {
                let size = measurement.await;
                let mut state = lock(&shared);
                state.is_measuring = false;
                if let Some(size) = size {
                    state.known.insert(id, size);
                }
            });
        }
        size
    }
}

/// `None` if the journal does not respond, or no longer has the range.
async fn measure(journals: Journals, journal: u32, mut rest: Range) -> Option<RangeSize> {
    let began = Instant::now();
    let mut keys = 0;
    let mut bytes = 0;
    loop {
        let part_began = Instant::now();
        let part = journals.measure(journal, &rest, PART_BYTES).await?;
        for bucket in &part.buckets {
            keys += bucket.keys;
            bytes += bucket.bytes;
        }
        let Some(last) = part.resume_after else { break };
        rest.start = [&last[..], &[0]].concat().into();
        sleep(part_began.elapsed()).await;
    }
    let measured_at = Instant::now();
    let due_at = measured_at + (began.elapsed() * PAUSE_FACTOR).max(SHORTEST_PAUSE);
    Some(RangeSize { keys, bytes, measured_at, due_at })
}
