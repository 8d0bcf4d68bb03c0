//! The JSON forms of single fields, for `serialize_with`.

use core::fmt::Display;
use core::time::Duration;

pub(crate) use kvorum_monitor::json::millis;
use kvorum_monitor::whole_millis;
use serde::{Serialize, Serializer};

use crate::Unanswered;

type Written<S> = Result<<S as Serializer>::Ok, <S as Serializer>::Error>;

pub(crate) fn optional_millis<S: Serializer>(
    duration: &Option<Duration>,
    serializer: S,
) -> Written<S> {
    duration.map(whole_millis).serialize(serializer)
}

/// A string, because many JSON tools round numbers above 2^53.
pub(crate) fn display<S: Serializer>(number: &impl Display, serializer: S) -> Written<S> {
    serializer.collect_str(number)
}

pub(crate) fn actor<S: Serializer>(actor: &u64, serializer: S) -> Written<S> {
    serializer.collect_str(&format_args!("{actor:016x}"))
}

pub(crate) fn names<S: Serializer>(members: &[Unanswered], serializer: S) -> Written<S> {
    serializer.collect_seq(members.iter().map(|member| &member.name))
}
