//! What a data connection reads from frames and adds to them. `kvorum-node` converts the messages.

use std::time::Duration;

use kvorum_node::PeerMessage;
use kvorum_node::codec::{BadFrame, shard_of};
pub(crate) use kvorum_node::codec::{is_request, keys_to_load};
use kvorum_record::{RowVersion, ShardIndex};
use kvorum_wire::v1;
use v1::frame::Message as Wire;

/// A decoded frame. For a response, `shard` is the requesting shard.
#[derive(Debug)]
pub(crate) struct Unpacked {
    pub(crate) shard: ShardIndex,
    pub(crate) row: RowVersion,
    /// How long the sender waits for a response; `None` means no limit.
    pub(crate) timeout: Option<Duration>,
    pub(crate) message: PeerMessage,
}

/// A frame that a peer has sent.
pub(crate) enum Received {
    /// The send time of the following frames, in milliseconds since the connection was opened.
    LeftAt(i64),
    Message(Unpacked),
}

pub(crate) fn receive(frame: v1::Frame) -> Result<Received, BadFrame> {
    match frame.message {
        Some(Wire::LeftMs(ms)) => Ok(Received::LeftAt(i64::try_from(ms).unwrap_or(i64::MAX))),
        _ => Ok(Received::Message(Unpacked {
            shard: shard_of(&frame)?,
            row: RowVersion(frame.row),
            timeout: frame.timeout_ms.map(|ms| Duration::from_millis(ms.into())),
            message: PeerMessage::from_frame(frame)?,
        })),
    }
}

/// A marker frame with the send time of the frames that follow it.
pub(crate) fn leaving(since_open: Duration) -> v1::Frame {
    let left_ms = u64::try_from(since_open.as_millis()).unwrap_or(u64::MAX);
    v1::Frame { message: Some(Wire::LeftMs(left_ms)), ..Default::default() }
}
