//! Authenticates peers without TLS, with a MAC derived from the cluster key. Versions before peer
//! protocol 10 know only this form, so it is used until the cluster requires TLS. There is no
//! encryption and no replay protection.
//!
//! Without a key, no MAC is sent and any message that has one is rejected.

use std::fmt::Write;

use bytes::Bytes;
use kvorum_node::{ClusterId, NodeId, ShardIndex};
use kvorum_wire::internal::v1;

use crate::peer::cluster_key::ClusterKey;
use crate::peer::rejection::Rejection;

const SEAL_BYTES: usize = 16;

/// Adds MACs to outgoing messages and verifies incoming ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seal {
    /// The first signs, and all verify.
    keys: Vec<Keys>,
}

#[derive(Clone)]
struct Keys {
    frames: [u8; 32],
    lanes: [u8; 32],
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Keys(secret)")
    }
}

impl Seal {
    pub(crate) fn new(keys: &[ClusterKey]) -> Self {
        let derive = |ClusterKey(key): &ClusterKey| Keys {
            frames: blake3::derive_key("kvorum v1 control frame", key),
            lanes: blake3::derive_key("kvorum v1 lane", key),
        };
        Self { keys: keys.iter().map(derive).collect() }
    }

    /// Adds the MAC to an encoded control frame, if there is a key.
    pub(crate) fn seal(&self, frame: Bytes) -> v1::SealedFrame {
        let seal = self.keys.first().map(|keys| mac(&keys.frames, &frame).to_vec());
        v1::SealedFrame { frame, seal: seal.unwrap_or_default().into() }
    }

    pub(crate) fn check_frame(&self, sealed: &v1::SealedFrame) -> Result<(), Rejection> {
        self.check(|keys| &keys.frames, &sealed.frame, &sealed.seal)
    }

    /// The MAC for a data connection's metadata, if there is a key.
    pub(crate) fn of_lane(
        &self,
        cluster: Option<ClusterId>,
        node: NodeId,
        shard: ShardIndex,
    ) -> Option<String> {
        let seal = mac(&self.keys.first()?.lanes, &lane(cluster, node, shard));
        Some(seal.iter().fold(String::new(), |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        }))
    }

    pub(crate) fn check_lane(
        &self,
        cluster: Option<ClusterId>,
        node: NodeId,
        shard: ShardIndex,
        seal: Option<&str>,
    ) -> Result<(), Rejection> {
        let digits = seal.unwrap_or_default().as_bytes();
        let pairs = digits.chunks(2).map(|pair| std::str::from_utf8(pair).ok());
        let bytes: Option<Vec<u8>> = pairs.map(|pair| u8::from_str_radix(pair?, 16).ok()).collect();
        let bytes = bytes.filter(|bytes| bytes.len() <= SEAL_BYTES).ok_or(Rejection::Malformed)?;
        self.check(|keys| &keys.lanes, &lane(cluster, node, shard), &bytes)
    }

    fn check(
        &self,
        key: impl Fn(&Keys) -> &[u8; 32],
        bytes: &[u8],
        seal: &[u8],
    ) -> Result<(), Rejection> {
        let matches = |keys: &Keys| {
            // Compare in constant time.
            let ours = mac(key(keys), bytes);
            let differ = ours.iter().zip(seal).fold(0, |differ, (a, b)| differ | (a ^ b));
            differ == 0 && seal.len() == SEAL_BYTES
        };
        match (self.keys.is_empty(), seal.is_empty()) {
            (true, true) => Ok(()),
            (true, false) => Err(Rejection::NoKeyHere),
            (false, true) => Err(Rejection::Unsealed),
            (false, false) if self.keys.iter().any(matches) => Ok(()),
            (false, false) => Err(Rejection::OtherKey),
        }
    }
}

fn lane(cluster: Option<ClusterId>, node: NodeId, shard: ShardIndex) -> [u8; 24] {
    let mut bytes = [0; 24];
    let numbers = [cluster.map_or(0, |cluster| cluster.0), node.0, shard.0.into()];
    bytes
        .as_chunks_mut::<8>()
        .0
        .iter_mut()
        .zip(numbers)
        .for_each(|(to, number)| *to = number.to_be_bytes());
    bytes
}

