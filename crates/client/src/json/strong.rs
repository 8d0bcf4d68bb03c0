//! The shapes of results in `strong` keyspaces. Versions are decimal strings, because many JSON
//! tools round numbers above 2^53.

use serde::Serialize;

use super::keys::{keyed, text};
use crate::{Compared, Incremented, WhyBallot};

/// The result of a compare-and-set.
#[must_use]
pub fn compare_and_set(key: &[u8], compared: &Compared) -> impl Serialize {
    keyed(key, compared)
}

/// The result of an increment.
#[must_use]
pub fn increment(key: &[u8], incremented: &Incremented) -> impl Serialize {
    keyed(key, incremented)
}

/// A key, followed by the fields of `result`, which must serialise as an object.
#[must_use]
pub fn with_key(key: &[u8], result: impl Serialize) -> impl Serialize {
    keyed(key, result)
}

shape!(Compared, |it| {
    applied: it.is_applied,
    version: it.version.to_string(),
    current: it.current.as_ref().map(|value| text(value).0),
    encoding: it.current.as_ref().map(|value| text(value).1.unwrap_or("utf8")),
    expires_at: it.expires_at_ms,
    replicas: it.replicas,
});

shape!(Incremented, |it| {
    value: it.value,
    version: it.version.to_string(),
    expires_at: it.expires_at_ms,
    replicas: it.replicas,
});

shape!(WhyBallot, |it| {
    set_version: it.set_version,
    round: it.round,
    replica: it.replica,
    counter: it.counter,
});
