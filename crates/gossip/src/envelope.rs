//! The envelope around a message: a cluster tag and an optional message authentication code (MAC).
//!
//! ```text
//! envelope = version:u8 (1) authenticated:u8 tag:bytes message [mac:16]
//! mac      = blake3 keyed hash of all preceding bytes, truncated to 16 bytes
//! ```

use alloc::vec::Vec;
use core::fmt;

use crate::codec::{Codec, Reader, bytes_len, put_bytes};
use crate::error::{DecodeError, OpenError};
use crate::message::Message;

/// The format version that this crate reads and writes.
const VERSION: u8 = 1;
const MAC_BYTES: usize = 16;
/// Maximum length of a cluster tag.
const MAX_TAG_BYTES: usize = 16;
/// Maximum overhead of an envelope.
pub(crate) const ENVELOPE_BYTES: usize = 2 + 1 + MAX_TAG_BYTES + MAC_BYTES;

/// Identifies a cluster: up to 16 bytes, for example a UUID or a short name.
///
/// The default, empty tag is used by a joining node that does not yet know which cluster its seeds
/// belong to.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterTag {
    len: u8,
    bytes: [u8; MAX_TAG_BYTES],
}

impl ClusterTag {
    /// Creates a tag. Returns `None` if `tag` is longer than 16 bytes.
    #[must_use]
    pub fn new(tag: &[u8]) -> Option<Self> {
        let mut bytes = [0; MAX_TAG_BYTES];
        bytes.get_mut(..tag.len())?.copy_from_slice(tag);
        Some(Self { len: tag.len() as u8, bytes })
    }

    /// Returns the tag's bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

impl From<u128> for ClusterTag {
    fn from(number: u128) -> Self {
        Self { len: MAX_TAG_BYTES as u8, bytes: number.to_be_bytes() }
    }
}

impl fmt::Display for ClusterTag {
    /// Formats the tag as text if it is printable, and as hexadecimal otherwise.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match core::str::from_utf8(self.as_bytes()) {
            Ok("") => f.write_str("(none yet)"),
            Ok(text) if text.chars().all(|c| c.is_ascii_graphic()) => f.write_str(text),
            _ => self.as_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}")),
        }
    }
}

impl fmt::Debug for ClusterTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterTag({self})")
    }
}

/// Wraps outgoing messages for one cluster, and validates incoming ones.
///
/// With a key, each message carries a MAC, so it cannot be forged or modified without the key.
/// Messages are not encrypted. Replays are not prevented either, but are harmless: records only
/// grow, so an old record changes nothing, an old heartbeat does not count as liveness, and the
/// response goes to the address that the member had. At worst, a node that has forgotten a member,
/// and whose death certificate for it has expired, probes that member again and soon finds it
/// unresponsive.
///
/// ```
/// use kvorum_gossip::{ClusterTag, Envelope, Message, OpenError};
///
/// # fn main() -> Result<(), OpenError> {
/// # let setup = kvorum_gossip::Setup::new(1, 7);
/// # let node =
/// #     kvorum_gossip::Gossip::<u32, u32>::new(Default::default(), setup, Default::default());
/// # let (mut node, mut out) = (node.unwrap(), vec![]);
/// # node.handle(Default::default(), kvorum_gossip::Input::Contact(9), &mut out);
/// # let Some(kvorum_gossip::Effect::Send { message, .. }) = out.pop() else { panic!() };
/// let (ours, theirs) = (ClusterTag::from(7), ClusterTag::from(8));
/// let bytes = Envelope::new(ours).with_key([1; 32]).seal(&message);
/// assert_eq!(Envelope::new(ours).with_key([1; 32]).open(&bytes)?, message);
///
/// let open = |envelope: Envelope| envelope.open::<u32, u32>(&bytes).unwrap_err();
/// assert_eq!(open(Envelope::new(ours).with_key([2; 32])), OpenError::NotAuthenticated);
/// assert_eq!(open(Envelope::new(ours)), OpenError::NoKeyHere);
/// assert_eq!(open(Envelope::new(theirs).with_key([1; 32])), OpenError::OtherCluster(ours));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Envelope {
    tag: ClusterTag,
    key: Option<[u8; 32]>,
}

impl fmt::Debug for Envelope {
    /// Omits the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Envelope")
            .field("tag", &self.tag)
            .field("key", &self.key.map(|_| "secret"))
            .finish()
    }
}

