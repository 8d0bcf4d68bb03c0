//! Shows Redis collections in `get` and `scan`.

use kvorum_cli::Failure;
use kvorum_client::{Bytes, Client, ValueType, Version};
use kvorum_dump::write_tsv_key;
use kvorum_json::Shown;

use crate::KVCTL;
use crate::output::quoted;

/// Fewer elements can be counted on the screen.
const NOTED_LENGTH: usize = 100;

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

/// Programs read standard output, so the length of a collection that is shown goes to a note.
pub(super) fn note_length(key: &[u8], shown: &Shown) {
    if let Shown::Whole(elements) = shown
        && elements.length() >= NOTED_LENGTH
    {
        KVCTL.complain(&format!("note: {} has {} elements", quoted(key), elements.length()));
    }
}

/// Describes a collection that is too large for a get, as in `a list of 20000 elements`.
pub(super) async fn outline(client: &Client, key: &Bytes) -> Option<String> {
    let why = client.admin().why(key.clone()).await.ok()?;
    let (newest, _) = why.ballots.iter().max_by_key(|(_, ballot)| **ballot)?;
    Some(format!("a {} of {} elements", why.value_types.get(newest)?, why.lengths.get(newest)?))
}
