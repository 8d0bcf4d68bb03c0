//! Why an import from Redis fails, and why it skips a key. No message contains the password.

use std::io;

use kvorum_client::Bytes;

use super::nested::Malformed;

/// The longest key that a cluster accepts.
pub(super) const MAX_KEY_BYTES: usize = 1024;

/// Why the source cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RedisError {
    /// No connection could be opened.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The TLS handshake failed.
    #[error("{0}")]
    Tls(#[source] kvorum_tls::HandshakeError),
    /// The connection broke, or the server did not respond in time.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The server sent something else than the expected reply.
    #[error("the server does not respond as Redis does")]
    Protocol,
    /// The server needs a password, and none was given.
    #[error("the server needs a password")]
    PasswordNeeded,
    /// The server does not accept the user or the password.
    #[error("the server does not accept the user name or the password")]
    WrongPassword,
    /// A password was given, but the server has none.
    #[error("a password was given, but the server has none")]
    PasswordUnexpected,
    /// The server is part of a Redis Cluster, and does not serve a key that it has listed.
    #[error("the server is a replica in a Redis Cluster, or its slots are being moved")]
    Redirected,
    /// Slots are moving between the primaries of a Redis Cluster, or have moved during the call.
    #[error("slots are moving between the primaries of the Redis Cluster")]
    Resharding,
    /// The server is a Redis Sentinel, which stores no keys.
    #[error("the server is a Sentinel, which stores no keys")]
    Sentinel,
    /// The server replied to a command with an error.
    #[error("the server refuses {command}: {message}")]
    Refused {
        /// The name of the command.
        command: &'static str,
        /// The server's error.
        message: String,
    },
    /// The server is a replica whose link to its primary is down.
    #[error("the server is a replica without a link to its primary, so its data may be stale")]
    StaleReplica,
}

/// Why an import from Redis ended early. Some keys may have been stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RedisImportError {
    /// The keyspace is `causal`, where an import could not be repeated safely.
    #[error("the keyspace is causal")]
    Causal,
    /// The source could not be read further.
    #[error("cannot read the source")]
    Source(#[source] RedisError),
    /// A key could not be stored within the client's timeout.
    #[error("cannot store a key")]
    Write {
        /// The key.
        key: Bytes,
        /// The last failure.
        source: Box<kvorum_client::Error>,
    },
    /// A stop was requested.
    #[error("stopped before the last key")]
    Stopped,
}

/// Why a key was not copied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SkipReason {
    /// The key is a stream and the keyspace has no journals, or it has a module's type.
    #[error("Kvorum does not have its type, {0}, in this keyspace")]
    UnsupportedType(String),
    /// The key has no bytes.
    #[error("the key is empty")]
    EmptyKey,
    /// The key has this many bytes.
    #[error("the key has {0} bytes, but the limit is {MAX_KEY_BYTES}")]
    KeyTooLong(usize),
    /// The key and its value exceed the keyspace's size limit, which is this many bytes.
    #[error("the key and its value exceed the keyspace's limit of {0} bytes")]
    TooLarge(usize),
    /// One element of the collection exceeds the keyspace's size limit, which is this many bytes.
    #[error("one of its elements exceeds the keyspace's limit of {0} bytes for an element")]
    ElementTooLarge(usize),
    /// The source replied with this error, or in a form that is not understood.
    #[error("the source cannot return its value: {0}")]
    Unreadable(String),
    /// The key changed each time that it was read: its type, or if it is read in parts, its value.
    #[error("it keeps changing while it is read; stop its writers")]
    Unstable,
    /// The source's user may not read the key.
    #[error("the Redis user may not read it")]
    Forbidden,
    /// The key is a hash in which a field has a TTL of its own, which a copy would lose.
    #[error("a field has a TTL of its own, and its copy would never expire")]
    FieldTtl,
    /// The keyspace cannot hold the value, for this reason.
    #[error("{0}")]
    Rejected(String),
}

impl RedisError {
    pub(super) fn refused(command: &'static str, message: String) -> RedisError {
        match message.split(' ').next() {
            Some("NOAUTH") => RedisError::PasswordNeeded,
            Some("MOVED" | "ASK") => RedisError::Redirected,
            _ => RedisError::Refused { command, message },
        }
    }

    /// Whether the same request may succeed later, without a change of any setting.
    pub(super) fn is_transient(&self) -> bool {
        const CODES: [&str; 7] =
            ["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "NOMASTERLINK", "OOM", "TRYAGAIN"];
        match self {
            RedisError::Connect(_)
            | RedisError::Tls(_)
            | RedisError::Io(_)
            | RedisError::Redirected
            | RedisError::Resharding
            | RedisError::StaleReplica => true,
            RedisError::Refused { message, .. } => {
                message.split(' ').next().is_some_and(|code| CODES.contains(&code))
            }
            _ => false,
        }
    }
}

/// Why no cluster accepts a key of this length, if that is so.
pub(super) fn key_objection(length: usize) -> Option<SkipReason> {
    match length {
        0 => Some(SkipReason::EmptyKey),
        1..=MAX_KEY_BYTES => None,
        _ => Some(SkipReason::KeyTooLong(length)),
    }
}

impl From<Malformed> for SkipReason {
    fn from(Malformed: Malformed) -> SkipReason {
        SkipReason::Unreadable("the reply has an unknown form".to_owned())
    }
}

impl SkipReason {
    /// A stable name, such as `too_large`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            SkipReason::UnsupportedType(_) => "unsupported_type",
            SkipReason::EmptyKey => "empty_key",
            SkipReason::KeyTooLong(_) => "key_too_long",
            SkipReason::TooLarge(_) | SkipReason::ElementTooLarge(_) => "too_large",
            SkipReason::Unreadable(_) => "unreadable",
            SkipReason::Unstable => "unstable",
            SkipReason::Forbidden => "forbidden",
            SkipReason::FieldTtl => "field_ttl",
            SkipReason::Rejected(_) => "rejected",
        }
    }
}
