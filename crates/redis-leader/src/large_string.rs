//! The leader's part in reading and writing a large string.
//!
//! Such a string is a *root*, in the key's row, and many *pages*. Moving it in one transaction
//! would stall the journal. So the client's node reads the pages in separate requests, or uploads
//! (*stages*) them before it sends the command that stores the root.

use kvorum_journal::{Miss, Row, Transaction};
use kvorum_redis::{Attribute, Kind};

use crate::unit::{Evaluated, kind_of};
use crate::{Prepared, check_key};

/// A string of up to this many pages is returned by the `GET` itself.
const MAX_INLINE_PAGES: u32 = 16;

/// Returns the string's root if the command is a `GET` of a string so large that the caller should
/// read the pages itself.
pub(crate) fn root_to_read(
    step: &Prepared,
    rows: &mut Transaction<'_>,
) -> Result<Option<Row>, Miss> {
    if !step.command.has(Attribute::OnlyGets) || check_key(&step.args[1]).is_err() {
        return Ok(None);
    }
    let is_large = |row: &&Row| {
        kind_of(row) == Some(Kind::String)
            && row.extent.is_some_and(|extent| extent.count > MAX_INLINE_PAGES)
    };
    Ok(rows.get(&step.args[1])?.filter(is_large).cloned())
}

/// Finishes a write whose value was staged. If the command has stored its empty placeholder,
/// replaces that with the root `staged`. If it has stored nothing, as `SET NX` may, has the pages
/// freed. Returns false if the staged pages no longer exist.
pub(crate) fn adopt(
    staged: &Row,
    done: &Evaluated,
    rows: &mut Transaction<'_>,
) -> Result<bool, Miss> {
    if let [(key, Some(placeholder))] = &done.writes[..] {
        let mut root = staged.clone();
        root.expires_at_ms = placeholder.expires_at_ms;
        return rows.adopt(key, root);
    }
    if let Some(extent) = staged.extent {
        rows.stage(extent, &[], 0)?;
    }
    Ok(true)
}
