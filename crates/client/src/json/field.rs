//! The JSON forms of single fields, for `serialize_with`.

use core::fmt::Display;
use core::time::Duration;

use serde::{Serialize, Serializer};

use crate::{Respondent, Unanswered};

type Written<S> = Result<<S as Serializer>::Ok, <S as Serializer>::Error>;

pub(crate) fn millis<S: Serializer>(duration: &Duration, serializer: S) -> Written<S> {
    whole_millis(*duration).serialize(serializer)
}

pub(crate) fn optional_millis<S: Serializer>(
    duration: &Option<Duration>,
    serializer: S,
) -> Written<S> {
    duration.map(whole_millis).serialize(serializer)
}

pub(crate) fn micros<S: Serializer>(duration: &Duration, serializer: S) -> Written<S> {
    whole_micros(*duration).serialize(serializer)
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

/// The names of the members that have not answered.
pub(crate) fn silent<S: Serializer>(members: &[Respondent], serializer: S) -> Written<S> {
    let silent = members.iter().filter(|member| !member.has_answered());
    serializer.collect_seq(silent.map(|member| &member.name))
}

pub(super) fn whole_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn whole_micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
