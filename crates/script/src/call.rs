//! The input and the result of one run.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use kvorum_redis::{Error, Reason, Reply};

use crate::Limit;

/// A script and its arguments.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Call<'a> {
    /// The Lua source, with an optional `#!lua` line.
    pub source: &'a [u8],
    /// The table `KEYS`.
    pub keys: &'a [Bytes],
    /// The table `ARGV`.
    pub args: &'a [Bytes],
    /// Whether write commands are refused, as for `EVAL_RO`.
    pub read_only: bool,
    /// A flag with which another thread can stop the script.
    pub kill: Option<&'a Arc<AtomicBool>>,
}

impl<'a> Call<'a> {
    /// A call that may write.
    #[must_use]
    pub fn new(source: &'a [u8], keys: &'a [Bytes], args: &'a [Bytes]) -> Self {
        Self { source, keys, args, read_only: false, kill: None }
    }
}

/// The result of [`run`](crate::run).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Run {
    /// How the script ended.
    pub outcome: Outcome,
    /// The steps that it used, at most [`Limits::steps`](crate::Limits::steps).
    pub steps: u64,
}

/// How a script ended. Only a [`Reply`](Self::Reply) can come with a changed slot.
///
/// The enum is closed, because a caller has no safe default for a case that it does not know.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The script's result or error. Writes before an error are kept, as in Redis.
    Reply(Reply),
    /// The script reached a limit.
    Exceeded(Limit),
    /// The script ran without a key, and touched this one. Run it again on that key.
    NeedsKey(Bytes),
    /// The script touched this key, which is not the one that it ran on.
    SecondKey(Bytes),
}

/// The reply for [`Outcome::SecondKey`].
#[must_use]
pub fn second_key_error(first: &[u8], second: &[u8]) -> Error {
    let show = |key: &[u8]| key[..key.len().min(128)].escape_ascii().to_string();
    Error::new(format!(
        "ERR a script can touch only one key, but this one touched '{}' and '{}'; nothing was \
         written. Keep the data in one key, such as a hash, or use one script for each key",
        show(first),
        show(second)
    ))
    .with_reason(Reason::MultiKeyScript)
}
