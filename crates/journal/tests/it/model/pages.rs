//! Values with pages. Each page follows from its root, so no history of pages is needed.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Extent, Miss, Row, Transaction};

use super::oracle::{State, Value};
use super::replicas::PAGE;
use super::{Verdict, check};

pub(super) const MAX_PAGES: u32 = 5;
pub(super) const EDGE_BYTES: usize = 16;

/// The registers of pages and of unowned extents.
pub(super) type Hidden = BTreeMap<Bytes, Row>;

/// A new value changes only the middle of a page, which a splice can log.
pub(super) fn page_of(value: &Value, number: u32) -> Bytes {
    let edge = [number as u8; EDGE_BYTES];
    [&edge, &value.bytes[..value.bytes.len().min(3)], &edge].concat().into()
}

fn places(extent: Option<Extent>) -> impl Iterator<Item = (u128, u32)> {
    extent.into_iter().flat_map(|extent| (0..extent.count).map(move |number| (extent.id(), number)))
}

fn register((id, number): (u128, u32)) -> Vec<u8> {
    [&[PAGE][..], &id.to_be_bytes(), &number.to_be_bytes()].concat()
}

pub(super) fn write(rows: &mut Transaction<'_>, value: &Value) {
    places(value.extent).for_each(|(id, number)| rows.put_page(id, number, page_of(value, number)));
}

pub(super) fn has_last_page(rows: &mut Transaction<'_>, value: &Value) -> Result<bool, Miss> {
    let Some((id, number)) = places(value.extent).last() else { return Ok(true) };
    Ok(rows.get_page(id, number)? == Some(page_of(value, number)))
}

pub(super) fn check_contents(state: &State, hidden: &Hidden) -> Verdict {
    for value in state.values() {
        for place @ (_, number) in places(value.extent) {
            let found = hidden.get(&register(place)[..]).ok_or("a missing page")?;
            check(found.value == page_of(value, number), "a stale page")?;
        }
    }
    Ok(())
}

/// Each page must belong to exactly one row or unowned extent.
pub(super) fn check_owners(state: &State, hidden: &Hidden) -> Verdict {
    let extents =
        state.values().map(|value| value.extent).chain(hidden.values().map(|row| row.extent));
    let mut held: Vec<_> = extents.flat_map(places).map(register).collect();
    held.sort();
    check(hidden.keys().filter(|key| key[0] == PAGE).eq(&held), "a leaked or shared page")
}
