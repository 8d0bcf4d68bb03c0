//! The query parameters and request headers of all routes.

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) syntax: Syntax,
    pub(crate) meaning: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// A header. All others are in the query.
    Header,
    Text,
    Flag,
    Duration,
    /// A duration, or a number of seconds.
    Ttl,
    Level,
    Count,
    Integer,
}

const fn parameter(name: &'static str, syntax: Syntax, meaning: &'static str) -> Parameter {
    Parameter { name, syntax, meaning }
}

pub(crate) const TIMEOUT: Parameter = parameter(
    "timeout",
    Syntax::Duration,
    "The time limit: 5s by default, 5m at most. No write starts later.",
);
pub(crate) const READ_LEVEL: Parameter =
    parameter("r", Syntax::Level, "The replicas that must respond to a read.");
pub(crate) const WRITE_LEVEL: Parameter =
    parameter("w", Syntax::Level, "The replicas that must store a write.");
pub(crate) const STRICT: Parameter = parameter(
    "strict",
    Syntax::Flag,
    "Counts only replicas, and reads only values that a write quorum has.",
);
pub(crate) const SLOPPY: Parameter =
    parameter("sloppy", Syntax::Flag, "Uses fallback nodes for unreachable replicas.");
pub(crate) const TTL: Parameter = parameter(
    "ttl",
    Syntax::Ttl,
    "The time to live, also in seconds. An existing counter keeps its own.",
);
pub(crate) const NO_TTL: Parameter =
    parameter("no_ttl", Syntax::Flag, "Never expires, even if the keyspace has a default TTL.");
pub(crate) const AMOUNT: Parameter =
    parameter("by", Syntax::Integer, "The amount to add, 1 by default.");
pub(crate) const PREFIX: Parameter =
    parameter("prefix", Syntax::Text, "Only the keys with this prefix.");
pub(crate) const START: Parameter = parameter("from", Syntax::Text, "The lowest key, inclusive.");
pub(crate) const END: Parameter = parameter("to", Syntax::Text, "The highest key, exclusive.");
pub(crate) const AFTER: Parameter =
    parameter("after", Syntax::Text, "Starts behind this key, in the direction of the range.");
pub(crate) const REVERSE: Parameter =
    parameter("reverse", Syntax::Flag, "Lists the highest key first.");
pub(crate) const ROW_LIMIT: Parameter =
    parameter("limit", Syntax::Count, "The most keys on this page, 1000 by default.");
pub(crate) const KEYS_ONLY: Parameter = parameter("keys_only", Syntax::Flag, "Omits the values.");
pub(crate) const NEXT: Parameter =
    parameter("next", Syntax::Text, "The `next` of the previous page.");
pub(crate) const KEY: Parameter = parameter("key", Syntax::Text, "Only this key.");
pub(crate) const CURSOR: Parameter =
    parameter("from", Syntax::Text, "The cursor of an event, a page or a transaction.");
pub(crate) const EVENT_LIMIT: Parameter =
    parameter("limit", Syntax::Count, "Ends the stream after this many changes.");
pub(crate) const CONTEXT: Parameter = parameter(
    "kvorum-context",
    Syntax::Header,
    "The context of the get whose values this replaces.",
);
pub(crate) const IF_MATCH: Parameter = parameter(
    "if-match",
    Syntax::Header,
    "Requires one of these ETags or, with `*`, that the key exists.",
);
pub(crate) const IF_NONE_MATCH: Parameter = parameter(
    "if-none-match",
    Syntax::Header,
    "Requires none of these ETags or, with `*`, that the key does not exist.",
);
pub(crate) const WRITE_ID: Parameter = parameter(
    "idempotency-key",
    Syntax::Header,
    "An id from `POST /v1/id`, which makes retries safe.",
);
pub(crate) const PRIORITY: Parameter = parameter(
    kvorum_wire::PRIORITY_HEADER,
    Syntax::Header,
    "With `bulk`, the request yields to others while the node is busy. The default is `normal`.",
);
pub(crate) const LAST_EVENT_ID: Parameter =
    parameter("last-event-id", Syntax::Header, "A cursor that takes the place of `from`.");
