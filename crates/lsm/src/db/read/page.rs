//! Paged scans of the entries written since a sequence number.
//!
//! Sources with nothing newer are left out. That cannot expose an outdated version, because any
//! version that shadows a selected one is newer still.

use super::cursors;
use crate::cursor::Cursor;
use crate::db::compact::bounds;
use crate::db::engine::Engine;
use crate::error::Result;
use crate::iter::{EdgeKind, Edges, MergeCursor};
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};
use crate::table::Scan;
use crate::version::dropped::covered;

/// Seeking is cheaper than stepping over more versions of one key than this.
const MAX_STEPS: usize = 16;

/// Options for [`Db::scan_page`](crate::Db::scan_page).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub struct PageOptions {
    limit_bytes: usize,
    since: Sequence,
    verify: bool,
}

impl PageOptions {
    /// The page ends after the key with which [`Page::examined_bytes`] reaches `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, since: 0, verify: false }
    }

    /// Selects only keys whose last write has a higher sequence number. The default, 0, selects
    /// all keys.
    pub fn since(self, since: Sequence) -> Self {
        Self { since, ..self }
    }

    /// Reads data blocks from the files, without using or filling the block cache. A page that
    /// finishes the first or last block of an index also checks that index, its filter and the
    /// table's other metadata. So pages over all keys, since 0, check every byte of every table.
    pub fn verify(self, verify: bool) -> Self {
        Self { verify, ..self }
    }

    fn selects(&self, sequence: Sequence) -> bool {
        // A repair without a manifest may salvage staged entries, which have sequence number 0.
        sequence > self.since || self.since == 0
    }
}

/// The result of [`Db::scan_page`](crate::Db::scan_page).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The selected keys in ascending order, with their values. Any page may have none.
    pub entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// The last key examined, after which the next page starts. `None` if the range is finished.
    pub resume_after: Option<Vec<u8>>,
    /// The uncompressed size of the entries examined, including older, overwritten and deleted
    /// ones. Each counts as its key, its value and 8 bytes.
    pub examined_bytes: u64,
}

impl Engine {
    pub(crate) fn scan_page(&self, edges: &Edges, options: PageOptions) -> Result<Page> {
        let view = self.views.load();
        let visible = self.snapshots.visible();
        let scan = Scan::new(bounds(edges).1, options.verify);
        scan.stop_after(options.limit_bytes);
        let sources = cursors::selected(&view, edges, &scan, |newest| options.selects(newest));
        let mut cursor = MergeCursor::new(sources);
        seek(&mut cursor, &edges.lower.key, edges.lower.kind)?;

        let mut page = Page::default();
        // Empty until the first entry, as no key is.
        let mut current = Vec::new();
        let mut visible_versions = 0;
        while let Some((internal, value)) = cursor.entry() {
            let (user_key, trailer) = key::split(internal);
            if user_key != current {
                if !edges.is_below_upper(user_key) {
                    break;
                }
                if scan.progress() >= options.limit_bytes.max(1) as u64 {
                    page.resume_after = Some(current);
                    break;
                }
                user_key.clone_into(&mut current);
                visible_versions = 0;
            }
            scan.advance(internal.len() + value.len());
            let sequence = trailer >> 8;
            visible_versions += usize::from(sequence <= visible);
            if visible_versions == 1
                && trailer as u8 == Kind::Put as u8
                && options.selects(sequence)
                && !covered(&view.version.dropped, user_key, sequence)
            {
                page.entries.push((user_key.to_vec(), value.to_vec()));
            }
            if visible_versions < MAX_STEPS || options.verify {
                cursor.next()?;
            } else {
                seek(&mut cursor, &current, EdgeKind::Excluded)?;
            }
        }
        page.examined_bytes = scan.progress();
        Ok(page)
    }
}

/// Moves to the first entry that satisfies a lower bound.
fn seek(cursor: &mut impl Cursor, user_key: &[u8], kind: EdgeKind) -> Result<()> {
    let mut target = user_key.to_vec();
    if kind == EdgeKind::Excluded {
        target.push(0);
    }
    target.extend(key::trailer(LAST_SEQUENCE, Kind::Put).to_le_bytes());
    cursor.seek(&target)
}
