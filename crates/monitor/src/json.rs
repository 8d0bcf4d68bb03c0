//! The JSON forms of single fields, which the client also uses for its other results, and the
//! shapes that have computed fields.

mod shapes;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Serialize, Serializer};

use crate::{Respondent, whole_micros, whole_millis};

/// Implements `Serialize` as an object with these fields, in this order. It is for types whose JSON
/// has computed fields; the others derive it.
#[macro_export]
macro_rules! shape {
    ($type:ty, |$it:ident| { $($field:ident: $value:expr),+ $(,)? }) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeStruct as _;
                let $it = self;
                let fields = [$(stringify!($field)),+].len();
                let mut object = serializer.serialize_struct(stringify!($type), fields)?;
                $(object.serialize_field(stringify!($field), &$value)?;)+
                object.end()
            }
        }
    };
}

/// Writes a duration in whole milliseconds, for `serialize_with`.
pub fn millis<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    whole_millis(*duration).serialize(serializer)
}

pub(crate) fn micros<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    whole_micros(*duration).serialize(serializer)
}

#[expect(clippy::ref_option, reason = "`serialize_with` passes a reference to the field")]
pub(crate) fn optional_micros<S: Serializer>(
    duration: &Option<Duration>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    duration.map(whole_micros).serialize(serializer)
}

pub(crate) fn silent<S: Serializer>(
    members: &[Respondent],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    silent_names(members).serialize(serializer)
}

/// The names of the members that have not answered.
fn silent_names<'a>(members: impl IntoIterator<Item = &'a Respondent>) -> Vec<&'a str> {
    let silent = members.into_iter().filter(|member| !member.has_answered());
    silent.map(|member| member.name.as_str()).collect()
}

/// The bytes as text if they are UTF-8, and otherwise in base64, with the name of that encoding.
#[must_use]
pub fn text(bytes: &[u8]) -> (Cow<'_, str>, Option<&'static str>) {
    match str::from_utf8(bytes) {
        Ok(text) => (text.into(), None),
        Err(_) => (STANDARD.encode(bytes).into(), Some("base64")),
    }
}
