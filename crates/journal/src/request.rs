//! Requests and their results.

use bytes::Bytes;

use crate::format::encode;
use crate::{Changes, Range};

/// A transaction to run.
#[derive(Debug)]
#[non_exhaustive]
pub struct Request<C> {
    /// What the evaluator gets, and where it can leave its result.
    pub call: C,
    /// The keys to load beforehand. Each other one costs another evaluation.
    pub keys: Vec<Bytes>,
    /// The range for [`Transaction::page`](crate::Transaction::page). Other requests overtake
    /// this one while that is read.
    pub range: Option<Range>,
    /// Makes the transaction run at most once.
    pub attempt: Option<Attempt>,
    /// Replaces [`Config::transaction_bytes`](crate::Config::transaction_bytes).
    pub limit_bytes: Option<usize>,
    /// Whether it can add data, for [`PeerRequest::adds_data`](crate::PeerRequest::adds_data).
    pub adds_data: bool,
    /// If journals [share their keys](crate::Journal::share_keys): the key whose owner has to run
    /// it. All attempts must name the same one.
    pub home: Option<Bytes>,
}

impl<C> Request<C> {
    /// A request that declares nothing.
    pub fn new(call: C) -> Self {
        Self {
            call,
            keys: Vec::new(),
            range: None,
            attempt: None,
            limit_bytes: None,
            adds_data: true,
            home: None,
        }
    }
}

/// One of the attempts to run a transaction. Only the reply to the latest one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// The same for all attempts.
    pub id: u128,
    /// Any version, the same for all attempts. They run only above it, and only if all receipts
    /// above it are known. Without one, a retry can find its receipt, but never runs.
    pub anchor: Option<u64>,
    /// Whether an earlier attempt may have run, or may still arrive.
    pub is_retry: bool,
}

impl Attempt {
    /// A first attempt.
    #[must_use]
    pub fn new(id: u128, anchor: Option<u64>) -> Self {
        Self { id, anchor, is_retry: false }
    }
}

/// How a request has ended.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// The last evaluation holds, or the flush is complete.
    Done,
    /// An earlier attempt has run.
    #[non_exhaustive]
    Repeated {
        /// Its version.
        version: u64,
        /// Its [output](crate::Transaction::set_output).
        output: Bytes,
    },
    /// This first attempt has not run. If no retry was sent, it can take this anchor.
    StaleAnchor(u64),
    /// This attempt has not run, and it is not known whether another one has.
    Unknown,
    /// The transaction exceeds [`Config::transaction_bytes`](crate::Config::transaction_bytes),
    /// and has not run.
    TooLarge,
    /// The result of a watch.
    Changes(Changes),
    /// The changes after a watch's cursor are not retained, it is not from this journal, or some
    /// of its keys have moved.
    CursorExpired,
    /// The journal was closed before the request had any effect.
    NotRun,
    /// The journal was closed during the transaction's commit, which the next leader may finish.
    InDoubt,
    /// The transaction has not run, because eviction cannot make room for it within the
    /// [`Capacity`](crate::Capacity).
    Full,
    /// The response to another journal, for its [`complete_send`](crate::Journal::complete_send).
    Response(Bytes),
    /// The request has not run, because this journal is more likely to own its key or its range.
    Moved(u32),
}

impl Reply {
    /// The response to a [`PeerRequest`](crate::PeerRequest); `None` if that has failed.
    #[must_use]
    pub fn into_response(self) -> Option<Bytes> {
        match self {
            Self::Response(response) => Some(response),
            Self::Changes(changes) => Some(encode(&changes)),
            Self::Done | Self::CursorExpired => Some(Bytes::new()),
            _ => None,
        }
    }
}
