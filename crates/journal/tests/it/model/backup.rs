//! Scans the pages and the rows, and then reads the feed from the first cursor to the last.

use bytes::Bytes;
use kvorum_journal::{Cursor, Page, Range, Reply, Row, Watch};

use super::oracle::{Op, Oracle, State, apply};
use super::pages::{Hidden, check_contents};
use super::replicas::PAGE;
use super::{Bug, Verdict, check};

#[derive(Default)]
pub(super) struct Backup {
    image: State,
    pages: Hidden,
    has_pages: bool,
    start: Bytes,
    from: Option<Cursor>,
    end: Option<Cursor>,
}

impl Backup {
    pub(super) fn next(&self, mut watch: Watch) -> Op {
        if self.end.is_some() {
            watch.from = self.from;
            watch.pages = Some(Bytes::new());
            return Op::Watch(watch);
        }
        let mut range = Range::default();
        range.start = self.start.clone();
        range.of_pages = !self.has_pages;
        Op::Page(range)
    }

    fn keep_page(&mut self, key: &[u8], page: Row) {
        self.pages.insert([&[PAGE], key].concat().into(), page);
    }

    pub(super) fn on_reply(
        &mut self,
        page: Page,
        reply: Reply,
        oracle: &Oracle,
        bug: Option<Bug>,
    ) -> Verdict {
        match (reply, self.end) {
            (Reply::Done, _) => {
                self.from.get_or_insert(page.cursor);
                for found in page.rows {
                    if self.has_pages {
                        apply(&mut self.image, &found.key, Some(&found.row));
                    } else {
                        self.keep_page(&found.key, found.row);
                    }
                }
                match page.resume_after {
                    Some(last) => self.start = [&last[..], &[0]].concat().into(),
                    None if self.has_pages => self.end = Some(page.cursor),
                    None => {
                        self.has_pages = true;
                        self.start.clear();
                    }
                }
            }
            (Reply::Changes(changes), Some(mut end)) => {
                if bug == Some(Bug::BackupStopsEarly) {
                    end.offset = 0;
                }
                for event in changes.events {
                    if event.is_page {
                        check(event.version > 0, "a page without a version")?;
                        self.keep_page(&event.key, event.row.ok_or("an event for a freed page")?);
                    } else if event.cursor <= end && bug != Some(Bug::BackupScanOnly) {
                        apply(&mut self.image, &event.key, event.row.as_ref());
                    }
                }
                self.from = Some(changes.next);
                if changes.next >= end {
                    check_contents(oracle.state_at(changes.next), &self.pages)?;
                    let image = core::mem::take(self).image;
                    check(image == *oracle.state_at(end), "a torn backup")?;
                }
            }
            _ => *self = Self::default(),
        }
        Ok(())
    }
}
