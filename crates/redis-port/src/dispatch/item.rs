//! What a connection's pipeline holds for each request.

use bytes::Bytes;
use kvorum_redis::Reply;
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis_leader::Resolved;

use super::weight;

/// The rare kinds are boxed, so that a batch becomes a list of commands without an allocation.
pub(crate) enum Item {
    Command(Resolved),
    /// A command or `EXEC` to which `CLIENT CACHING` applies. It is a batch of its own.
    Excepted(Box<Resolved>),
    /// Its batch has no other kind.
    Deferred(Box<Deferred>),
}

/// A request in the lane of cached reads.
pub(crate) enum Deferred {
    /// It has taken effect, and its reply waits for the earlier ones.
    Reply(Reply),
    Read(Resolved),
    /// An `EXEC` whose commands only read, without a `WATCH`.
    Transaction {
        exec: Resolved,
        reads: Vec<Resolved>,
    },
}

impl Deferred {
    fn bytes(&self) -> usize {
        let own = if let Self::Reply(reply) = self { reply_bytes(reply) } else { 0 };
        let reads: usize = self.reads().iter().map(|read| weight(&read.args)).sum();
        size_of::<Self>() + own + reads
    }

    fn args(&self) -> Option<&[Bytes]> {
        match self {
            Self::Reply(_) => None,
            Self::Read(command) | Self::Transaction { exec: command, .. } => Some(&command.args),
        }
    }

    pub(super) fn reads(&self) -> &[Resolved] {
        match self {
            Self::Reply(_) => &[],
            Self::Read(read) => std::slice::from_ref(read),
            Self::Transaction { reads, .. } => reads,
        }
    }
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
