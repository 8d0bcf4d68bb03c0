//! What older programs and older peers need. The released types are closed, so they carry newer
//! content in disguise: elections and checkpoints as writes, and commands as puts. Peer protocols
//! below 14 do the same, so one encoding serves both.
//!
//! | module | job |
//! |---|---|
//! | `request`, `message`, `shard` | the deprecated types, and their conversions |
//! | `control` | the deprecated methods of `Control` |
//! | `peer`, `command` | the old encodings |

#![allow(deprecated)]

pub(crate) mod command;
mod control;
mod message;
pub(crate) mod peer;
mod request;
mod shard;
#[cfg(test)]
mod tests;

pub use message::{Message, partition_of_message};
pub use request::{Failure, Operation, Request, Response, is_update, partition_of_request};
pub(crate) use shard::Adapter;
pub use shard::{Effect, Input};

use crate::{Cause, FailureKind};

/// A `match` that carries the listed variants over to another enum, followed by further arms.
macro_rules! convert {
    ($value:expr, $from:ident => $to:ident, [$($variant:ident $fields:tt)*] $($others:tt)*) => {
        match $value {
            $($from::$variant $fields => $to::$variant $fields,)*
            $($others)*
        }
    };
}
use convert;

/// The cause of an error that has only its text.
pub(crate) fn cause_in(kind: FailureKind, message: &str) -> Option<Cause> {
    match kind {
        FailureKind::Rejected if message.contains("its disk is almost full") => {
            Some(Cause::DiskFull)
        }
        FailureKind::Precondition if message.contains(" strong") => Some(Cause::WrongMode),
        _ => None,
    }
}
