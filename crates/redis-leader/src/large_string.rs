//! The leader's part in reading and writing large strings.
//!
//! Such a string is a *root*, in the key's row, and many *pages*. Moving it in one transaction
//! would stall the journal, and take several times its size in memory. So the client's node uploads
//! (*stages*) or reads the pages in separate requests, and the commands run on a short
//! [stand-in](StandIn). That gives the same results as long as no command looks into the string.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Extent, Miss, Row, Transaction};
use kvorum_redis::{Attribute, Kind};

use crate::call::{LargeString, StandIn};
use crate::unit::{Evaluated, kind_of};
use crate::{Prepared, check_key};

/// A string of up to this many pages is returned by a unit that only reads. That is 1 MiB, as much
/// as a string without pages can have.
const MAX_READ_PAGES: u32 = 64;
/// The same for a unit that writes, whose replies are also stored in its receipt.
const MAX_RECEIPT_PAGES: u32 = 16;

/// Whether a unit has the same effects and replies if a stand-in takes the place of a key's string.
pub fn allows_stand_in(unit: &[Prepared], key: &Bytes) -> bool {
    unit.iter().all(|Prepared { command, args, .. }| {
        command.has(Attribute::KeepsStringsWhole)
            || command.has(Attribute::IgnoresValues)
            || !command.has(Attribute::FindsKeys) && command.keys(args).all(|other| other != key)
    })
}

/// The keys whose whole strings a unit may return, once for each time.
pub fn returned_keys(unit: &[Prepared]) -> impl Iterator<Item = &Bytes> {
    let returns_strings = |Prepared { command, args, .. }: &&Prepared| {
        let is_get = |option: &Bytes| option.eq_ignore_ascii_case(b"get");
        command.has(Attribute::OnlyGets)
            || command.has(Attribute::ReturnsValue)
            || command.has(Attribute::ReturnsEachKey)
            || command.has(Attribute::StoresSecond) && args[3..].iter().any(is_get)
    };
    let keys = unit.iter().filter(returns_strings).flat_map(|step| step.command.keys(&step.args));
    keys.filter(|key| check_key(key).is_ok())
}

/// Whether two roots are those of the same string, even if a move has given its pages another id.
/// Each write of a page also writes the root, so pages that were read under one are the other's.
pub fn is_same_root(left: &Row, right: &Row) -> bool {
    let lineage = |root: &Row| root.extent.map(Extent::lineage);
    left.version == right.version && left.value == right.value && lineage(left) == lineage(right)
}

/// Returns the string's root if the command is a `GET` of a string so large that the caller should
/// read the pages itself.
pub(crate) fn root_to_read(
    step: &Prepared,
    rows: &mut Transaction<'_>,
) -> Result<Option<Row>, Miss> {
    if !step.command.has(Attribute::OnlyGets) || check_key(&step.args[1]).is_err() {
        return Ok(None);
    }
    Ok(rows.get(&step.args[1])?.filter(|row| exceeds(row, MAX_READ_PAGES)).cloned())
}

/// The large strings that a unit would return, and that the caller has yet to read.
pub(crate) fn unread(
    unit: &[Prepared],
    downloaded: &[StandIn],
    rows: &mut Transaction<'_>,
) -> Result<Vec<LargeString>, Miss> {
    let writes = unit.iter().any(|step| step.command.is_write());
    let max_pages = if writes { MAX_RECEIPT_PAGES } else { MAX_READ_PAGES };
    let mut roots = BTreeMap::new();
    let mut misses = Vec::new();
    for key in returned_keys(unit) {
        match rows.get(key) {
            Ok(Some(root))
                if exceeds(root, max_pages) && token_of(downloaded, key, root).is_none() =>
            {
                roots.insert(key, root.clone());
            }
            Ok(_) => {}
            Err(miss) => misses.push(miss),
        }
    }
    if let Some(miss) = misses.into_iter().reduce(Miss::and) {
        return Err(miss);
    }
    let allowed = roots.into_iter().filter(|(key, _)| allows_stand_in(unit, key));
    Ok(allowed.map(|(key, root)| LargeString { key: key.clone(), root }).collect())
}

/// The token for a key's row, if the caller has read the string with this root.
pub(crate) fn token_of<'a>(downloaded: &'a [StandIn], key: &Bytes, row: &Row) -> Option<&'a Bytes> {
    let is_read = |read: &&StandIn| read.string.key == *key && is_same_root(&read.string.root, row);
    downloaded.iter().find(is_read).map(|read| &read.token)
}

/// Finishes the write of a staged string. If the unit has left its token in the key, replaces that
/// with the root. If not, as after a failed `SET NX`, has the pages freed. Returns false if the
/// staged pages no longer exist.
pub(crate) fn adopt(
    StandIn { token, string }: &StandIn,
    done: &Evaluated,
    rows: &mut Transaction<'_>,
) -> Result<bool, Miss> {
    let written = done.writes.iter().find(|(key, _)| *key == string.key);
    if let Some((key, Some(placeholder))) = written
        && placeholder.value == *token
    {
        let mut root = string.root.clone();
        root.expires_at_ms = placeholder.expires_at_ms;
        return rows.adopt(key, root);
    }
    if let Some(extent) = string.root.extent {
        rows.stage(extent, &[], 0)?;
    }
    Ok(true)
}

/// Whether a row is a string with more than this many pages.
fn exceeds(row: &Row, pages: u32) -> bool {
    kind_of(row) == Some(Kind::String) && row.extent.is_some_and(|extent| extent.count > pages)
}
