//! The memory of all responses, from the first reply of a shard until the last byte is sent. The
//! node's own limit is for each connection, and an HTTP client opens one for each request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::lock;
use kvorum_frontend::memory::{Allowance, BodyCharge};
use kvorum_frontend::remote::Remote;
use tokio::time::Instant;

use crate::error::{ApiError, Code};

/// A response of up to this size is not counted, so that large ones cannot hold it up.
const SMALL_BYTES: usize = 16 << 10;
/// The part of `--memory` for larger ones, and its minimum, which holds any single response.
const MEMORY_SHARE: u64 = 8;
const MIN_BYTES: usize = 24 << 20;
/// How long a client may take for a response while others need the memory.
const PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Downloads {
    max_bytes: usize,
    state: Mutex<State>,
}

struct State {
    memory: BodyCharge,
    /// The complete responses, oldest first.
    unsent: BTreeMap<u64, Unsent>,
    numbered: u64,
}

struct Unsent {
    bytes: usize,
    since: Instant,
    remote: Remote,
}

/// The replies from which one response is being built.
pub(crate) struct Download<'a> {
    downloads: &'a Downloads,
    bytes: usize,
    counted: usize,
}

impl Downloads {
    pub(crate) fn new(memory_budget: u64, allowance: &Arc<Allowance>) -> Arc<Self> {
        let max_bytes = MIN_BYTES.max((memory_budget / MEMORY_SHARE) as usize);
        let memory = BodyCharge::new(allowance);
        let state = State { memory, unsent: BTreeMap::new(), numbered: 0 };
        Arc::new(Self { max_bytes, state: Mutex::new(state) })
    }

    pub(crate) fn start(&self) -> Download<'_> {
        Download { downloads: self, bytes: 0, counted: 0 }
    }

    /// Counts a body until the transport drops it. It may be the result of a write, so it is never
    /// refused.
    pub(crate) fn hold(self: &Arc<Self>, body: Bytes, remote: &Remote) -> Bytes {
        if body.len() <= SMALL_BYTES {
            return body;
        }
        let mut state = lock(&self.state);
        state.shrink_to(self.max_bytes);
        state.memory.add(body.len());
        state.numbered += 1;
        let number = state.numbered;
        let unsent = Unsent { bytes: body.len(), since: Instant::now(), remote: remote.clone() };
        state.unsent.insert(number, unsent);
        Bytes::from_owner(HeldBody { body, number, downloads: Arc::clone(self) })
    }
}

impl State {
    /// Disconnects the clients that have been slow for longest, and returns whether that suffices.
    fn shrink_to(&mut self, max_bytes: usize) -> bool {
        while self.memory.bytes() > max_bytes
            && let Some(oldest) = self.unsent.first_entry()
            && oldest.get().since.elapsed() >= PATIENCE
        {
            let oldest = oldest.remove();
            oldest.remote.disconnect("it does not read its response, and others need the memory");
            self.memory.release(oldest.bytes);
        }
        self.memory.bytes() <= max_bytes
    }
}

impl Download<'_> {
    /// Counts the reply to a read, or refuses it.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), ApiError> {
        let total = self.bytes + bytes;
        if total > SMALL_BYTES {
            let more = total - self.counted;
            let mut state = lock(&self.downloads.state);
            if !state.shrink_to(self.downloads.max_bytes.saturating_sub(more)) {
                let why = "too many large responses are unread; try again, or use another node";
                return Err(ApiError::new(&Code::OVERLOADED, why));
            }
            if !state.memory.has_room_for(more) {
                let why = "large commands on other ports use this node's memory; try again, or \
                           use another node";
                return Err(ApiError::new(&Code::OVERLOADED, why));
            }
            state.memory.add(more);
            self.counted = total;
        }
        self.bytes = total;
        Ok(())
    }
}

impl Drop for Download<'_> {
    fn drop(&mut self) {
        if self.counted > 0 {
            lock(&self.downloads.state).memory.release(self.counted);
        }
    }
}

struct HeldBody {
    body: Bytes,
    number: u64,
    downloads: Arc<Downloads>,
}

impl AsRef<[u8]> for HeldBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for HeldBody {
    fn drop(&mut self) {
        let mut state = lock(&self.downloads.state);
        if let Some(unsent) = state.unsent.remove(&self.number) {
            state.memory.release(unsent.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use kvorum_frontend::remote::Transport;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unread_response_holds_up_only_large_ones_and_then_loses_its_connection() {
        let downloads = Downloads::new(0, &Allowance::new(0));
        let (remote, mut closed) = Remote::new(None, Transport::Plaintext);
        let unread = downloads.hold(vec![0; MIN_BYTES].into(), &remote);
        let mut download = downloads.start();
        download.grow(SMALL_BYTES).unwrap();
        assert_eq!(download.grow(1).unwrap_err().code, &Code::OVERLOADED);
        assert!((&mut closed).now_or_never().is_none());

        tokio::time::advance(PATIENCE).await;
        download.grow(1).unwrap();
        assert!(closed.now_or_never().is_some());

        let sent = downloads.hold(unread.clone(), &remote);
        drop((download, unread, sent));
        assert_eq!(lock(&downloads.state).memory.bytes(), 0);
    }
}
