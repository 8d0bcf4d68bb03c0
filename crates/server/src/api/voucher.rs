//! What a node tells another member about the client whose call it relays. The member grants
//! nothing on the strength of that: it looks up the user and the rights in its own view.

use std::net::SocketAddr;
use std::sync::Arc;

use kvorum_auth::TokenId;
use kvorum_config::is_loopback;
use kvorum_frontend::Origin;

/// A client that another member has authenticated. Accept it only from a trusted peer.
#[derive(Clone, Debug)]
pub(crate) struct Voucher {
    /// The client's connection to the relaying node.
    pub(crate) origin: Origin,
    pub(crate) credential: Verified,
}

/// The credential that the relaying node has verified. Tokens are named by their public ids, so
/// that no secret crosses a peer connection, which may have no TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verified {
    None,
    Token(TokenId),
    ClusterKey(TokenId),
    Certificate(Arc<str>),
}

impl Voucher {
    /// The origin that this node would have seen if the client had connected to it. `relay` is the
    /// address of the relaying node's connection.
    pub(super) fn origin_here(&self, relay: Option<SocketAddr>) -> Origin {
        // Loopback on the relaying node's machine is not loopback on this one. Such a client would
        // arrive from that machine's address, and protected mode must treat it as a stranger.
        let is_beside_relay = self.origin.address.is_some_and(is_loopback);
        if is_beside_relay && !relay.is_some_and(is_loopback) {
            Origin { address: relay, ..self.origin }
        } else {
            self.origin
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_local_only_if_the_relaying_node_is_local_too() {
        for (client, relay, seen) in [
            ("127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:1"),
            ("127.0.0.1:1", "192.0.2.2:2", "192.0.2.2:2"),
            ("[::ffff:127.0.0.1]:1", "192.0.2.2:2", "192.0.2.2:2"),
            ("192.0.2.1:1", "127.0.0.1:2", "192.0.2.1:1"),
            ("192.0.2.1:1", "192.0.2.2:2", "192.0.2.1:1"),
            ("127.0.0.1:1", "unknown", "unknown"),
            ("unknown", "127.0.0.1:2", "unknown"),
        ] {
            let origin = Origin { address: client.parse().ok(), is_encrypted: false };
            let voucher = Voucher { origin, credential: Verified::None };
            let here = voucher.origin_here(relay.parse().ok());
            assert_eq!(here.address, seen.parse().ok(), "{client} through {relay}");
        }
    }
}
