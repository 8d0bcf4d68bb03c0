//! Value tables hold large values apart from the tree, so that its compactions do not rewrite them
//! (Lu et al., "WiscKey", 2016). They have the format of any table, and their entries are puts.
//!
//! A value is in a table whose ranges of sequence numbers and of keys cover those of its
//! [stub](super::Stub). So a value table can be rewritten without a change to the tree. Several
//! tables may cover a value, since backfills share sequence numbers, but only one has it.

use std::sync::Arc;

use super::{File, Level};
use crate::key::Sequence;
use crate::options::LEVELS;

/// The level numbers under which edits and jobs refer to value tables. Short-lived values are kept
/// apart, so that their tables die as a whole.
pub(crate) const LASTING: usize = LEVELS;
pub(crate) const SHORT_LIVED: usize = LEVELS + 1;
pub(crate) const VALUE_LEVELS: [usize; 2] = [LASTING, SHORT_LIVED];
/// The number of levels, including those of value tables.
pub(crate) const ALL_LEVELS: usize = LEVELS + VALUE_LEVELS.len();

/// A search skips this many tables with one comparison.
const GROUP_TABLES: usize = 32;

/// The value tables of one level.
#[derive(Clone, Default)]
pub(crate) struct ValueTables {
    /// Sorted by their oldest sequence number, and then by their first key.
    pub(super) files: Level,
    pub(super) bytes: u64,
    groups: Arc<[Group]>,
}

/// The bounds of [`GROUP_TABLES`] adjacent tables.
struct Group {
    oldest: Sequence,
    newest: Sequence,
    /// The tables with the smallest and the largest key.
    first: Arc<File>,
    last: Arc<File>,
}

impl ValueTables {
    pub(super) fn new(mut files: Vec<Arc<File>>) -> Self {
        files.sort_by(|a, b| {
            a.meta.oldest.cmp(&b.meta.oldest).then_with(|| a.meta.first().cmp(b.meta.first()))
        });
        let groups = files.chunks(GROUP_TABLES).map(Group::of).collect();
        let bytes = files.iter().fold(0, |sum: u64, file| sum.saturating_add(file.meta.size));
        Self { files: files.into(), bytes, groups }
    }

    /// Returns the tables that may hold a value.
    pub(super) fn covering(&self, key: &[u8], sequence: Sequence) -> impl Iterator<Item = &File> {
        let groups = self.groups.iter().zip(self.files.chunks(GROUP_TABLES));
        groups
            .take_while(move |(group, _)| group.oldest <= sequence)
            .filter(move |(group, _)| group.covers(key, sequence))
            .flat_map(|(_, files)| files)
            .filter(move |file| {
                (file.meta.oldest..=file.meta.newest).contains(&sequence)
                    && file.meta.overlaps(key, key)
            })
            .map(|file| &**file)
    }
}

impl Group {
    fn of(files: &[Arc<File>]) -> Self {
        let (mut first, mut last, mut newest) = (&files[0], &files[0], 0);
        for file in files {
            newest = newest.max(file.meta.newest);
            if file.meta.first() < first.meta.first() {
                first = file;
            }
            if file.meta.last() > last.meta.last() {
                last = file;
            }
        }
        Self { oldest: files[0].meta.oldest, newest, first: first.clone(), last: last.clone() }
    }

    fn covers(&self, key: &[u8], sequence: Sequence) -> bool {
        sequence <= self.newest && self.first.meta.first() <= key && key <= self.last.meta.last()
    }
}
