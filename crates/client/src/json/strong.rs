//! The shapes of results in `strong` keyspaces. Versions are decimal strings, because many JSON
//! tools round numbers above 2^53.

use std::borrow::Cow;

use kvorum_monitor::json::text;
use serde::{Serialize, Serializer};

use super::keys::keyed;
use crate::{Compared, Incremented, Replicas, ValueType};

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

impl Serialize for Compared {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Shape<'a> {
            applied: bool,
            version: String,
            #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
            value_type: Option<ValueType>,
            current: Option<Cow<'a, str>>,
            encoding: Option<&'static str>,
            expires_at: Option<u64>,
            replicas: Replicas,
        }
        let (current, encoding) = self.current.as_deref().map(text).unzip();
        let shape = Shape {
            applied: self.is_applied,
            version: self.version.to_string(),
            value_type: Some(self.current_type).filter(|it| !it.is_string()),
            current,
            encoding: encoding.map(|encoding| encoding.unwrap_or("utf8")),
            expires_at: self.expires_at_ms,
            replicas: self.replicas,
        };
        shape.serialize(serializer)
    }
}

impl Serialize for ValueType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
