//! The memory of responses, from the reply of a shard until the last byte is sent. Only its client
//! can free it, so one that does not read is disconnected when others need the memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Allowance, Charge, SMALL_MESSAGE_BYTES, Share, lock};
use crate::remote::Remote;

/// How long a client may leave a response unread while others need the memory.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);
/// What a connection may always have unread. Its own charge covers that.
const FREE_BYTES: usize = 4 << 10;
/// A connection with more than this unread leaves half of the memory to the others.
const MODEST_BYTES: usize = 256 << 10;

/// Responses for one client, until this is dropped.
#[derive(Debug)]
pub struct Download {
    charge: Charge,
    remote: Remote,
    /// Its key in [`Unread`].
    number: Option<u64>,
}

/// The downloads that wait for their clients, oldest first.
#[derive(Debug, Default)]
pub(super) struct Unread {
    offers: BTreeMap<u64, Offer>,
    numbered: u64,
}

#[derive(Debug)]
struct Offer {
    bytes: usize,
    since: Instant,
    remote: Remote,
}

impl Download {
    /// The message for a read whose response does not fit.
    pub const REFUSAL: &str = "too many responses are waiting to be read; read them, send fewer \
                               requests at a time, or use another node";

    /// A download of nothing yet.
    pub fn new(allowance: &Arc<Allowance>, remote: Remote) -> Self {
        Self { charge: Charge::new(allowance, 0), remote, number: None }
    }

    /// Counts bytes until the transport drops them. They may be the result of a write, so they are
    /// never refused.
    pub fn hold(allowance: &Arc<Allowance>, remote: &Remote, bytes: Bytes) -> Bytes {
        let mut download = Self::new(allowance, remote.clone());
        download.set(bytes.len());
        download.offer();
        Bytes::from_owner(Held { bytes, _download: download })
    }

    pub fn bytes(&self) -> usize {
        self.charge.bytes()
    }

    /// Whether the client may get `bytes` more. Slow clients may be disconnected for that.
    pub fn make_room(&self, bytes: usize) -> bool {
        let unread = self.remote.unread_bytes();
        let share = if unread > MODEST_BYTES { Share::Half } else { Share::of_response(bytes) };
        unread + bytes <= FREE_BYTES || self.charge.allowance.make_room(bytes, share)
    }

    /// The same for the outcome of a write, which may use the memory that reads have to leave.
    pub fn make_room_for_outcome(&self, bytes: usize) -> bool {
        bytes <= SMALL_MESSAGE_BYTES || self.charge.allowance.make_room(bytes, Share::All)
    }

    /// Counts the reply to a read, and returns whether it fits.
    #[must_use]
    pub fn try_add(&mut self, bytes: usize) -> bool {
        let fits = self.make_room(bytes);
        if fits {
            self.set(self.bytes() + bytes);
        }
        fits
    }

    /// Changes the amount, even beyond the limit. A lower one shows that the client reads, so it
    /// ends the [offer](Self::offer).
    pub fn set(&mut self, bytes: usize) {
        let before = self.bytes();
        if bytes == before {
            return;
        }
        self.remote.unread().fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        self.charge.set(bytes);
        if let Some(number) = self.number.take_if(|_| bytes < before) {
            lock(&self.charge.allowance.downloads).offers.remove(&number);
        }
    }

    /// Notes that the bytes now wait for nothing but the client.
    pub fn offer(&mut self) {
        let bytes = self.bytes();
        if bytes == 0 || self.remote.unread_bytes() <= SMALL_MESSAGE_BYTES {
            return;
        }
        let unread = &mut *lock(&self.charge.allowance.downloads);
        let number = *self.number.get_or_insert_with(|| {
            unread.numbered += 1;
            unread.numbered
        });
        let new_offer = || Offer { bytes, since: Instant::now(), remote: self.remote.clone() };
        unread.offers.entry(number).or_insert_with(new_offer).bytes = bytes;
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Unread {
    /// Disconnects the clients that have been slow for longest, and returns whether that frees
    /// `bytes`.
    pub(super) fn evict(&mut self, bytes: usize) -> bool {
        let mut freed = 0;
        while freed < bytes
            && let Some(oldest) = self.offers.first_entry()
            && oldest.get().since.elapsed() >= PATIENCE
        {
            let oldest = oldest.remove();
            oldest.remote.disconnect("it does not read its responses, and others need the memory");
            freed += oldest.bytes;
        }
        freed >= bytes
    }
}

struct Held {
    bytes: Bytes,
    _download: Download,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
