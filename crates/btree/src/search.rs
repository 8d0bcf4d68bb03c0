//! Finds keys in decoded nodes: several at once, or one for which `path.rs` has given up.

use std::cmp::Ordering;

use crate::node::{Cell, Node};
use crate::scan::{Large, Scan};
use crate::{Edit, Error, Location, Pages};

/// A key, and its new value unless it is removed.
type Change<'a> = (&'a Vec<u8>, &'a Option<Vec<u8>>);

/// Finds the key that has the bytes `wanted` from `offset` on.
pub(crate) fn locate(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    offset: usize,
    wanted: &[u8],
) -> Result<Location, Error> {
    let order = |key: &[u8]| key.get(offset..).unwrap_or_default().cmp(wanted);
    if node.height == 0 {
        let index = node.cells.partition_point(|cell| order(cell.key).is_lt());
        let found = node.cells.get(index).filter(|cell| order(cell.key).is_eq());
        let value_bytes = found.map(|cell| cell.value.len() as u64);
        return Ok(Location { rank: index as u64, value_bytes });
    }
    let index = child_for(node, pages, offset, wanted)?;
    let link = &node.cells[index];
    let mut found = if node.knows_key_of(link) {
        beside_large(link, order(link.key))
    } else {
        locate(&Node::open(&node.child(pages, link)?, link)?, pages, offset, wanted)?
    };
    found.rank += node.cells[..index].iter().map(|cell| cell.len).sum::<u64>();
    Ok(found)
}

/// Turns the sorted changes of the node that starts at `rank` into edits. Changes in the same child
/// share its visit, so the cost follows the pages and not the keys.
pub(crate) fn collect_edits<'a>(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    rank: u64,
    mut changes: &[Change<'a>],
    edits: &mut Vec<Edit<'a>>,
) -> Result<(), Error> {
    if node.height == 0 {
        for &(key, value) in changes {
            let index = node.cells.partition_point(|cell| cell.key < &key[..]);
            let old = node.cells.get(index).filter(|cell| cell.key == key).map(|cell| cell.value);
            if value.as_deref() != old {
                edits.push(edit_at(rank + index as u64, old.is_some(), (key, value)));
            }
        }
        return Ok(());
    }
    while let Some((first, _)) = changes.first() {
        let index = child_for(node, pages, 0, first)?;
        let mut count = changes.len();
        if let Some(next) = node.cells.get(index + 1) {
            let mut at_least: usize = 1;
            while at_least < count {
                let middle = at_least.midpoint(count);
                if starts_after(node, next, pages, 0, changes[middle].0)? {
                    at_least = middle + 1;
                } else {
                    count = middle;
                }
            }
        }
        let link = &node.cells[index];
        let start = rank + node.cells[..index].iter().map(|cell| cell.len).sum::<u64>();
        // Only reading tells whether a value of the same length is a change.
        let may_be_unchanged = |&(key, value): &Change<'_>| {
            let new_bytes = value.as_ref().map(|value| (key.len() + value.len()) as u64);
            key == link.key && new_bytes == Some(link.bytes)
        };
        if node.knows_key_of(link) && !changes[..count].iter().any(may_be_unchanged) {
            for &(key, value) in &changes[..count] {
                let Location { rank, value_bytes } = beside_large(link, link.key.cmp(key));
                if value.is_some() || value_bytes.is_some() {
                    edits.push(edit_at(start + rank, value_bytes.is_some(), (key, value)));
                }
            }
        } else {
            let image = node.child(pages, link)?;
            collect_edits(&Node::open(&image, link)?, pages, start, &changes[..count], edits)?;
        }
        changes = &changes[count..];
    }
    Ok(())
}

/// The edit for a change of the key that has this rank, or would have it.
fn edit_at<'a>(rank: u64, exists: bool, (key, value): Change<'a>) -> Edit<'a> {
    let ranks = rank..rank + u64::from(exists);
    match value {
        Some(value) => Edit::replace(ranks, key, value),
        None => Edit::remove(ranks),
    }
}

/// The location of a key in the leaf of a large record. `order` compares that record with the key.
fn beside_large(link: &Cell<'_>, order: Ordering) -> Location {
    let value_bytes = if order.is_eq() { Some(link.bytes - link.key.len() as u64) } else { None };
    Location { rank: order.is_lt().into(), value_bytes }
}

/// The index of the child in which a key is, or would be.
fn child_for(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    offset: usize,
    wanted: &[u8],
) -> Result<usize, Error> {
    let mut candidates = 0..node.cells.len();
    while candidates.len() > 1 {
        let middle = candidates.start.midpoint(candidates.end);
        if starts_after(node, &node.cells[middle], pages, offset, wanted)? {
            candidates.end = middle;
        } else {
            candidates.start = middle;
        }
    }
    Ok(candidates.start)
}

/// Whether the first key of a child is above `wanted`. It is read only if its prefix cannot tell.
fn starts_after(
    node: &Node<'_>,
    link: &Cell<'_>,
    pages: &mut dyn Pages,
    offset: usize,
    wanted: &[u8],
) -> Result<bool, Error> {
    let prefix = link.key.get(offset..).unwrap_or_default();
    let mut is_after = prefix > wanted;
    if wanted.starts_with(prefix) && !node.knows_key_of(link) {
        let image = node.child(pages, link)?;
        let visit = &mut |key: &[u8], _: Option<&[u8]>| {
            is_after = key.get(offset..).unwrap_or_default() > wanted;
            false
        };
        let mut scan = Scan { is_backward: false, large: Large::Skip, visit };
        scan.run(&Node::open(&image, link)?, pages, 0..1)?;
    }
    Ok(is_after)
}