impl Envelope {
    /// Creates an unauthenticated envelope for the cluster with this tag.
    ///
    /// With the empty tag, the envelope accepts messages from any cluster, and any cluster accepts
    /// its messages. This lets a node join and learn the cluster's tag from
    /// [`tag_of`](Envelope::tag_of). Messages from other nodes with the empty tag are rejected.
    #[must_use]
    pub fn new(tag: ClusterTag) -> Self {
        Self { tag, key: None }
    }

    /// Enables authentication with a key that all members must share.
    #[must_use]
    pub fn with_key(self, key: [u8; 32]) -> Self {
        Self { key: Some(key), ..self }
    }

    /// Encodes a message for sending. The result is at most
    /// [`Config::message_bytes`](crate::Config::message_bytes) long.
    #[must_use]
    pub fn seal<I: Codec, A: Codec>(&self, message: &Message<I, A>) -> Vec<u8> {
        let len = 2 + bytes_len(self.tag.as_bytes()) + message.encoded_len() + MAC_BYTES;
        let mut bytes = Vec::with_capacity(len);
        bytes.extend([VERSION, u8::from(self.key.is_some())]);
        put_bytes(self.tag.as_bytes(), &mut bytes);
        message.encode(&mut bytes);
        if let Some(key) = &self.key {
            let mac = mac(key, &bytes);
            bytes.extend_from_slice(&mac);
        }
        bytes
    }

    /// Validates and decodes a received message.
    ///
    /// # Errors
    ///
    /// Fails if the message belongs to another cluster, fails authentication, or is malformed.
    pub fn open<I: Codec, A: Codec>(&self, bytes: &[u8]) -> Result<Message<I, A>, OpenError> {
        let Opened { authenticated, tag, body } = head(bytes)?;
        let is_joining = |tag: ClusterTag| tag == ClusterTag::default();
        // One joining node cannot admit another.
        if is_joining(tag) && is_joining(self.tag)
            || tag != self.tag && !is_joining(tag) && !is_joining(self.tag)
        {
            return Err(OpenError::OtherCluster(tag));
        }
        let body = match (&self.key, authenticated) {
            (None, false) => body,
            (None, true) => return Err(OpenError::NoKeyHere),
            (Some(_), false) => return Err(OpenError::NotAuthenticated),
            (Some(key), true) => {
                let (signed, code) =
                    bytes.split_last_chunk::<MAC_BYTES>().ok_or(DecodeError::Truncated)?;
                let (body, _) =
                    body.split_last_chunk::<MAC_BYTES>().ok_or(DecodeError::Truncated)?;
                // Compare in constant time, so that timing does not reveal how many bytes matched.
                let differ =
                    mac(key, signed).iter().zip(code).fold(0, |differ, (a, b)| differ | (a ^ b));
                if differ != 0 {
                    return Err(OpenError::NotAuthenticated);
                }
                body
            }
        };
        Ok(Message::decode(body)?)
    }

    /// Returns the cluster tag in `bytes`, or `None` if they do not start with a valid envelope
    /// header. The tag is unverified until [`open`](Envelope::open) succeeds.
    #[must_use]
    pub fn tag_of(bytes: &[u8]) -> Option<ClusterTag> {
        head(bytes).ok().map(|head| head.tag)
    }
}

struct Opened<'a> {
    authenticated: bool,
    tag: ClusterTag,
    /// The message, followed by the MAC if there is one.
    body: &'a [u8],
}

fn head(bytes: &[u8]) -> Result<Opened<'_>, OpenError> {
    let mut reader = Reader::new(bytes);
    let version = reader.byte()?;
    if version != VERSION {
        return Err(OpenError::UnknownVersion(version));
    }
    let authenticated = match reader.byte()? {
        0 => false,
        1 => true,
        tag => return Err(DecodeError::UnknownTag(tag).into()),
    };
    let tag = ClusterTag::new(reader.bytes(MAX_TAG_BYTES)?)
        .ok_or(DecodeError::TooLong { limit: MAX_TAG_BYTES })?;
    Ok(Opened { authenticated, tag, body: &bytes[bytes.len() - reader.remaining()..] })
}

fn mac(key: &[u8; 32], bytes: &[u8]) -> [u8; MAC_BYTES] {
    let hash = blake3::keyed_hash(key, bytes);
    let mut mac = [0; MAC_BYTES];
    mac.copy_from_slice(&hash.as_bytes()[..MAC_BYTES]);
    mac
}

#[cfg(test)]
mod tests;
