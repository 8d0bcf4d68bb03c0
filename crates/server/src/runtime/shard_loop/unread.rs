//! Answers to single calls that their callers have not read yet. A session is answered no more
//! before it has read; single calls know nothing of each other, and one connection may have
//! hundreds of them. So they count against the same bound as what sessions have not read, from the
//! moment when there is an answer until its last byte has left.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use kvorum_wire::v1;
use tonic::Response;
use tonic::body::Body;

use super::sessions::{Sessions, UNREAD_BYTES};
use crate::runtime::shard_loop;

/// An answer to a single call.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) response: v1::Response,
    pub(crate) unread: Unread,
}

/// What answers weigh that one caller has not read. They count until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Unread {
    caller: Option<SocketAddr>,
    weight: usize,
}

impl Unread {
    /// Takes over what another answer to the same caller weighs.
    pub(crate) fn add(&mut self, mut other: Self) {
        if other.weight > 0 {
            self.caller = other.caller;
            self.weight += std::mem::take(&mut other.weight);
        }
    }

    /// An answer that weighs so much until it has left.
    pub(crate) fn until_read<T>(self, answer: T) -> Response<T> {
        let mut response = Response::new(answer);
        response.extensions_mut().insert(Arc::new(self));
        response
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        if self.weight > 0 {
            shard_loop::with(|shard_loop| shard_loop.sessions.caller_has_read(self));
        }
    }
}

/// A part of an answer, which is dropped when it has left.
struct Part {
    bytes: Bytes,
    _unread: Arc<Unread>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Ties what counts to the bytes of the answer: the transport takes them all at once, however
/// little of them its client reads.
pub(crate) fn keep_until_read(response: http::Response<Body>) -> http::Response<Body> {
    let (mut parts, body) = response.into_parts();
    let Some(unread) = parts.extensions.remove::<Arc<Unread>>() else {
        return http::Response::from_parts(parts, body);
    };
    let body = body.map_frame(move |frame| {
        frame.map_data(|bytes| Bytes::from_owner(Part { bytes, _unread: Arc::clone(&unread) }))
    });
    http::Response::from_parts(parts, Body::new(body))
}

impl Sessions {
    /// Counts an answer to this caller, unless too much has not been read. What weighs nothing is
    /// always given: it tells what became of a write.
    pub(super) fn keep(&mut self, caller: Option<SocketAddr>, weight: usize) -> Option<Unread> {
        if weight == 0 {
            return Some(Unread::default());
        }
        let share = UNREAD_BYTES / (self.callers.len() + 1);
        let held = self.callers.get(&caller).copied().unwrap_or(0);
        if self.unread + weight > UNREAD_BYTES && held > share {
            return None;
        }
        *self.callers.entry(caller).or_default() += weight;
        self.unread += weight;
        Some(Unread { caller, weight })
    }

    /// So much counts no more.
    pub(super) fn caller_has_read(&mut self, unread: &mut Unread) {
        let weight = std::mem::take(&mut unread.weight);
        self.unread -= weight;
        if let Some(held) = self.callers.get_mut(&unread.caller) {
            *held -= weight;
            if *held == 0 {
                self.callers.remove(&unread.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_node::ShardIndex;

    use super::*;

    #[test]
    fn who_does_not_read_is_refused_values_and_nothing_is_left_when_all_is_read() {
        let mut sessions = Sessions::new(ShardIndex(0));
        let caller = |port| Some(SocketAddr::from(([127, 0, 0, 1], port)));
        let (slow, quick, value) = (caller(1), caller(2), 4 << 20);
        // No shard runs here, whom it would tell when it is dropped.
        let mut held = std::mem::ManuallyDrop::new(Unread::default());
        while let Some(more) = sessions.keep(slow, value) {
            held.add(more);
            // As an answer that was refused, or a write's.
            held.add(Unread::default());
        }
        assert!(held.weight >= UNREAD_BYTES && held.weight <= UNREAD_BYTES + value);
        assert!(sessions.keep(slow, 0).is_some(), "what became of a write is always told");
        let mut other = std::mem::ManuallyDrop::new(sessions.keep(quick, value).unwrap());
        sessions.caller_has_read(&mut other);
        sessions.caller_has_read(&mut held);
        assert_eq!((sessions.unread, sessions.callers.len()), (0, 0));
    }
}