fn mac(key: &[u8; 32], bytes: &[u8]) -> [u8; SEAL_BYTES] {
    let hash = blake3::keyed_hash(key, bytes);
    let mut mac = [0; SEAL_BYTES];
    mac.copy_from_slice(&hash.as_bytes()[..SEAL_BYTES]);
    mac
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: u8) -> Seal {
        Seal::new(&[ClusterKey([key; 32])])
    }

    fn frame() -> Bytes {
        Bytes::from_static(b"a frame")
    }

    #[test]
    fn only_the_same_key_verifies_and_errors_are_distinct() {
        let none = Seal::default();
        assert_eq!(with(1).check_frame(&with(1).seal(frame())), Ok(()));
        assert_eq!(none.check_frame(&none.seal(frame())), Ok(()));
        assert_eq!(with(1).check_frame(&with(2).seal(frame())), Err(Rejection::OtherKey));
        assert_eq!(with(1).check_frame(&none.seal(frame())), Err(Rejection::Unsealed));
        assert_eq!(none.check_frame(&with(1).seal(frame())), Err(Rejection::NoKeyHere));
    }

    #[test]
    fn the_first_key_signs_and_all_verify() {
        let both = Seal::new(&[ClusterKey([1; 32]), ClusterKey([2; 32])]);
        assert_eq!(both.seal(frame()), with(1).seal(frame()));
        assert_eq!(both.check_frame(&with(2).seal(frame())), Ok(()));
        assert_eq!(both.check_frame(&with(3).seal(frame())), Err(Rejection::OtherKey));
    }

    #[test]
    fn no_byte_of_a_sealed_frame_can_be_changed_or_left_out() {
        let sealed = with(1).seal(frame());
        for at in 0..sealed.frame.len() {
            let mut bytes = sealed.frame.to_vec();
            bytes[at] ^= 1;
            let changed = v1::SealedFrame { frame: bytes.into(), ..sealed.clone() };
            assert_eq!(with(1).check_frame(&changed), Err(Rejection::OtherKey));
        }
        for len in 1..SEAL_BYTES {
            let cut = v1::SealedFrame { seal: sealed.seal.slice(..len), ..sealed.clone() };
            assert_eq!(with(1).check_frame(&cut), Err(Rejection::OtherKey), "a MAC of {len} bytes");
        }
        let longer = v1::SealedFrame { seal: [&sealed.seal[..], &[0]].concat().into(), ..sealed };
        assert_eq!(with(1).check_frame(&longer), Err(Rejection::OtherKey));
    }

    #[test]
    fn a_connection_mac_is_bound_to_its_cluster_and_node() {
        let (cluster, node, shard) = (Some(ClusterId(1)), NodeId(2), ShardIndex(3));
        let seal = with(1).of_lane(cluster, node, shard);
        assert_eq!(seal.as_ref().map(String::len), Some(2 * SEAL_BYTES));
        let check =
            |key: &Seal, cluster, node| key.check_lane(cluster, node, shard, seal.as_deref());
        assert_eq!(check(&with(1), cluster, node), Ok(()));
        assert_eq!(check(&with(1), cluster, NodeId(3)), Err(Rejection::OtherKey));
        assert_eq!(check(&with(1), None, node), Err(Rejection::OtherKey));
        assert_eq!(check(&with(2), cluster, node), Err(Rejection::OtherKey));
        assert_eq!(check(&Seal::default(), cluster, node), Err(Rejection::NoKeyHere));
        assert_eq!(with(1).check_lane(cluster, node, shard, None), Err(Rejection::Unsealed));
        assert_eq!(Seal::default().of_lane(cluster, node, shard), None);
        assert_eq!(Seal::default().check_lane(cluster, node, shard, None), Ok(()));
        for evil in ["xy", "abc", "+1", "é", &"a".repeat(1000)] {
            assert!(with(1).check_lane(cluster, node, shard, Some(evil)).is_err(), "{evil}");
        }
    }

    #[test]
    fn frames_and_connections_use_different_derived_keys() {
        let Keys { frames, lanes } = with(1).keys.remove(0);
        assert!(frames != lanes && frames != [1; 32]);
    }
}
