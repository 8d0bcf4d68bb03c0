//! The leader's part in moving a large string, which must not hold up the journal in one piece.

use kvorum_journal::{Miss, Row, Transaction};
use kvorum_redis::{Attribute, Kind};

use crate::unit::{Evaluated, kind_of};
use crate::{Prepared, check_key};

/// A string of up to this many pages is read within its transaction.
const MAX_INLINE_PAGES: u32 = 16;

/// The root, if the command is a `GET` whose caller should read the pages itself.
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

/// Puts a staged string in the place of the one that a command has stored, or frees its pages if
/// there is none. Returns false if they are gone.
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
