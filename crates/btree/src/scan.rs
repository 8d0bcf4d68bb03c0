//! Visits or measures the records with a range of ranks.

use std::ops::Range;

use crate::node::{Cell, Node};
use crate::{Error, Pages};

/// Takes a key, and its value unless that was skipped. Returns whether to go on.
type Visitor<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> bool + 'a;

/// What a scan does with a large record whose link has its key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Large {
    Read,
    Skip,
}

pub(crate) struct Scan<'a> {
    pub(crate) is_backward: bool,
    pub(crate) large: Large,
    pub(crate) visit: &'a mut Visitor<'a>,
}

impl Scan<'_> {
    /// Returns whether to go on.
    pub(crate) fn run(
        &mut self,
        node: &Node<'_>,
        pages: &mut dyn Pages,
        ranks: Range<u64>,
    ) -> Result<bool, Error> {
        if node.height == 0 {
            let end = ranks.end.min(node.cells.len() as u64);
            let mut records = node.cells[ranks.start.min(end) as usize..end as usize].iter();
            let visit = |record: &Cell<'_>| (self.visit)(record.key, Some(record.value));
            return Ok(if self.is_backward {
                records.rev().all(visit)
            } else {
                records.all(visit)
            });
        }
        let mut links: Vec<_> = overlapping(node, ranks).collect();
        if self.is_backward {
            links.reverse();
        }
        for (link, ranks) in links {
            let goes_on = if self.large == Large::Skip && node.knows_key_of(link) {
                (self.visit)(link.key, None)
            } else {
                self.run(&Node::open(&node.child(pages, link)?, link)?, pages, ranks)?
            };
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The size of the keys and values with these ranks.
pub(crate) fn measure(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    ranks: Range<u64>,
) -> Result<u64, Error> {
    let sizes = overlapping(node, ranks).map(|(cell, ranks)| {
        if ranks == (0..cell.len) {
            return Ok(cell.bytes);
        }
        measure(&Node::open(&node.child(pages, cell)?, cell)?, pages, ranks)
    });
    sizes.sum()
}

/// The cells that have some of these ranks, and those ranks within each.
fn overlapping<'a>(
    node: &'a Node<'a>,
    mut ranks: Range<u64>,
) -> impl Iterator<Item = (&'a Cell<'a>, Range<u64>)> {
    node.cells.iter().filter_map(move |cell| {
        let inside = ranks.start..ranks.end.min(cell.len);
        ranks = ranks.start.saturating_sub(cell.len)..ranks.end.saturating_sub(cell.len);
        (!inside.is_empty()).then_some((cell, inside))
    })
}
