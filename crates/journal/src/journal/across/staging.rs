//! Stores the rows and pages of an incoming range. Until the handover they are stray rows.
//!
//! A scan of the source can be ahead of the target's position in the feed, and a new leader repeats
//! a part of the feed. So an older change may overwrite a newer copy of a row for a while. The row
//! is correct again once the feed has passed the position of the last scan.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::incoming::Unfinished;
use crate::capacity::Weighed;
use crate::extent::{id_of_page, number_of_page, page_key};
use crate::format::{Change, Kind};
use crate::journal::Journal;
use crate::range::successor;
use crate::transaction::lookup;
use crate::writes::disown;
use crate::{Changes, Cursor, Event, Extent, Mutant, Page, PageRow, Row};

/// One load asks for the existing copies of at most this many rows, since each may be large.
const LOAD_ROWS: usize = 64;

/// One piece of a response from the source. A commit may end between any two steps.
#[derive(Debug)]
pub(super) enum Step {
    /// A row from a scan of the source. The target has no earlier copy of it.
    Scanned(PageRow),
    /// The end of a scan's response, with the last key that it covers; `None` if that finishes the
    /// range.
    EndOfRows(Option<Bytes>),
    Changed {
        event: Event,
        has_all_pages: bool,
    },
    EndOfChanges(Cursor),
    /// A page of the value of `key`. `id` is the id of the value's extent at the source.
    Page {
        key: Bytes,
        id: u128,
        number: u32,
        page: Row,
    },
    /// The end of a response with pages of the last unfinished value. It has the number of pages
    /// that are now copied, or `None` if the value is complete.
    EndOfPages(Option<u32>),
    /// A recent delete at the source, with its version, which is carried over for `WATCH`.
    Deleted(Change),
    /// The source has forgotten some deletes up to this version.
    Forgotten(u64),
}

impl Step {
    /// The key whose existing copy has to be loaded before this step can be stored.
    fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Changed { event, .. } => Some(&event.key),
            Self::Page { key, .. } | Self::Deleted(Change { key, .. }) => Some(key),
            _ => None,
        }
    }
}

pub(super) fn steps_of_rows(page: Page) -> VecDeque<Step> {
    page.rows.into_iter().map(Step::Scanned).chain([Step::EndOfRows(page.resume_after)]).collect()
}

pub(super) fn steps_of_pages(value: &Unfinished, found: Page) -> VecDeque<Step> {
    let mut steps = VecDeque::new();
    for PageRow { key, row: page } in found.rows {
        let number = number_of_page(&key).unwrap_or(u32::MAX);
        steps.push_back(Step::Page { key: value.key.clone(), id: value.read.id(), number, page });
    }
    let last = found.resume_after.and_then(|last| number_of_page(&last));
    steps.push_back(Step::EndOfPages(last.and_then(|last| last.checked_add(1))));
    steps
}

/// The key that owns a paged value, and the position of the source's commit in which it got it.
struct Owner {
    key: Bytes,
    since: u64,
}

/// The last owner of each paged value in these events, by the id of the value's extent. A rename
/// changes the owner.
fn last_owners(rows: &[Event]) -> BTreeMap<u128, Owner> {
    let mut owners = BTreeMap::new();
    let mut values: BTreeMap<&Bytes, Option<u128>> = BTreeMap::new();
    for event in rows {
        let value = event.row.as_ref().and_then(|row| row.extent).map(Extent::id);
        let previous = values.insert(&event.key, value).flatten();
        if let Some(id) = value
            && previous != value
        {
            owners.insert(id, Owner { key: event.key.clone(), since: event.cursor.position });
        }
    }
    owners
}

