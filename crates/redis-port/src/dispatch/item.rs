//! What a connection's pipeline holds for each request.

use bytes::Bytes;
use kvorum_redis_leader::Resolved;

use super::cached_reads::Deferred;
use super::weight;

/// The rare kinds are boxed, so that a batch becomes a list of commands without an allocation.
pub(crate) enum Item {
    Command(Resolved),
    /// A command or `EXEC` to which `CLIENT CACHING` applies. It is a batch of its own.
    Excepted(Box<Resolved>),
    /// Its batch has no other kind.
    Deferred(Box<Deferred>),
}

impl Item {
    /// Its approximate memory.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Command(command) => weight(&command.args),
            Self::Excepted(command) => weight(&command.args),
            Self::Deferred(deferred) => deferred.bytes(),
        }
    }

    /// The request, unless it has run already.
    pub(crate) fn args(&self) -> Option<&[Bytes]> {
        match self {
            Self::Command(command) => Some(&command.args),
            Self::Excepted(command) => Some(&command.args),
            Self::Deferred(deferred) => deferred.args(),
        }
    }

    pub(super) fn into_command(self) -> Resolved {
        match self {
            Self::Command(command) => command,
            Self::Excepted(command) => *command,
            Self::Deferred(_) => unreachable!("deferred requests have a lane of their own"),
        }
    }

    pub(super) fn into_deferred(self) -> Deferred {
        match self {
            Self::Deferred(deferred) => *deferred,
            _ => unreachable!("the lane of cached reads has only deferred requests"),
        }
    }
}
