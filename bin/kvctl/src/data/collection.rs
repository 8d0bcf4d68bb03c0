//! Shows Redis collections in `get` and `scan`.

use std::fmt;

use kvorum_cli::Failure;
use kvorum_client::{Root, ValueType, Version};
use kvorum_dump::{Elements, write_tsv_key};
use serde::Serialize;

use crate::output::quoted;

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Shown {
    Whole(Elements),
    /// The node has not sent the elements, because of their size.
    Omitted {
        r#type: String,
        omitted: bool,
    },
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shown::Whole(elements) => elements.fmt(f),
            Shown::Omitted { r#type: name, .. } => write!(f, "({name}) too large to show"),
        }
    }
}

/// Decodes a key's value, unless it is a string.
pub(super) fn elements(
    key: &[u8],
    value_type: ValueType,
    versions: &[Version],
) -> Result<Option<Shown>, Failure> {
    let Some(version) = versions.first().filter(|_| !value_type.is_string()) else {
        return Ok(None);
    };
    if value_type.is_root() || version.value.is_empty() {
        let plain =
            Root::parse(value_type, &version.value).map_or(value_type, |root| root.value_type);
        return Ok(Some(Shown::Omitted { r#type: plain.to_string(), omitted: true }));
    }
    Elements::decode(value_type.tag(), &version.value).map(Shown::Whole).map(Some).ok_or_else(
        || {
            Failure::other(format!(
                "cannot show {}: this kvctl cannot decode its {value_type}; use that of the nodes' \
             version",
                quoted(key)
            ))
        },
    )
}

/// Appends `key<TAB>elements`.
pub(super) fn write_pair(key: &[u8], elements: &Shown, out: &mut Vec<u8>) {
    write_tsv_key(key, out);
    out.pop();
    out.extend_from_slice(format!("\t{elements}\n").as_bytes());
}
