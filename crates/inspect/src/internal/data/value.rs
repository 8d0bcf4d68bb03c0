//! Shows the value of a key, if it has one, in `txn` and `watch`.

use std::slice;

use kvorum_cli::Failure;
use kvorum_client::{ValueType, Version};
use kvorum_dump::write_tsv_key;
use serde_json::{Value, json};

use super::collection;

/// Returns an object with `value`, and with `encoding`, `value_type` and `expires_at` if needed.
pub(super) fn fields(
    key: &[u8],
    found: Option<&Version>,
    value_type: ValueType,
) -> Result<Value, Failure> {
    let Some(found) = found else { return Ok(json!({})) };
    let elements = collection::elements(key, value_type, slice::from_ref(found))?;
    Ok(kvorum_json::value_fields(&found.value, elements, found.expires_at_ms))
}

/// Appends `key<TAB>value` as in `scan`, or only the key.
pub(super) fn write_line(
    key: &[u8],
    found: Option<&Version>,
    value_type: ValueType,
    out: &mut Vec<u8>,
) -> Result<(), Failure> {
    write_tsv_key(key, out);
    let Some(found) = found else { return Ok(()) };
    out.pop();
    out.push(b'\t');
    match collection::elements(key, value_type, slice::from_ref(found))? {
        Some(elements) => out.extend(format!("{elements}\n").bytes()),
        None => write_tsv_key(&found.value, out),
    }
    Ok(())
}
