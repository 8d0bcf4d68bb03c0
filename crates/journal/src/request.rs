//! Requests and their results.

use bytes::Bytes;

use crate::format::encode;
use crate::{Changes, Range};

/// A transaction to run.
#[derive(Debug)]
#[non_exhaustive]
pub struct Request<C> {
    /// The caller's own data. The evaluator gets it, and can leave its result there.
    pub call: C,
    /// The keys to load before the first evaluation. Any other key that is not in memory costs
    /// another evaluation.
    pub keys: Vec<Bytes>,
    /// The range for [`Transaction::page`](crate::Transaction::page). Other requests overtake this
    /// one while the page is read.
    pub range: Option<Range>,
    /// Makes the transaction run at most once.
    pub attempt: Option<Attempt>,
    /// Replaces [`Config::transaction_bytes`](crate::Config::transaction_bytes).
    pub limit_bytes: Option<usize>,
    /// Whether the transaction can add data. Its lock requests report this as
    /// [`PeerRequest::adds_data`](crate::PeerRequest::adds_data).
    pub adds_data: bool,
    /// If journals [share their keys](crate::Journal::share_keys): the *home key*, whose owner has
    /// to run the request, and so keeps its receipt. All attempts must name the same key.
    pub home: Option<Bytes>,
    /// Whether the request gets its locks before all others. This is for a rare one that needs many
    /// keys, such as a [cut](crate::Transaction::cut). Frequent ones would starve the rest.
    pub has_priority: bool,
    /// Whether the request first waits for the transactions of other journals that may be writing
    /// here when it arrives. Its [counts](crate::Transaction::counts) then include all writes that
    /// were acknowledged before. The wait delays no other request.
    pub awaits_writers: bool,
}

impl<C> Request<C> {
    /// A request without declared keys, a range or an id.
    pub fn new(call: C) -> Self {
        Self {
            call,
            keys: Vec::new(),
            range: None,
            attempt: None,
            limit_bytes: None,
            adds_data: true,
            home: None,
            has_priority: false,
            awaits_writers: false,
        }
    }
}

/// One of the attempts to run a transaction: the first, or a retry. The caller must use only the
/// reply to the latest attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// The id of the transaction, which is the same for all its attempts.
    pub id: u128,
    /// The *anchor*: a version that the sender chooses before the first attempt, and sends with
    /// all.
    ///
    /// The transaction gets a higher version, so the journal has to look for its receipt only above
    /// the anchor, and runs an attempt only if it can check all those receipts. Any value is safe,
    /// but an old one is more often refused. Without an anchor, a retry can find its receipt, but
    /// never runs.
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
    /// The last evaluation has taken effect, or the awaited flush or announcements are complete.
    Done,
    /// An earlier attempt has run.
    #[non_exhaustive]
    Repeated {
        /// The version at which that attempt ran.
        version: u64,
        /// That attempt's [output](crate::Transaction::set_output).
        output: Bytes,
    },
    /// This first attempt has not run, because its anchor is too old. If the caller has sent no
    /// retry, it can try again with this version as the anchor.
    StaleAnchor(u64),
    /// This attempt has not run, and it is not known whether another one has. A journal that does
    /// not share its keys also gives this reply to a request from another journal.
    Unknown,
    /// The transaction has not run, because it exceeds its [`Request::limit_bytes`] or, without
    /// that, [`Config::transaction_bytes`](crate::Config::transaction_bytes).
    TooLarge,
    /// The result of a watch.
    Changes(Changes),
    /// The watch cannot continue: the changes after its cursor are no longer retained, the cursor
    /// is beyond the end of this journal's log, or some of the watched keys have moved.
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
    /// The request has not run, because this journal does not own its home key or its range. Send
    /// it to the journal with this number, which is the owner as far as this one knows.
    Moved(u32),
    /// This attempt has not run, because the journal has a [loss](crate::Journal::has_loss).
    Incomplete,
}

impl Reply {
    /// Converts the reply to a [`PeerRequest`](crate::PeerRequest) into the response for its
    /// sender. Returns `None` if the request has failed.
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
