//! Shows Redis collections in `get` and `scan`.

use kvorum_cli::Failure;
use kvorum_cli::internal::quoted;
use kvorum_client::{ValueType, Version, Why};
use kvorum_dump::write_tsv_key;
use kvorum_json::Shown;

/// Fewer elements can be counted on the screen.
const NOTED_LENGTH: usize = 100;

/// Decodes a key's value, unless it is a string.
pub fn elements(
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
pub fn length_note(key: &[u8], shown: &Shown) -> Option<String> {
    match shown {
        Shown::Whole(elements) if elements.length() >= NOTED_LENGTH => {
            Some(format!("note: {} has {} elements", quoted(key), elements.length()))
        }
        _ => None,
    }
}

/// Describes a collection that is too large for a get, as in `a list of 20000 elements`.
pub fn outline(why: &Why) -> Option<String> {
    let (newest, _) = why.ballots.iter().max_by_key(|(_, ballot)| **ballot)?;
    Some(format!("a {} of {} elements", why.value_types.get(newest)?, why.lengths.get(newest)?))
}
