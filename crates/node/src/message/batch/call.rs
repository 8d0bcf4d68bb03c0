//! The packed form of a forwarded call, such as a Redis command, and of its outcome.
//!
//! ```text
//! call:    id (8) | anchor's storage id (4) | anchor's version (8) | hops (1) | needs space (1) |
//!          input
//! outcome: applied (1) | version (8) | has expiry (1) | [expiry (8)] | replica counts (3) | output
//! ```

use core::time::Duration;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use kvorum_record::{KeyspaceId, Status, StoredKey, Unapplied};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::{put_optional, take_optional};
use crate::strong::anchor::Anchor;
use crate::strong::command::Command;
use crate::strong::{KeyCommand, Outcome, Update};
use crate::{Attempt, ClientOperation, ClientRequest, Replicas};

/// The first attempt of an anchored call.
pub(super) struct PackedCall<'a> {
    keyspace: KeyspaceId,
    key: &'a [u8],
    id: u64,
    anchor: Anchor,
    hops: u8,
    needs_space: bool,
    input: &'a [u8],
}

impl<'a> PackedCall<'a> {
    pub(super) fn of(request: &'a ClientRequest) -> Option<Self> {
        // The packed form has no room for the mark.
        if request.is_bulk {
            return None;
        }
        let ClientOperation::Command(KeyCommand {
            ref key,
            command: Command::Anchored(Update::Call { call: ref input, needs_space }, anchor),
            attempt: Some(Attempt { id, retried_after_ms: None, first_asked: None }),
            hops,
            journal: None,
        }) = request.operation
        else {
            return None;
        };
        let keyspace = request.keyspace;
        Some(Self { keyspace, key, id, anchor, hops, needs_space, input })
    }

    /// Encodes the key under the keyspace's id, and then the call. Returns the length of the key.
    pub(super) fn put(&self, out: &mut Vec<u8>, partition: PartitionId) -> usize {
        let key = StoredKey::new(self.keyspace, partition, self.key);
        out.put_slice(key.as_bytes());
        out.put_u64(self.id);
        out.put_u32(self.anchor.storage_id.0);
        out.put_u64(self.anchor.version.to_bits());
        out.put_slice(&[self.hops, self.needs_space.into()]);
        out.put_slice(self.input);
        key.as_bytes().len()
    }
}

/// The request has no timeout, because its entry has a deadline.
pub(super) fn take_request(
    packed: &Bytes,
    key: &StoredKey,
    mut content: &[u8],
) -> Result<ClientRequest, TryGetError> {
    let id = content.try_get_u64()?;
    let anchor = Anchor {
        storage_id: KeyspaceId(content.try_get_u32()?),
        version: Timestamp::from_bits(content.try_get_u64()?),
    };
    let hops = content.try_get_u8()?;
    let needs_space = content.try_get_u8()? != 0;
    let update = Update::Call { call: packed.slice_ref(content), needs_space };
    let command = KeyCommand {
        key: key.key(),
        command: Command::Anchored(update, anchor),
        attempt: Some(Attempt { id, retried_after_ms: None, first_asked: None }),
        hops,
        journal: None,
    };
    Ok(ClientRequest::new(key.keyspace(), Duration::MAX, ClientOperation::Command(command)))
}

/// Whether an outcome has a packed form.
pub(super) fn is_usual(outcome: &Outcome) -> bool {
    matches!(outcome.status, Status::Applied | Status::Unapplied(_))
        && outcome.found.is_none()
        && !outcome.replicas.sloppy
}

pub(super) fn put_outcome(out: &mut Vec<u8>, outcome: &Outcome) {
    let Replicas { wanted, answered, agreed, .. } = outcome.replicas;
    out.put_u8((outcome.status == Status::Applied).into());
    out.put_u64(outcome.version.to_bits());
    put_optional(out, outcome.expires_at_ms);
    out.put_slice(&[wanted, answered, agreed]);
    out.put_slice(&outcome.output);
}

pub(super) fn take_outcome(packed: &Bytes, mut content: &[u8]) -> Result<Outcome, TryGetError> {
    Ok(Outcome {
        status: if content.try_get_u8()? == 0 {
            Status::Unapplied(Unapplied::Unstated)
        } else {
            Status::Applied
        },
        version: Timestamp::from_bits(content.try_get_u64()?),
        expires_at_ms: take_optional(&mut content)?,
        replicas: Replicas {
            wanted: content.try_get_u8()?,
            answered: content.try_get_u8()?,
            agreed: content.try_get_u8()?,
            sloppy: false,
        },
        output: packed.slice_ref(content),
        found: None,
    })
}
