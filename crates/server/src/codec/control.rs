//! Converts control plane messages to and from protobuf.

use std::sync::Arc;

use kvorum_control::{ControlBody, ControlMessage, Remembered};
use kvorum_gossip::{self as gossip, DecodeError};
use kvorum_record::{ActorId, ClusterId, DirectoryId, NodeId};
use kvorum_vclock::Timestamp;
use kvorum_wire::v1;
use v1::control_frame::Body as Wire;

use crate::codec::cluster::{
    BadCluster, cluster_from_wire, cluster_to_wire, founder_from_wire, member_to_wire,
    request_from_wire, request_to_wire, version_from_wire, version_to_wire, vote_from_wire,
    vote_to_wire,
};

/// Why a control frame is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadControl {
    /// A required field is missing.
    #[error("it has no {0}")]
    Missing(&'static str),
    /// The gossip message cannot be decoded.
    #[error("its gossip: {0}")]
    Gossip(#[from] DecodeError),
    /// The cluster state or vote is invalid.
    #[error(transparent)]
    Cluster(#[from] BadCluster),
}

/// Overhead that the frame and its headers add to a gossip message, excluding the
/// sender's address.
const FRAME_BYTES: usize = 96;
/// The maximum size of a gossip message on the wire, including its frame.
const MAX_WIRE_BYTES: usize = 1400;

/// The gossip configuration for a node whose advertised address has this length.
pub(crate) fn gossip_config(address_len: usize) -> gossip::Config {
    const MIN_MESSAGE_BYTES: usize = 1200;
    gossip::Config {
        message_bytes: (MAX_WIRE_BYTES - FRAME_BYTES - address_len).max(MIN_MESSAGE_BYTES),
        ..gossip::Config::default()
    }
}

pub(crate) fn control_frame(message: ControlMessage) -> v1::ControlFrame {
    let body = match message.body {
        ControlBody::Gossip(message) => {
            let mut bytes = Vec::with_capacity(message.encoded_len());
            message.encode(&mut bytes);
            Wire::Gossip(bytes.into())
        }
        ControlBody::Recall { actor } => Wire::Recall(v1::Recall { actor: actor.0 }),
        ControlBody::Recalled(Remembered { by, ceiling, saved_ceiling, silent_ms }) => {
            Wire::Recalled(v1::Recalled {
                actor: by.0,
                ceiling: ceiling.map(Timestamp::to_bits),
                saved_ceiling: saved_ceiling.map(Timestamp::to_bits),
                silent_ms,
            })
        }
        ControlBody::Greet { at } => Wire::Greet(v1::Greet { at: at.to_string() }),
        ControlBody::Greeted { at, founder, seeds, protocol } => Wire::Greeted(v1::Greeted {
            protocol,
            at: at.to_string(),
            founder: Some(member_to_wire(&founder.member)),
            directory: founder.directory.0,
            seeds: seeds.iter().map(ToString::to_string).collect(),
        }),
        ControlBody::Locate { name } => Wire::Locate(v1::Locate { name: name.to_string() }),
        ControlBody::Located { name, address } => {
            Wire::Located(v1::Located { name: name.to_string(), address: address.to_string() })
        }
        ControlBody::FetchCluster { have } => {
            Wire::FetchCluster(v1::FetchCluster { have: Some(version_to_wire(have)) })
        }
        ControlBody::Cluster(cluster) => Wire::ClusterState(cluster_to_wire(&cluster)),
        ControlBody::AskVote { version, directory, request } => {
            Wire::AskVote(request_to_wire(version, directory, &request))
        }
        ControlBody::Vote { version, answer } => Wire::Vote(vote_to_wire(version, &answer)),
    };
    v1::ControlFrame {
        cluster: message.cluster.map(|cluster| cluster.0),
        from: message.from.0,
        reply_to: message.reply_to.to_string(),
        clock_ms: message.clock_ms,
        body: Some(body),
    }
}

pub(crate) fn control_message(frame: v1::ControlFrame) -> Result<ControlMessage, BadControl> {
    let body = match frame
        .body
        .ok_or(BadControl::Missing("body of a kind that this version supports"))?
    {
        Wire::Gossip(bytes) => ControlBody::Gossip(gossip::Message::decode(&bytes)?),
        Wire::Recall(recall) => ControlBody::Recall { actor: ActorId(recall.actor) },
        Wire::Recalled(recalled) => ControlBody::Recalled(Remembered {
            by: ActorId(recalled.actor),
            ceiling: recalled.ceiling.map(Timestamp::from_bits),
            saved_ceiling: recalled.saved_ceiling.map(Timestamp::from_bits),
            silent_ms: recalled.silent_ms,
        }),
        Wire::Greet(greet) => ControlBody::Greet { at: greet.at.into() },
        Wire::Greeted(greeted) => ControlBody::Greeted {
            at: greeted.at.as_str().into(),
            seeds: greeted.seeds.iter().map(|seed| seed.as_str().into()).collect(),
            protocol: greeted.protocol,
            founder: founder_from_wire(greeted)?,
        },
        Wire::Locate(locate) => ControlBody::Locate { name: locate.name.into() },
        Wire::Located(v1::Located { name, address }) => {
            ControlBody::Located { name: name.into(), address: address.into() }
        }
        Wire::FetchCluster(fetch) => {
            ControlBody::FetchCluster { have: version_from_wire(fetch.have) }
        }
        Wire::ClusterState(state) => ControlBody::Cluster(Arc::new(cluster_from_wire(state)?)),
        Wire::AskVote(v1::AskVote { version, directory, ballot, accept }) => ControlBody::AskVote {
            version: version_from_wire(version),
            directory: DirectoryId(directory),
            request: request_from_wire(ballot, accept)?,
        },
        Wire::Vote(v1::Vote { version, ballot, answer }) => ControlBody::Vote {
            version: version_from_wire(version),
            answer: vote_from_wire(ballot, answer)?,
        },
    };
    let cluster = frame.cluster.map(ClusterId);
    let (from, clock_ms) = (NodeId(frame.from), frame.clock_ms);
    Ok(ControlMessage { cluster, from, reply_to: frame.reply_to.into(), clock_ms, body })
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::Candidate;
    use kvorum_paxos::{Answer, Ballot, Request};

    use super::*;
    use crate::codec::cluster::tests::cluster;

    /// The message with which a node contacts its seed, with `metadata` entries of node metadata.
    fn gossip(metadata: usize) -> gossip::Message<NodeId, kvorum_cluster::Address> {
        let address = kvorum_cluster::Address::from("127.0.0.1:65535");
        let setup = gossip::Setup::new(NodeId(u64::MAX), address.clone());
        let mut node =
            gossip::Gossip::new(gossip_config(address.len()), setup, Default::default()).unwrap();
        for key in 0..metadata {
            node.set(format!("key-{key}"), vec![7; 200]).unwrap();
        }
        let mut effects = Vec::new();
        node.handle(Default::default(), gossip::Input::Contact("127.0.0.1:2".into()), &mut effects);
        match effects.pop() {
            Some(gossip::Effect::Send { message, .. }) => message,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn every_control_message_round_trips() {
        let cluster = Arc::new(cluster(3));
        let (version, directory) = (cluster.version, DirectoryId(6));
        let founder = Candidate { member: cluster.members()[1].clone(), directory };
        let ballot = Ballot { round: 2, by: ActorId(u64::MAX) };
        let ask = |request| ControlBody::AskVote { version, directory, request };
        let vote = |answer| ControlBody::Vote { version, answer };
        for body in [
            ControlBody::Gossip(gossip(3)),
            ControlBody::Greet { at: "p:9".into() },
            ControlBody::Greeted {
                at: "p:9".into(),
                founder,
                seeds: vec!["p:8".into()],
                protocol: 16,
            },
            ControlBody::Locate { name: "n1".into() },
            ControlBody::Located { name: "n1".into(), address: "p:9".into() },
            ControlBody::FetchCluster { have: version },
            ControlBody::Cluster(Arc::clone(&cluster)),
            ask(Request::Prepare(ballot)),
            ask(Request::Accept(ballot, Arc::clone(&cluster))),
            vote(Answer::Promised { ballot, accepted: None }),
            vote(Answer::Promised { ballot, accepted: Some((ballot, cluster)) }),
            vote(Answer::Accepted(ballot)),
            vote(Answer::Refused { ballot, promised: Ballot { round: 9, by: ActorId(4) } }),
            ControlBody::Recall { actor: ActorId(5) },
            ControlBody::Recalled(Remembered {
                by: ActorId(3),
                ceiling: Some(Timestamp::from_bits(6)),
                saved_ceiling: Some(Timestamp::from_bits(8)),
                silent_ms: Some(7),
            }),
            ControlBody::Recalled(Remembered {
                by: ActorId(3),
                ceiling: None,
                saved_ceiling: None,
                silent_ms: None,
            }),
        ] {
            for cluster in [None, Some(ClusterId(1))] {
                let (from, reply_to, body) = (NodeId(2), "p:2".into(), body.clone());
                let message = ControlMessage { cluster, from, reply_to, clock_ms: 99, body };
                assert_eq!(control_message(control_frame(message.clone())).unwrap(), message);
            }
        }
    }

    #[test]
    fn a_full_gossip_message_with_its_mac_fits_the_limit() {
        let message = gossip(60);
        let body = message.encoded_len();
        assert!(body > 1000, "the message should be full, but has {body} bytes");
        let (from, reply_to) = (NodeId(u64::MAX), "127.0.0.1:65535".into());
        let body = ControlBody::Gossip(message);
        let message = ControlMessage {
            cluster: Some(ClusterId(u64::MAX)),
            from,
            reply_to,
            clock_ms: 1 << 62,
            body,
        };
        let frame = prost::Message::encode_to_vec(&control_frame(message));
        let frames = v1::ControlFrames { frames: vec![v1::SealedFrame { frame: frame.into() }] };
        let bytes = prost::Message::encoded_len(&frames);
        assert!(bytes <= MAX_WIRE_BYTES, "{bytes} bytes");
    }

    #[test]
    fn malformed_gossip_is_rejected() {
        for bytes in [&[][..], &[0xff; 3], &[1; 2000]] {
            let body = Some(Wire::Gossip(bytes.to_vec().into()));
            let frame = v1::ControlFrame { body, ..v1::ControlFrame::default() };
            assert!(matches!(control_message(frame), Err(BadControl::Gossip(_))), "{bytes:?}");
        }
    }
}
