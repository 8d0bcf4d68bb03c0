//! The reasons for which a node rejects a peer. Both sides log them.

/// Why a message or connection is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    /// The sender does not use TLS, and this node has a cluster key.
    #[error(
        "this cluster has a key, and the sender has none: start it with the --cluster-key-file of \
         its members"
    )]
    Unsealed,
    /// The certificate was made with another key.
    #[error(
        "the sender has another cluster key: its --cluster-key-file must hold the same key as the \
         members use"
    )]
    OtherKey,
    /// The sender has credentials, but this node has none.
    #[error(
        "the sender has a cluster key, and the receiver has none: start all members with the same \
         --cluster-key-file, or all with --peer-tls-cert"
    )]
    NoKeyHere,
    /// The frame cannot be decoded.
    #[error("the frame is malformed")]
    Malformed,
    /// The sender does not use TLS, and this node has a certificate of the operator's CA.
    #[error(
        "this cluster requires TLS between its nodes, and the sender has no certificate: start it \
         with --peer-tls-cert, --peer-tls-key and --peer-tls-ca"
    )]
    NoCertificate,
    /// One side does not accept the other's certificate.
    #[error(
        "one of the two nodes does not trust the other's certificate: each needs a valid \
         --peer-tls-cert from a CA in the other's --peer-tls-ca"
    )]
    Untrusted,
}

impl Rejection {
    pub(crate) const ALL: [Self; 6] = [
        Self::Unsealed,
        Self::OtherKey,
        Self::NoKeyHere,
        Self::Malformed,
        Self::NoCertificate,
        Self::Untrusted,
    ];

    /// The metric label value.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Unsealed => "unsealed",
            Self::OtherKey => "other_key",
            Self::NoKeyHere => "no_key_here",
            Self::Malformed => "malformed",
            Self::NoCertificate => "no_certificate",
            Self::Untrusted => "untrusted",
        }
    }
}
