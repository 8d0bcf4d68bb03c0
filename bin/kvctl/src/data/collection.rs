//! Shows Redis collections in `get` and `scan`.

use kvorum_cli::Failure;
use kvorum_client::{ValueType, Version};
use kvorum_dump::write_tsv_key;
use kvorum_json::Shown;

use crate::output::quoted;

/// Decodes a key's value, unless it is a string.
pub(super) fn elements(
    key: &[u8],
    value_type: ValueType,
    versions: &[Version],
) -> Result<Option<Shown>, Failure> {
    let Some(version) = versions.first().filter(|_| !value_type.is_string()) else {
        return Ok(None);
    };
    Shown::decode(value_type.tag(), &version.value).map(Some).ok_or_else(|| {
        Failure::other(format!(
            "cannot show {}: this kvctl cannot decode its {value_type}; use that of the nodes' \
             version",
            quoted(key)
        ))
    })
}

/// Appends `key<TAB>elements`.
pub(super) fn write_pair(key: &[u8], elements: &Shown, out: &mut Vec<u8>) {
    write_tsv_key(key, out);
    out.pop();
    out.extend_from_slice(format!("\t{elements}\n").as_bytes());
}
