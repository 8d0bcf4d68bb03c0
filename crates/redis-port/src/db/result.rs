//! What a job returns to its connection.

use kvorum_redis::Reply;
use kvorum_redis_leader::Resolved;

pub(crate) enum JobResult {
    /// One reply for each command.
    Replies(Vec<Reply>),
    /// The reply to a transaction that has no results.
    Aborted(Reply),
    /// The replies to the first commands of a job, and the others, which have not run.
    Suspended(Vec<Reply>, Vec<Resolved>),
}

impl JobResult {
    pub(crate) fn partial(replies: Vec<Reply>, rest: Vec<Resolved>) -> Self {
        if rest.is_empty() { Self::Replies(replies) } else { Self::Suspended(replies, rest) }
    }

    /// Adds commands of the same batch that the job was not given.
    pub(crate) fn followed_by(self, later: Vec<Resolved>) -> Self {
        match self {
            Self::Replies(replies) => Self::partial(replies, later),
            Self::Suspended(replies, mut rest) => {
                rest.extend(later);
                Self::Suspended(replies, rest)
            }
            Self::Aborted(_) => {
                assert!(later.is_empty(), "a transaction is a batch of its own");
                self
            }
        }
    }

    pub(crate) fn replies(&self) -> &[Reply] {
        match self {
            Self::Replies(replies) | Self::Suspended(replies, _) => replies,
            Self::Aborted(reply) => std::slice::from_ref(reply),
        }
    }
}
