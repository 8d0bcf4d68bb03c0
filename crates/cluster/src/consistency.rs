//! The kinds of quorum.

use core::fmt;

/// A kind of quorum that a request or its keyspace names. If neither does, only replicas count, and
/// a read of a majority responds once its result is durable on a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// If too few replicas are reachable, fallback nodes may accept writes as hints, and serve
    /// reads from those hints. This favours availability, and gives up the guarantee of R + W > N
    /// (Dynamo, section 4.6).
    Sloppy,
    /// Only replicas count, and a read responds only once its result is durable on as many replicas
    /// as a write requires.
    Strict,
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Sloppy => "sloppy",
            Self::Strict => "strict",
        })
    }
}