/// Converts changes from the source's feed into steps. All rows come before all pages, so that each
/// page is stored for the key that owns its value after the last of these changes.
pub(super) fn steps_of_changes(changes: Changes) -> VecDeque<Step> {
    let (pages, rows): (Vec<_>, Vec<_>) =
        changes.events.into_iter().partition(|event| event.is_page);
    let owners = last_owners(&rows);
    let mut page_steps = Vec::new();
    // Collect the page numbers by extent and commit. A row counts as complete only if its own
    // commit has all its pages. Pages from earlier commits may have changed unseen since, while the
    // value was under a key outside the range.
    let mut numbers: BTreeMap<(u128, u64), BTreeSet<u32>> = BTreeMap::new();
    for Event { key, row, cursor, .. } in pages {
        if let Some(id) = id_of_page(&Kind::Page.key(&key))
            && let (Some(owner), Some(number), Some(page)) =
                (owners.get(&id), number_of_page(&key), row)
            // Skip pages from before the last owner got the value. That owner's pages are all
            // copied again, and such an old page could overwrite a newer one.
            && cursor.position >= owner.since
        {
            numbers.entry((id, cursor.position)).or_default().insert(number);
            page_steps.push(Step::Page { key: owner.key.clone(), id, number, page });
        }
    }
    let mut steps = VecDeque::new();
    for event in rows {
        let has_all_pages = event.row.as_ref().and_then(Row::pages).is_some_and(|extent| {
            let sent = numbers.get(&(extent.id(), event.cursor.position));
            sent.is_some_and(|sent| sent.range(..extent.count).count() == extent.count as usize)
        });
        steps.push_back(Step::Changed { event, has_all_pages });
    }
    steps.extend(page_steps);
    steps.push_back(Step::EndOfChanges(changes.next));
    steps
}

impl<C> Journal<C> {
    /// Adds the waiting steps to the open batch, until that is full. If a step needs a row that is
    /// not loaded, stops there and returns the registers to load.
    pub(super) fn store_steps(&mut self) -> Vec<Bytes> {
        while let Some(step) = self.incoming().steps.pop_front() {
            if let Some(register) = step.key().map(|key| Row::register(key))
                && !self.try_load(&register)
            {
                let steps = &mut self.incoming().steps;
                steps.push_front(step);
                let keys = steps.iter().take(LOAD_ROWS).filter_map(Step::key);
                return keys.map(|key| Row::register(key)).collect();
            }
            self.store_step(step);
            if self.batch.bytes >= self.config.entry_bytes {
                break;
            }
        }
        Vec::new()
    }

    fn store_step(&mut self, step: Step) {
        let old = step.key().and_then(|key| lookup(self.layers(), &Row::register(key))?).cloned();
        match step {
            Step::Scanned(PageRow { key, row }) => {
                self.incoming().progress.next_key = Some(successor(&key));
                self.stage_row(&key, None, row, false);
            }
            Step::EndOfRows(last) => {
                self.incoming().progress.next_key = last.as_deref().map(successor);
            }
            Step::Changed { event: Event { key, row: Some(row), .. }, has_all_pages } => {
                let skips_pages = self.config.omits(Mutant::SkipRenamedPages);
                self.stage_row(&key, old, row, has_all_pages || skips_pages);
            }
            Step::Changed { event: Event { key, version, .. }, .. } => {
                if let Some(old) = &old {
                    self.forget_staged(&key, old, None);
                }
                self.delete_stray(Row::register(&key), &old.unwrap_or_default(), version);
            }
            Step::EndOfChanges(next) => self.incoming().progress.cursor = Some(next),
            Step::Page { id, number, page, .. } => {
                // Store the page only if the key's copy still has this extent, and includes this
                // page. If not, the key has another value by now, or a later change will bring the
                // page.
                let extent = old.and_then(|root| root.extent);
                if let Some(copy) =
                    extent.filter(|copy| self.is_copy_of(*copy, id) && number < copy.count)
                {
                    self.begin_chore();
                    let row = Some(Box::new(page));
                    let key = page_key(copy.id(), number);
                    self.record(false, Change { key, row, is_stray: true, ..Change::default() });
                }
            }
            Step::EndOfPages(read) => {
                let unfinished = &mut self.incoming().progress.unfinished;
                match (read, unfinished.last_mut()) {
                    (Some(count), Some(value)) => value.read.count = count,
                    _ => drop(unfinished.pop()),
                }
            }
            Step::Deleted(Change { key, version, .. }) => {
                if old.is_none() {
                    self.delete_stray(Row::register(&key), &Row::default(), version);
                }
            }
            Step::Forgotten(version) => {
                self.begin_chore();
                self.note_forgotten(version);
            }
        }
    }

    /// Records that this journal lacks some of the source's deletes up to `version`, so that a
    /// watch of an absent key from before then fails here as it would have there.
    pub(super) fn note_forgotten(&mut self, version: u64) {
        self.state.forgotten_by_sources = self.state.forgotten_by_sources.max(version);
        // The source's clock may be ahead. Watches that begin here from now on must not fail.
        self.state.version = self.state.version.max(version);
    }

    fn stage_row(&mut self, key: &Bytes, old: Option<Row>, mut row: Row, has_all_pages: bool) {
        self.begin_chore();
        let old_extent = old.as_ref().and_then(|old| old.extent);
        let source = row.extent;
        let kept = old_extent
            .filter(|copy| source.is_some_and(|source| self.is_copy_of(*copy, source.id())));
        if let Some(old) = &old {
            self.forget_staged(key, old, kept);
        }
        if let Some(source) = source {
            row.extent = Some(match kept {
                // This change may be older than the copy. Keep the higher page count, or the pages
                // beyond the lower one would never be freed.
                Some(copy) => Extent::new(copy.id(), copy.count.max(source.count)),
                None => Extent::new(self.new_id_for(source.id()), source.count),
            });
            if kept.is_none() && source.count > 0 && !has_all_pages {
                let read = Extent::new(source.id(), 0);
                self.incoming().progress.unfinished.push(Unfinished { key: key.clone(), read });
            }
        }
        row.queued = 0;
        let weighed = Weighed::of(key, &row, self.config.paged_bytes);
        self.incoming().progress.totals.add(weighed);
        let change = Change {
            key: Row::register(key),
            row: Some(Box::new(row)),
            old_due_ms: old.as_ref().and_then(|old| old.due_ms),
            is_stray: true,
            ..Change::default()
        };
        self.record(old.is_some(), change);
        if let Some(replaced) = old.and_then(|old| old.pages()).filter(|_| kept.is_none()) {
            self.record(false, disown(replaced));
        }
    }

    /// Removes a copied row that is about to be replaced from the move's totals. Also stops copying
    /// its pages, unless the new row keeps the same extent (`kept`).
    fn forget_staged(&mut self, key: &Bytes, old: &Row, kept: Option<Extent>) {
        let weighed = Weighed::of(key, old, self.config.paged_bytes);
        let progress = &mut self.incoming().progress;
        progress.totals.remove(weighed);
        if old.extent.is_some() && kept.is_none() {
            progress.unfinished.retain(|value| value.key != *key);
        }
    }

    /// A new id for the copy of the extent `source`. The source's id cannot be kept: the value may
    /// have been in this journal before, and a sweep may still be freeing its pages under that id.
    ///
    /// The new id has the journal's version, which makes it unique, and the source's lineage, which
    /// tells where the copy came from.
    fn new_id_for(&self, source: u128) -> u128 {
        let extent = Extent::new(source, 0);
        if self.config.omits(Mutant::KeepPageIds) {
            source
        } else if self.is_move_traced() {
            extent.renewed(self.state.version).id()
        } else {
            u128::from(extent.lineage()) << 64 | u128::from(self.state.version)
        }
    }

    fn is_copy_of(&self, copy: Extent, source: u128) -> bool {
        if self.is_move_traced() {
            copy.lineage() == Extent::new(source, 0).lineage()
        } else {
            copy.id() >> 64 == self.new_id_for(source) >> 64
        }
    }

    fn is_move_traced(&self) -> bool {
        let incoming = self.across.as_ref().and_then(|across| across.incoming.as_ref());
        incoming.is_some_and(|incoming| incoming.progress.is_traced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: u128 = 7;

    fn event(key: Bytes, row: Option<Row>, position: u64) -> Event {
        Event { key, row, cursor: Cursor::new(position, 0), ..Event::default() }
    }

    fn gets_value(key: &'static str, position: u64) -> Event {
        let row = Row { extent: Some(Extent::new(ID, 2)), ..Row::default() };
        event(key.into(), Some(row), position)
    }

    fn page_written(number: u32, position: u64) -> Event {
        let key = page_key(ID, number).slice(1..);
        Event { is_page: true, ..event(key, Some(Row::default()), position) }
    }

    #[test]
    fn a_value_that_returns_to_the_range_gets_no_page_from_before_it_left() {
        for last_key in ["first", "second"] {
            let events = vec![
                gets_value("first", 1),
                page_written(0, 1),
                event("first".into(), None, 2),
                gets_value(last_key, 4),
                gets_value(last_key, 5),
                page_written(1, 5),
            ];
            let steps =
                steps_of_changes(Changes { events, next: Cursor::new(6, 0), ..Changes::default() });
            let pages: Vec<_> = (steps.into_iter())
                .filter_map(|step| match step {
                    Step::Page { key, number, .. } => Some((key, number)),
                    _ => None,
                })
                .collect();
            assert_eq!(pages, [(Bytes::from(last_key), 1)]);
        }
    }
}
